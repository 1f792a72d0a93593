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
	database, program := startPostgreSQL(t), buildExampleProgram(t, "invalidation")
	cluster := harness.StartCluster(t, harness.Options{})
	newRow := func(t *testing.T, program string) *cachedPriceFixture {
		return &cachedPriceFixture{sqlSchema: database.createExampleSchema(t, "invalidation"), programPath: program, cluster: cluster}
	}
	writer := breakAtStep(-1)
	require.Zero(t, newRow(t, program).startProgram(t, writer, "set", "1").Wait(t))
	survives := func(t *testing.T, b *sqlBreakpoint, fault breakpointFault) {
		r := newRow(t, program)
		s := r.startCacheServer(t, nil)
		s.awaitCached(t)
		fault(t, r.startProgram(t, b, "set", "200"), b, func() { s.awaitCached(t) })
		assert.Equal(t, r.storedPrice(t), s.fetchPrice())
		r.setPrice(t, "300")
		assert.Equal(t, "300", s.fetchPrice())
	}

	var cases sync.WaitGroup // they mostly wait for leases to end
	for _, step := range []string{"lockstep_fence", "SELECT cents", "none"} {
		for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
			cases.Go(func() {
				t.Run("server "+signal.String()+" at "+step, func(t *testing.T) { newRow(t, program).checkUpdateAfterServerLoss(t, step, signal) })
			})
		}
	}
	cases.Go(func() {
		t.Run("server partitioned", func(t *testing.T) {
			r := newRow(t, program)
			r.cluster, r.clientTransport = harness.StartCluster(t, harness.Options{NodeCount: 1, UseRelay: true}), "tcp"
			s := r.startCacheServer(t, nil)
			s.awaitCached(t)
			r.cluster.Relay.BlockProtocol(relay.TCP)
			r.clientTransport = "quic"
			r.setPrice(t, "200")
			assert.Equal(t, "200", s.fetchPrice())
		})
	})
	killAndFreezeAtEachStep(t, writer.recordedSteps(), survives)
	cases.Wait()
	killLeaderAtEachStep(t, cluster, writer.recordedSteps(), survives)

	t.Run("needs the lock", func(t *testing.T) {
		r := newRow(t, buildExampleProgram(t, "invalidation", "c.Do(ctx, lock", "c.Do(ctx, lock"+perProcessLockSuffix))
		s := r.startCacheServer(t, nil)
		s.awaitCached(t)
		r.setPrice(t, "200")
		assert.Equal(t, "100", s.fetchPrice())
	})
	t.Run("needs the write barrier", func(t *testing.T) {
		assert.True(t, newRow(t, program).isFreshAfterLateCommit(t))
		assert.False(t, newRow(t, buildExampleProgram(t, "invalidation", "if g != nil", "if false")).isFreshAfterLateCommit(t))
	})
}

// cachedPriceFixture is the row used by docs/examples/invalidation. Its lock is named after its schema.
type cachedPriceFixture struct {
	sqlSchema
	programPath, clientTransport string
	cluster                      *harness.Cluster
}

func (f *cachedPriceFixture) startProgram(t *testing.T, b *sqlBreakpoint, args ...string) *harness.Process {
	t.Helper()
	return harness.StartProcess(t, harness.Command{Path: f.programPath, Args: args, Env: []string{
		clientconfig.EnvDataDir + "=" + f.cluster.DataDir, clientconfig.EnvTransport + "=" + f.clientTransport,
		"DATABASE_URL=" + b.startProxy(t, f.sqlSchema), "LOCK=/" + f.name,
	}})
}

func (f *cachedPriceFixture) setPrice(t *testing.T, cents string) {
	t.Helper()
	p := f.startProgram(t, nil, "set", cents)
	require.Zero(t, p.Wait(t), p.Output())
}

func (f *cachedPriceFixture) storedPrice(t *testing.T) string {
	return f.queryValue(t, "SELECT cents FROM @.prices")
}

type cacheServer struct {
	*harness.Process
	address  string
	sqlProxy *sqlBreakpoint
}

func (f *cachedPriceFixture) startCacheServer(t *testing.T, b *sqlBreakpoint) cacheServer {
	t.Helper()
	if b == nil {
		b = breakAtStep(-1)
	}
	p := f.startProgram(t, b, "serve", "127.0.0.1:0")
	return cacheServer{p, p.WaitLineWithPrefix(t, "serving at "), b}
}

// fetchPrice returns the response, or the error.
func (s cacheServer) fetchPrice() string {
	response, err := http.Get("http://" + s.address)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return strings.TrimSpace(string(body))
}

// awaitCached waits until the server responds without querying the database.
func (s cacheServer) awaitCached(t *testing.T) {
	t.Helper()
	harness.Eventually(t, "a cached response", s.isCached)
}

func (s cacheServer) isCached() bool {
	before := len(s.sqlProxy.recordedSteps())
	s.fetchPrice()
	return len(s.sqlProxy.recordedSteps()) == before
}

// warmUp reads in the background until the server has the row in memory, or is dead.
func (s cacheServer) warmUp() <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		for cached := false; !cached; {
			cached = s.isCached()
		}
	}()
	return done
}

// checkUpdateAfterServerLoss kills or freezes a server during or after loading the row into its cache, and
// then updates the row.
func (f *cachedPriceFixture) checkUpdateAfterServerLoss(t *testing.T, step string, signal syscall.Signal) {
	b := breakAtPattern(step)
	s := f.startCacheServer(t, b)
	warm, resume := s.warmUp(), b.resume
	if step == "none" {
		<-warm
		resume = func() {}
	} else {
		b.awaitHit(t, s.Process)
	}
	s.Signal(t, signal)
	resume() // the old row reaches the frozen server
	f.setPrice(t, "200")
	if signal == syscall.SIGKILL {
		s = f.startCacheServer(t, nil)
	}
	s.Signal(t, syscall.SIGCONT)
	assert.Equal(t, "200", s.fetchPrice())
}

// isFreshAfterLateCommit delays a suspended writer's commit until it has lost its lock and a server
// has started loading.
func (f *cachedPriceFixture) isFreshAfterLateCommit(t *testing.T) bool {
	b, s, operator := breakAtPattern("before COMMIT"), f.startCacheServer(t, nil), f.cluster.NewClient(t)
	writer := f.startProgram(t, b, "set", "200")
	b.awaitHit(t, writer)
	writer.Signal(t, syscall.SIGSTOP)
	breakLocksBelow(t, operator, "/"+f.name)
	warm := s.warmUp()
	harness.Eventually(t, "the server to load or to wait", func() bool {
		select {
		case <-warm:
			return true
		default:
			return f.hasRowLockWaiter(t)
		}
	})
	b.resume()
	<-warm
	require.Equal(t, "200", f.storedPrice(t))
	return s.fetchPrice() == "200"
}
