//go:build unix

package e2e

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/process/relay"
	"lockstep/e2e/harness"
	"lockstep/internal/clientconfig"
	"lockstep/internal/testenv"
)

func TestInvalidationExample(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "starts a database server")
	database, program := startPostgreSQL(t), exampleProgram(t, "invalidation")
	cluster := harness.StartCluster(t, harness.Options{})
	newRow := func(t *testing.T, program string) *cachedRow {
		return &cachedRow{sqlSchema: database.exampleSchema(t, "invalidation"), program: program, cluster: cluster}
	}
	writer := breakAtStep(-1)
	require.Zero(t, newRow(t, program).start(t, writer, "set", "1").Wait(t))
	survives := func(t *testing.T, b *sqlBreakpoint, fault stepFault) {
		r := newRow(t, program)
		s := r.serve(t, nil)
		s.awaitCached(t)
		fault(t, r.start(t, b, "set", "200"), b, func() { s.awaitCached(t) })
		assert.Equal(t, r.stored(t), s.get())
		r.set(t, "300")
		assert.Equal(t, "300", s.get())
	}

	var cases sync.WaitGroup // they mostly wait for leases to end
	for _, step := range []string{"lockstep_fence", "SELECT cents", "none"} {
		for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
			cases.Go(func() {
				t.Run("server "+signal.String()+" at "+step, func(t *testing.T) { newRow(t, program).survivesServerLoss(t, step, signal) })
			})
		}
	}
	cases.Go(func() {
		t.Run("server partitioned", func(t *testing.T) {
			r := newRow(t, program)
			r.cluster, r.transport = harness.StartCluster(t, harness.Options{Nodes: 1, Relayed: true}), "tcp"
			s := r.serve(t, nil)
			s.awaitCached(t)
			r.cluster.Relay.BlockProtocol(relay.TCP)
			r.transport = "quic"
			r.set(t, "200")
			assert.Equal(t, "200", s.get())
		})
	})
	killAndFreezeAtEachStep(t, writer.seen(), survives)
	cases.Wait()
	killLeaderAtEachStep(t, cluster, writer.seen(), survives)

	t.Run("needs the lock", func(t *testing.T) {
		r := newRow(t, exampleProgram(t, "invalidation", "c.Do(ctx, lock", "c.Do(ctx, lock"+privateLock))
		s := r.serve(t, nil)
		s.awaitCached(t)
		r.set(t, "200")
		assert.Equal(t, "100", s.get())
	})
	t.Run("needs the write barrier", func(t *testing.T) {
		assert.True(t, newRow(t, program).freshAfterLateCommit(t))
		assert.False(t, newRow(t, exampleProgram(t, "invalidation", "if g != nil", "if false")).freshAfterLateCommit(t))
	})
}

// cachedRow is the row used by docs/examples/invalidation. Its lock is named after its schema.
type cachedRow struct {
	sqlSchema
	program, transport string
	cluster            *harness.Cluster
}

func (r *cachedRow) start(t *testing.T, b *sqlBreakpoint, args ...string) *harness.Process {
	t.Helper()
	return harness.Start(t, harness.Command{Path: r.program, Args: args, Env: []string{
		clientconfig.EnvData + "=" + r.cluster.Data, clientconfig.EnvTransport + "=" + r.transport,
		"DATABASE_URL=" + b.url(t, r.sqlSchema), "LOCK=/" + r.name,
	}})
}

func (r *cachedRow) set(t *testing.T, cents string) {
	t.Helper()
	p := r.start(t, nil, "set", cents)
	require.Zero(t, p.Wait(t), p.Output())
}

func (r *cachedRow) stored(t *testing.T) string { return r.value(t, "SELECT cents FROM @.prices") }

// rowServer is a running instance of the example.
type rowServer struct {
	*harness.Process
	address    string
	statements *sqlBreakpoint
}

func (r *cachedRow) serve(t *testing.T, b *sqlBreakpoint) rowServer {
	t.Helper()
	if b == nil {
		b = breakAtStep(-1)
	}
	p := r.start(t, b, "serve", "127.0.0.1:0")
	return rowServer{p, p.Line(t, "serving at "), b}
}

// get returns the response, or the error.
func (s rowServer) get() string {
	response, err := http.Get("http://" + s.address)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return strings.TrimSpace(string(body))
}

// awaitCached waits until the server responds without querying the database.
func (s rowServer) awaitCached(t *testing.T) {
	t.Helper()
	harness.Eventually(t, "a cached response", s.isCached)
}

func (s rowServer) isCached() bool {
	before := len(s.statements.seen())
	s.get()
	return len(s.statements.seen()) == before
}

// warmUp reads in the background until the server has the row in memory, or is dead.
func (s rowServer) warmUp() <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		for cached := false; !cached; {
			cached = s.isCached()
		}
	}()
	return done
}

// survivesServerLoss kills or freezes a server during or after loading the row into its cache, and
// then updates the row.
func (r *cachedRow) survivesServerLoss(t *testing.T, step string, signal syscall.Signal) {
	b := breakAt(step)
	s := r.serve(t, b)
	warm, resume := s.warmUp(), b.resume
	if step == "none" {
		<-warm
		resume = func() {}
	} else {
		b.await(t, s.Process)
	}
	s.Signal(t, signal)
	resume() // the old row reaches the frozen server
	r.set(t, "200")
	if signal == syscall.SIGKILL {
		s = r.serve(t, nil)
	}
	s.Signal(t, syscall.SIGCONT)
	assert.Equal(t, "200", s.get())
}

// freshAfterLateCommit delays a suspended writer's commit until it has lost its lock and a server
// has started loading.
func (r *cachedRow) freshAfterLateCommit(t *testing.T) bool {
	b, s, operator := breakAt("before COMMIT"), r.serve(t, nil), r.cluster.Client(t)
	writer := r.start(t, b, "set", "200")
	b.await(t, writer)
	writer.Signal(t, syscall.SIGSTOP)
	breakLocksBelow(t, operator, "/"+r.name)
	warm := s.warmUp()
	harness.Eventually(t, "the server to load or to wait", func() bool {
		select {
		case <-warm:
			return true
		default:
			return r.blocked(t)
		}
	})
	b.resume()
	<-warm
	require.Equal(t, "200", r.stored(t))
	return s.get() == "200"
}
