//go:build unix

package e2e

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
	"lockstep/internal/clientconfig"
	"lockstep/internal/testenv"
)

// Each expected outcome lists the remaining stock, the number of parcels and the number of attempts.
const (
	flowDone          = "99 1 reserve,charge,ship"
	flowReservedTwice = "98 1 reserve,reserve,charge,ship"
)

func TestWorkflowExample(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "starts a database server")
	server, program := startPostgreSQL(t), exampleProgram(t, "workflow")
	cluster := harness.StartCluster(t, harness.Options{})
	c := cluster.Client(t)
	newFlow := func(t *testing.T, program string) *orderFlow {
		f := &orderFlow{sqlSchema: server.exampleSchema(t, "workflow"), program: program, cluster: cluster, client: c}
		f.payments = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			assert.Equal(t, f.name+"/charge", r.Header.Get("Idempotency-Key"))
			f.charges.Add(1)
		}))
		t.Cleanup(f.payments.Close)
		return f
	}

	recorder := breakAtStep(-1)
	newFlow(t, program).finish(t, recorder)
	survives := func(t *testing.T, b *sqlBreakpoint, fault stepFault) {
		f := newFlow(t, program)
		fault(t, f.start(t, b), b, func() { f.finish(t, nil) })
		assert.Equal(t, flowDone, f.outcome(t))
		assert.Positive(t, f.charges.Load())
	}
	killAndFreezeAtEachStep(t, recorder.seen(), survives)
	killLeaderAtEachStep(t, cluster, recorder.seen(), survives)

	t.Run("a step always fails", func(t *testing.T) {
		f := newFlow(t, program)
		f.value(t, "UPDATE @.stock SET items = 0 RETURNING items")
		for range 2 {
			p := f.start(t, nil)
			assert.NotZero(t, p.Wait(t))
			assert.Contains(t, p.Output(), "reserve: failed 3 times")
			assert.Equal(t, "0 0 failed,failed,failed", f.outcome(t))
		}
		assert.Zero(t, f.charges.Load())
		f.value(t, "UPDATE @.stock SET items = 100 RETURNING items")
		f.value(t, "DELETE FROM @.attempts RETURNING step")
		f.finish(t, nil)
		assert.Equal(t, flowDone, f.outcome(t))
	})
	t.Run("needs the lock", func(t *testing.T) {
		broken := exampleProgram(t, "workflow", `"/flows/"+flow`, `"/flows/"+flow`+privateLock)
		assert.Equal(t, flowDone, newFlow(t, program).commitLate(t, false /* deposed */))
		assert.Contains(t, newFlow(t, broken).commitLate(t, false /* deposed */), "reserve,reserve")
	})
	t.Run("needs the fence", func(t *testing.T) {
		broken := exampleProgram(t, "workflow", `"SELECT lockstep_fence($1, $2, $3)", g.Path(), g.Token(), g.Floor()`, `"SELECT"`)
		assert.Equal(t, flowDone, newFlow(t, program).commitLate(t, true /* deposed */))
		assert.Equal(t, flowReservedTwice, newFlow(t, broken).commitLate(t, true /* deposed */))
	})
}

// orderFlow is one run of docs/examples/workflow. It uses the schema name as its ID.
type orderFlow struct {
	sqlSchema
	program  string
	cluster  *harness.Cluster
	client   *client.Client
	payments *httptest.Server
	charges  atomic.Int64
}

func (f *orderFlow) start(t *testing.T, b *sqlBreakpoint) *harness.Process {
	t.Helper()
	return harness.Start(t, harness.Command{Path: f.program, Args: []string{f.name}, Env: []string{
		clientconfig.EnvData + "=" + f.cluster.Data, "DATABASE_URL=" + b.url(t, f.sqlSchema), "PAYMENTS_URL=" + f.payments.URL,
	}})
}

func (f *orderFlow) finish(t *testing.T, b *sqlBreakpoint) {
	t.Helper()
	p := f.start(t, b)
	require.Zero(t, p.Wait(t), p.Output())
}

func (f *orderFlow) outcome(t *testing.T) string {
	t.Helper()
	return f.value(t, `SELECT concat_ws(' ', (SELECT items FROM @.stock), (SELECT count(*) FROM @.parcels),
		(SELECT string_agg(CASE WHEN error IS NULL THEN step ELSE 'failed' END, ',' ORDER BY array_position('{reserve,charge,ship}', step))
		FROM @.attempts))`)
}

// commitLate delays a worker's first commit until a second worker is waiting, and returns the outcome.
// If deposed is set, the first worker is also suspended and loses its lock.
func (f *orderFlow) commitLate(t *testing.T, deposed bool) string {
	t.Helper()
	b, path := breakAt("before COMMIT"), "/flows/"+f.name
	first := f.start(t, b)
	b.await(t, first)
	if deposed {
		first.Signal(t, syscall.SIGSTOP)
		assert.Equal(t, "reserve", string(locksBelow(t, f.client, path)[0].Value.Data), "the value shows progress")
		breakLocksBelow(t, f.client, path)
	}
	second := f.start(t, nil)
	harness.Eventually(t, "the second worker to wait", func() bool {
		locks := locksBelow(t, f.client, path)
		return f.blocked(t) || len(locks) > 0 && locks[0].Waiters > 0
	})
	b.resume()
	require.Zero(t, second.Wait(t), second.Output())
	if deposed {
		first.Signal(t, syscall.SIGCONT)
	}
	assert.Equal(t, deposed, first.Wait(t) != 0, first.Output())
	return f.outcome(t)
}
