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
	outcomeCompleted     = "99 1 reserve,charge,ship"
	outcomeReservedTwice = "98 1 reserve,reserve,charge,ship"
)

func TestWorkflowExample(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "starts a database server")
	server, program := startPostgreSQL(t), buildExampleProgram(t, "workflow")
	cluster := harness.StartCluster(t, harness.Options{})
	c := cluster.NewClient(t)
	newFlow := func(t *testing.T, program string) *orderWorkflow {
		f := &orderWorkflow{sqlSchema: server.createExampleSchema(t, "workflow"), programPath: program, cluster: cluster, client: c}
		f.paymentServer = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			assert.Equal(t, f.name+"/charge", r.Header.Get("Idempotency-Key"))
			f.chargeCount.Add(1)
		}))
		t.Cleanup(f.paymentServer.Close)
		return f
	}

	recorder := breakAtStep(-1)
	newFlow(t, program).runToCompletion(t, recorder)
	survives := func(t *testing.T, b *sqlBreakpoint, fault breakpointFault) {
		f := newFlow(t, program)
		fault(t, f.startWorker(t, b), b, func() { f.runToCompletion(t, nil) })
		assert.Equal(t, outcomeCompleted, f.queryOutcome(t))
		assert.Positive(t, f.chargeCount.Load())
	}
	killAndFreezeAtEachStep(t, recorder.recordedSteps(), survives)
	killLeaderAtEachStep(t, cluster, recorder.recordedSteps(), survives)

	t.Run("a step always fails", func(t *testing.T) {
		f := newFlow(t, program)
		f.queryValue(t, "UPDATE @.stock SET items = 0 RETURNING items")
		for range 2 {
			p := f.startWorker(t, nil)
			assert.NotZero(t, p.Wait(t))
			assert.Contains(t, p.Output(), "reserve: failed 3 times")
			assert.Equal(t, "0 0 failed,failed,failed", f.queryOutcome(t))
		}
		assert.Zero(t, f.chargeCount.Load())
		f.queryValue(t, "UPDATE @.stock SET items = 100 RETURNING items")
		f.queryValue(t, "DELETE FROM @.attempts RETURNING step")
		f.runToCompletion(t, nil)
		assert.Equal(t, outcomeCompleted, f.queryOutcome(t))
	})
	t.Run("needs the lock", func(t *testing.T) {
		broken := buildExampleProgram(t, "workflow", `"/flows/"+flow`, `"/flows/"+flow`+perProcessLockSuffix)
		assert.Equal(t, outcomeCompleted, newFlow(t, program).runWithDelayedCommit(t, false /* deposed */))
		assert.Contains(t, newFlow(t, broken).runWithDelayedCommit(t, false /* deposed */), "reserve,reserve")
	})
	t.Run("needs the fence", func(t *testing.T) {
		broken := buildExampleProgram(t, "workflow", `"SELECT lockstep_fence($1, $2, $3)", g.Path(), g.Token(), g.Floor()`, `"SELECT"`)
		assert.Equal(t, outcomeCompleted, newFlow(t, program).runWithDelayedCommit(t, true /* deposed */))
		assert.Equal(t, outcomeReservedTwice, newFlow(t, broken).runWithDelayedCommit(t, true /* deposed */))
	})
}

// orderWorkflow is one run of docs/examples/workflow. It uses the schema name as its ID.
type orderWorkflow struct {
	sqlSchema
	programPath   string
	cluster       *harness.Cluster
	client        *client.Client
	paymentServer *httptest.Server
	chargeCount   atomic.Int64
}

func (w *orderWorkflow) startWorker(t *testing.T, b *sqlBreakpoint) *harness.Process {
	t.Helper()
	return harness.StartProcess(t, harness.Command{Path: w.programPath, Args: []string{w.name}, Env: []string{
		clientconfig.EnvDataDir + "=" + w.cluster.DataDir, "DATABASE_URL=" + b.startProxy(t, w.sqlSchema), "PAYMENTS_URL=" + w.paymentServer.URL,
	}})
}

func (w *orderWorkflow) runToCompletion(t *testing.T, b *sqlBreakpoint) {
	t.Helper()
	p := w.startWorker(t, b)
	require.Zero(t, p.Wait(t), p.Output())
}

func (w *orderWorkflow) queryOutcome(t *testing.T) string {
	t.Helper()
	return w.queryValue(t, `SELECT concat_ws(' ', (SELECT items FROM @.stock), (SELECT count(*) FROM @.parcels),
		(SELECT string_agg(CASE WHEN error IS NULL THEN step ELSE 'failed' END, ',' ORDER BY array_position('{reserve,charge,ship}', step))
		FROM @.attempts))`)
}

// runWithDelayedCommit delays a worker's first commit until a second worker is waiting, and returns the outcome.
// If deposed is set, the first worker is also suspended and loses its lock.
func (w *orderWorkflow) runWithDelayedCommit(t *testing.T, deposed bool) string {
	t.Helper()
	b, path := breakAtPattern("before COMMIT"), "/flows/"+w.name
	first := w.startWorker(t, b)
	b.awaitHit(t, first)
	if deposed {
		first.Signal(t, syscall.SIGSTOP)
		assert.Equal(t, "reserve", string(listLocksBelow(t, w.client, path)[0].Value.Data), "the value shows progress")
		breakLocksBelow(t, w.client, path)
	}
	second := w.startWorker(t, nil)
	harness.Eventually(t, "the second worker to wait", func() bool {
		locks := listLocksBelow(t, w.client, path)
		return w.hasRowLockWaiter(t) || len(locks) > 0 && locks[0].Waiters > 0
	})
	b.resume()
	require.Zero(t, second.Wait(t), second.Output())
	if deposed {
		first.Signal(t, syscall.SIGCONT)
	}
	assert.Equal(t, deposed, first.Wait(t) != 0, first.Output())
	return w.queryOutcome(t)
}
