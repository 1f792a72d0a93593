//go:build unix

package e2e

import (
	"cmp"
	"fmt"
	"os"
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

const jobLink = "https://ci.example/" + confidential

// tracedCluster is a cluster that exports its spans. The tracer exports to the same collector.
type tracedCluster struct {
	*harness.Cluster
	*spanCollector
	tracer trace.Tracer
}

func startTraced(t *testing.T, nodes int, interval string) tracedCluster {
	t.Helper()
	collector := startSpanCollector(t)
	exporter, err := otlptracehttp.New(t.Context(), otlptracehttp.WithEndpointURL(collector.url+"/v1/traces"))
	require.NoError(t, err)
	c := harness.StartCluster(t, harness.Options{Nodes: nodes, Before: func(c *harness.Cluster) { collector.exportFrom(c, interval) }})
	return tracedCluster{c, collector, sdk.NewTracerProvider(sdk.WithSyncer(exporter)).Tracer("test")}
}

// tracedCaller starts acquiring a lock with jobLink under a span named "job". The returned function
// waits for it to complete and returns the trace ID.
type tracedCaller func(t *testing.T, at *harness.Node, path string) (finish func() (traceID string))

// contends checks the trace of a blocked request, through both the leader and a follower. parent is
// the caller's innermost span.
func (c tracedCluster) contends(t *testing.T, parent string, caller tracedCaller) {
	t.Helper()
	leader, holder := c.WaitLeader(t), c.Client(t)
	for _, at := range []*harness.Node{leader, c.Followers(leader)[0]} {
		path, term := "/"+t.Name()+"/"+at.Name, c.Status(at).Term
		relay := at.Name
		if c.WaitLeader(t) == at {
			relay = ""
		}
		ctx, holding := c.tracer.Start(t.Context(), "holder")
		held, err := holder.Acquire(ctx, path)
		require.NoError(t, err)
		finish := caller(t, at, path)
		harness.Eventually(t, "a waiter", func() bool { return len(waitersBelow(t, holder, path)) == 1 })
		require.NoError(t, held.Release(ctx))
		id := finish()

		if parent != "job" {
			assert.Equal(t, c.span(t, id, "job").GetSpanId(), c.span(t, id, parent).GetParentSpanId())
		}
		for _, child := range []string{"acquire", "queue", "grant"} {
			assert.Equal(t, c.span(t, id, parent).GetSpanId(), c.span(t, id, "lockstepd."+child).GetParentSpanId(), child)
			assert.Equal(t, path, spanAttribute(c.span(t, id, "lockstepd."+child), "lockstep.path"))
		}
		request := c.span(t, id, "lockstepd.acquire")
		if c.Status(at).Term == term { // a busy machine may cause an election
			assert.Equal(t, request.GetSpanId(), c.span(t, id, "lockstepd.batch").GetParentSpanId())
			assert.Equal(t, request.GetSpanId(), c.span(t, id, "lockstepd.raft").GetParentSpanId())
			assert.Equal(t, "queued", spanAttribute(request, "lockstep.outcome"))
			assert.Equal(t, relay, spanAttribute(request, "lockstep.relay"))
		}
		links := c.span(t, id, "lockstepd.queue").GetLinks()
		require.Len(t, links, 1)
		assert.Equal(t, c.span(t, holding.SpanContext().TraceID().String(), "lockstep.acquire").GetSpanId(), links[0].GetSpanId())
		harness.Eventually(t, "the link in the audit log", func() bool {
			_, history := c.Run(t, "history", path, "-o", "json")
			return strings.Count(history, `"link": "`+jobLink) == 1
		})
	}
}

// newJob exports the first span of a new trace.
func (c tracedCluster) newJob(t *testing.T) (traceID, traceparent string) {
	t.Helper()
	_, job := c.tracer.Start(t.Context(), "job")
	job.End()
	span := job.SpanContext()
	return span.TraceID().String(), fmt.Sprintf("00-%s-%s-01", span.TraceID(), span.SpanID())
}

// environment returns variables that restrict a client to one node.
func (c tracedCluster) environment(at *harness.Node, more ...string) []string {
	return append(more, "LOCKSTEP_DATA="+c.Data, "LOCKSTEP_ENDPOINTS="+at.Address, "LOCKSTEP_ONLY_ENDPOINTS=true",
		"OTEL_EXPORTER_OTLP_ENDPOINT="+c.url, "NODE_EXTRA_CA_CERTS=")
}

func (c tracedCluster) inGo(t *testing.T, at *harness.Node, path string) func() string {
	session, err := c.Client(t, client.WithEndpoints(at.Address), client.WithOnlyEndpoints()).NewSession(t.Context())
	require.NoError(t, err)
	ctx, job := c.tracer.Start(t.Context(), "job")
	done := make(chan error, 1)
	go func() {
		_, err := session.Lock(path).Acquire(ctx, client.WithLink(jobLink))
		done <- err
	}()
	return func() string {
		require.NoError(t, <-done)
		require.NoError(t, session.End(t.Context()))
		job.End()
		return job.SpanContext().TraceID().String()
	}
}

func (c tracedCluster) inShell(t *testing.T, at *harness.Node, path string) func() string {
	id, traceparent := c.newJob(t)
	p := harness.Start(t, harness.Command{
		Path: harness.Binary(t, "lockstep"), Env: c.environment(at, "TRACEPARENT="+traceparent),
		Args: []string{"lock", path, "--link", jobLink, "--note", confidential, "--", "printenv", "TRACEPARENT"},
	})
	return func() string {
		require.Zero(t, p.Wait(t), p.Output())
		assert.Contains(t, p.Lines(), traceparent)
		return id
	}
}

func (c tracedCluster) curl(t *testing.T, at *harness.Node, method, traceparent, body string) *harness.Process {
	t.Helper()
	return harness.Start(t, harness.Command{Path: testenv.FindBinaryOrSkip(t, "curl"), Dir: filepath.Join(c.Data, "client"), Args: []string{
		"-fsS", "--cacert", "ca.pem", "--cert", "client.pem", "--key", "client-key.pem", "-H", "traceparent: " + traceparent,
		"-d", body, "https://" + at.Address + "/lockstep.v1.LeaseService/" + method,
	}})
}

func (c tracedCluster) overHTTP(t *testing.T, at *harness.Node, path string) func() string {
	id, traceparent := c.newJob(t)
	lease := fmt.Sprintf(`"path": %q, "secret": %q`, path, confidential+id)
	p := c.curl(t, at, "Acquire", traceparent, fmt.Sprintf(`{%s, "waitMs": -1, "link": %q, "value": %q}`, lease, jobLink, confidential))
	return func() string {
		require.Zero(t, p.Wait(t), p.Output())
		require.Zero(t, c.curl(t, at, "Release", traceparent, "{"+lease+"}").Wait(t))
		return id
	}
}

// program returns a caller that runs a program of testdata/traces.
func (c tracedCluster) program(dir, interpreter, file, how string) tracedCaller {
	return func(t *testing.T, at *harness.Node, path string) func() string {
		p := harness.Start(t, harness.Command{Path: interpreter, Dir: dir, Args: []string{file, how, path, jobLink}, Env: c.environment(at)})
		return func() string {
			require.Zero(t, p.Wait(t), p.Output())
			return p.Line(t, "trace ")
		}
	}
}

func TestContendedAcquireIsOneTrace(t *testing.T) {
	c := startTraced(t, 3, "20")
	t.Run("go", func(t *testing.T) { c.contends(t, "lockstep.acquire", c.inGo) })
	t.Run("command", func(t *testing.T) { c.contends(t, "job", c.inShell) })
	t.Run("http", func(t *testing.T) { c.contends(t, "job", c.overHTTP) })
	t.Run("python", c.testPython)
	t.Run("typescript", c.testTypeScript)
}

func (c tracedCluster) testPython(t *testing.T) {
	testenv.SkipIfShort(t, "packs and installs the client")
	testenv.FindBinaryOrSkip(t, "flit")
	l := installWheel(t)
	clientScript(t, l.dir, fmt.Sprintf(`cp "$root"/e2e/testdata/traces/*.py .; LOCKSTEP_DATA=%q %q -S untraced.py`, c.Data, l.interpreter))
	python := testenv.FindBinaryOrSkip(t, cmp.Or(os.Getenv("LOCKSTEP_E2E_OTEL_PYTHON"), l.interpreter), l.interpreter)
	if exec.Command(python, "-c", "import opentelemetry.exporter.otlp.proto.http").Run() != nil {
		t.Skip("needs the OpenTelemetry SDK for Python")
	}
	for _, how := range []string{"lock", "async", "lease"} {
		t.Run(how, func(t *testing.T) { c.contends(t, "lockstep.acquire", c.program(l.dir, python, "traced.py", how)) })
	}
}

func (c tracedCluster) testTypeScript(t *testing.T) {
	testenv.SkipIfShort(t, "packs and installs the client")
	testenv.FindBinaryOrSkip(t, "npm")
	l, dir := installTarball(t), t.TempDir()
	node := testenv.FindBinaryOrSkip(t, l.interpreter)
	clientScript(t, l.dir, fmt.Sprintf(`cp "$root"/e2e/testdata/traces/untraced.mjs .; LOCKSTEP_DATA=%q %q untraced.mjs`, c.Data, node))
	clientScript(t, dir, `cp "$root"/e2e/testdata/traces/*.{json,mjs} .; npm ci --prefer-offline --ignore-scripts --no-audit --no-fund
		cp -R '`+l.dir+`'/node_modules/lockstep-client node_modules
		"$root"/client/typescript/node_modules/.bin/esbuild traced.mjs --bundle --platform=node --outfile=bundle.cjs`)
	for how, file := range map[string]string{"lock": "traced.mjs", "lease": "bundle.cjs"} {
		t.Run(how, func(t *testing.T) { c.contends(t, "lockstep.acquire", c.program(dir, node, file, how)) })
	}
}

func TestBadTraceparentIsIgnoredAndSpansAreFlushed(t *testing.T) {
	t.Parallel()
	c := startTraced(t, 1, "3600000")
	node := c.Nodes[0]
	id, valid := c.newJob(t)
	zero := strings.ReplaceAll(valid, id, strings.Repeat("0", len(id)))
	for _, traceparent := range []string{"\xff<b>", valid[:54], zero, strings.Repeat(valid, 100), valid} {
		p := c.curl(t, node, "Acquire", traceparent, `{"path": "/a", "mode": "MODE_SHARED"}`)
		require.Zero(t, p.Wait(t), p.Output())
		p = harness.Start(t, harness.Command{
			Path: harness.Binary(t, "lockstep"), Args: []string{"lock", "/b", "--", "true"}, Env: c.environment(node, "TRACEPARENT="+traceparent),
		})
		require.Zero(t, p.Wait(t), p.Output())
	}
	node.Process.Signal(t, syscall.SIGTERM)
	require.Zero(t, node.Process.Wait(t))
	c.span(t, id, "lockstepd.grant")
}
