//go:build unix

package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"lockstep/client"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

const ciJobURL = "https://ci.example/" + secretMarker

// tracedCluster is a cluster that exports its spans. The tracer exports to the same collector.
type tracedCluster struct {
	*harness.Cluster
	*spanCollector
	tracer trace.Tracer
}

func startTracedCluster(t *testing.T, nodes int, interval string) tracedCluster {
	t.Helper()
	collector := startSpanCollector(t)
	exporter, err := otlptracehttp.New(t.Context(), otlptracehttp.WithEndpointURL(collector.url+"/v1/traces"))
	require.NoError(t, err)
	c := harness.StartCluster(t, harness.Options{NodeCount: nodes, BeforeStart: func(c *harness.Cluster) {
		collector.configureNodeExport(c, interval)
	}})
	return tracedCluster{c, collector, sdk.NewTracerProvider(sdk.WithSyncer(exporter)).Tracer("test")}
}

// tracedCaller starts acquiring a lock with ciJobURL under a span named "job". The returned function
// waits for it to complete and returns the trace ID.
type tracedCaller func(t *testing.T, node *harness.Node, path string) (finish func() (traceID string))

// checkContendedTrace checks the trace of a blocked request, through both the leader and a follower. parent is
// the caller's innermost span.
func (c tracedCluster) checkContendedTrace(t *testing.T, parent string, caller tracedCaller) {
	t.Helper()
	leader, holder := c.WaitLeader(t), c.NewClient(t)
	for _, node := range []*harness.Node{leader, c.Followers(leader)[0]} {
		path, term := "/"+t.Name()+"/"+node.Name, c.NodeStatus(node).Term
		relay := node.Name
		if c.WaitLeader(t) == node {
			relay = ""
		}
		ctx, holding := c.tracer.Start(t.Context(), "holder")
		held, err := holder.Acquire(ctx, path)
		require.NoError(t, err)
		finish := caller(t, node, path)
		harness.Eventually(t, "a waiter", func() bool { return len(listWaiterIDs(t, holder, path)) == 1 })
		require.NoError(t, held.Release(ctx))
		id := finish()

		if parent != "job" {
			assert.Equal(t, c.waitForSpan(t, id, "job").GetSpanId(), c.waitForSpan(t, id, parent).GetParentSpanId())
		}
		for _, child := range []string{"acquire", "queue", "grant"} {
			assert.Equal(t, c.waitForSpan(t, id, parent).GetSpanId(), c.waitForSpan(t, id, "lockstepd."+child).GetParentSpanId(), child)
			assert.Equal(t, path, spanAttribute(c.waitForSpan(t, id, "lockstepd."+child), "lockstep.path"))
		}
		request := c.waitForSpan(t, id, "lockstepd.acquire")
		if c.NodeStatus(node).Term == term { // a busy machine may cause an election
			assert.Equal(t, request.GetSpanId(), c.waitForSpan(t, id, "lockstepd.batch").GetParentSpanId())
			assert.Equal(t, request.GetSpanId(), c.waitForSpan(t, id, "lockstepd.raft").GetParentSpanId())
			assert.Equal(t, "queued", spanAttribute(request, "lockstep.outcome"))
			assert.Equal(t, relay, spanAttribute(request, "lockstep.relay"))
		}
		links := c.waitForSpan(t, id, "lockstepd.queue").GetLinks()
		require.Len(t, links, 1)
		assert.Equal(t, c.waitForSpan(t, holding.SpanContext().TraceID().String(), "lockstep.acquire").GetSpanId(), links[0].GetSpanId())
		harness.Eventually(t, "the link in the audit log", func() bool {
			_, history := c.RunCLI(t, "history", path, "-o", "json")
			return strings.Count(history, `"link": "`+ciJobURL) == 1
		})
	}
}

// newJobTrace exports the first span of a new trace.
func (c tracedCluster) newJobTrace(t *testing.T) (traceID, traceparent string) {
	t.Helper()
	_, job := c.tracer.Start(t.Context(), "job")
	job.End()
	span := job.SpanContext()
	return span.TraceID().String(), fmt.Sprintf("00-%s-%s-01", span.TraceID(), span.SpanID())
}

// singleNodeClientEnv returns variables that restrict a client to one node.
func (c tracedCluster) singleNodeClientEnv(node *harness.Node, more ...string) []string {
	return append(more, "LOCKSTEP_DATA="+c.DataDir, "LOCKSTEP_ENDPOINTS="+node.Address, "LOCKSTEP_ONLY_ENDPOINTS=true",
		"OTEL_EXPORTER_OTLP_ENDPOINT="+c.url, "NODE_EXTRA_CA_CERTS=")
}

func (c tracedCluster) acquireWithGo(t *testing.T, node *harness.Node, path string) func() string {
	session, err := c.NewClient(t, client.WithEndpoints(node.Address), client.WithOnlyEndpoints()).NewSession(t.Context())
	require.NoError(t, err)
	ctx, job := c.tracer.Start(t.Context(), "job")
	done := make(chan error, 1)
	go func() {
		_, err := session.Lock(path).Acquire(ctx, client.WithLink(ciJobURL))
		done <- err
	}()
	return func() string {
		require.NoError(t, <-done)
		require.NoError(t, session.End(t.Context()))
		job.End()
		return job.SpanContext().TraceID().String()
	}
}

func (c tracedCluster) acquireWithCLI(t *testing.T, node *harness.Node, path string) func() string {
	id, traceparent := c.newJobTrace(t)
	p := harness.StartProcess(t, harness.Command{
		Path: harness.BinaryPath(t, "lockstep"), Env: c.singleNodeClientEnv(node, "TRACEPARENT="+traceparent),
		Args: []string{"lock", path, "--link", ciJobURL, "--note", secretMarker, "--", "printenv", "TRACEPARENT"},
	})
	return func() string {
		require.Zero(t, p.Wait(t), p.Output())
		assert.Contains(t, p.Lines(), traceparent)
		return id
	}
}

func (c tracedCluster) startCurl(t *testing.T, node *harness.Node, method, traceparent, body string) *harness.Process {
	t.Helper()
	return harness.StartProcess(t,
		harness.Command{Path: testenv.FindBinaryOrSkip(t, "curl"), Dir: filepath.Join(c.DataDir, "client"), Args: []string{
			"-fsS", "--cacert", "ca.pem", "--cert", "client.pem", "--key", "client-key.pem", "-H", "traceparent: " + traceparent,
			"-d", body, "https://" + node.Address + "/lockstep.v1.LeaseService/" + method,
		}})
}

func (c tracedCluster) acquireWithHTTP(t *testing.T, node *harness.Node, path string) func() string {
	id, traceparent := c.newJobTrace(t)
	lease := fmt.Sprintf(`"path": %q, "secret": %q`, path, secretMarker+id)
	p := c.startCurl(t, node, "Acquire",
		traceparent, fmt.Sprintf(`{%s, "waitMs": -1, "link": %q, "value": %q}`, lease, ciJobURL, secretMarker))
	return func() string {
		require.Zero(t, p.Wait(t), p.Output())
		require.Zero(t, c.startCurl(t, node, "Release", traceparent, "{"+lease+"}").Wait(t))
		return id
	}
}

// programCaller returns a caller that runs a program of testdata/traces.
func (c tracedCluster) programCaller(dir, interpreter, file, mode string) tracedCaller {
	return func(t *testing.T, node *harness.Node, path string) func() string {
		p := harness.StartProcess(t,
			harness.Command{Path: interpreter, Dir: dir, Args: []string{file, mode, path, ciJobURL}, Env: c.singleNodeClientEnv(node)})
		return func() string {
			require.Zero(t, p.Wait(t), p.Output())
			return p.WaitLineWithPrefix(t, "trace ")
		}
	}
}

func TestContendedAcquireIsOneTrace(t *testing.T) {
	c := startTracedCluster(t, 3, "20")
	t.Run("go", func(t *testing.T) { c.checkContendedTrace(t, "lockstep.acquire", c.acquireWithGo) })
	t.Run("command", func(t *testing.T) { c.checkContendedTrace(t, "job", c.acquireWithCLI) })
	t.Run("http", func(t *testing.T) { c.checkContendedTrace(t, "job", c.acquireWithHTTP) })
	t.Run("python", c.testPython)
	t.Run("typescript", c.testTypeScript)
}

func (c tracedCluster) testPython(t *testing.T) {
	testenv.SkipIfShort(t, "packs and installs the client")
	testenv.FindBinaryOrSkip(t, "python3")
	l := installPythonClient(t)
	runBashScript(t, l.dir, fmt.Sprintf(`cp "$root"/e2e/testdata/traces/*.py .; LOCKSTEP_DATA=%q %q -S untraced.py`, c.DataDir, l.interpreter))
	python := testenv.FindBinaryOrSkip(t, l.interpreter)
	if exec.Command(python, "-c", "import opentelemetry.exporter.otlp.proto.http").Run() != nil {
		t.Skip("needs the OpenTelemetry SDK for Python")
	}
	for _, mode := range []string{"lock", "async", "lease"} {
		t.Run(mode, func(t *testing.T) {
			c.checkContendedTrace(t, "lockstep.acquire", c.programCaller(l.dir, python, "traced.py", mode))
		})
	}
}

func (c tracedCluster) testTypeScript(t *testing.T) {
	testenv.SkipIfShort(t, "packs and installs the client")
	testenv.FindBinaryOrSkip(t, "npm")
	l, dir := installTypeScriptClient(t), t.TempDir()
	node := testenv.FindBinaryOrSkip(t, l.interpreter)
	runBashScript(t, l.dir, fmt.Sprintf(`cp "$root"/e2e/testdata/traces/untraced.mjs .; LOCKSTEP_DATA=%q %q untraced.mjs`, c.DataDir, node))
	runBashScript(t, dir, `cp "$root"/e2e/testdata/traces/*.{json,mjs} .; npm ci --prefer-offline --ignore-scripts --no-audit --no-fund
		cp -R '`+l.dir+`'/node_modules/lockstep-client node_modules
		"$root"/client/typescript/node_modules/.bin/esbuild traced.mjs --bundle --platform=node --outfile=bundle.cjs`)
	for mode, file := range map[string]string{"lock": "traced.mjs", "lease": "bundle.cjs"} {
		t.Run(mode, func(t *testing.T) {
			c.checkContendedTrace(t, "lockstep.acquire", c.programCaller(dir, node, file, mode))
		})
	}
}

func TestBadTraceparentIsIgnoredAndSpansAreFlushed(t *testing.T) {
	t.Parallel()
	c := startTracedCluster(t, 1, "3600000")
	node := c.Nodes[0]
	id, valid := c.newJobTrace(t)
	zero := strings.ReplaceAll(valid, id, strings.Repeat("0", len(id)))
	for _, traceparent := range []string{"\xff<b>", valid[:54], zero, strings.Repeat(valid, 100), valid} {
		p := c.startCurl(t, node, "Acquire", traceparent, `{"path": "/a", "mode": "MODE_SHARED"}`)
		require.Zero(t, p.Wait(t), p.Output())
		p = harness.StartProcess(t, harness.Command{
			Path: harness.BinaryPath(t, "lockstep"), Args: []string{"lock", "/b", "--", "true"},
			Env: c.singleNodeClientEnv(node, "TRACEPARENT="+traceparent),
		})
		require.Zero(t, p.Wait(t), p.Output())
	}
	node.Process.Signal(t, syscall.SIGTERM)
	require.Zero(t, node.Process.Wait(t))
	c.waitForSpan(t, id, "lockstepd.grant")
}
