package workload_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
)

// TestAllStepTypesInHealthyCluster runs every step, and every way to acquire and end a grant, in a
// healthy cluster.
func TestAllStepTypesInHealthyCluster(t *testing.T) {
	withPlanText(t, `
		plan 2
		set ttl=3s
		worker c1/w1 rounds=2
		step c1/w1 open ttl=4s grace=smallest
		step c1/w1 watch listing=yes
		step c1/w1 acquire path=/a keep=300ms act=50ms validate=yes
		step c1/w1 acquire path=/a hold=200ms keep=400ms act=20ms delay=100ms
		step c1/w1 acquire path=/b again=2 owner=1
		step c1/w1 acquire path=/b end=keep
		step c1/w1 validate
		step c1/w1 list
		step c1/w1 list what=sessions page=1
		step c1/w1 list what=waiters stale=1s
		step c1/w1 acquire path=/c end=keep
		step c1/w1 release
		step c1/w1 release all=yes
		step c1/w1 acquire path=/d end=abandon
		step c1/w1 acquire path=/d wait=100ms
		step c1/w1 watch slot=0 resume=yes
		step c1/w1 acquire path=/e end=end-session
		step c1/w1 acquire path=/e through=do keep=10ms
		step c1/w1 acquire path=/f end=abandon-session
		step c1/w1 acquire path=/f timeout=20ms
		step c1/w1 acquire path=/h wait=0s
		step c1/w1 burst path=/i size=100
		step c1/w1 burst path=/i size=5 mode=shared wait=0s
		step c1/w1 burst path=/i size=20 apart=yes
		step c1/w1 burst path=/i size=20 apart=yes ends=yes
		step c1/w1 status
		step c1/w1 status node=n2
		step c1/w1 steal from=c2/w1 node=n2
		step c1/w1 unwatch
		step c1/w1 end-session
		step c1/w1 idle
		step c2/w1 think=100ms acquire path=/a mode=shared wait=0s
		step c2/w1 acquire path=/a mode=shared keep=100ms
		worker c2/w2 shares=w1
		step c2/w2 acquire path=/a mode=shared keep=100ms
		step c2/w2 acquire path=/g end=keep
	`, func(env *testEnv) {
		env.startClient("c1")
		env.startClient("c2")
		env.sleep(30 * time.Second)
		env.healAndWait()
		env.assertHistoryInvariants()
		for op := history.OpOpenSession; op <= history.OpCloseClient; op++ {
			assert.NotZero(t, env.countOutcomes(op)[history.OutcomeOK], "%v: %v", op, env.countOutcomes(op))
		}
		assert.NotZero(t, env.countOutcomes(history.OpAcquire)[history.OutcomeRejected], "a wait that was too short")
		assert.Equal(t, map[history.Outcome]int{history.OutcomeRejected: 2}, env.countOutcomes(history.OpStealSession))
		steps := map[history.WatchStep]int{}
		for _, e := range eventsOfType[history.Watch](env) {
			steps[e.Step]++
		}
		for _, step := range []history.WatchStep{history.WatchBegin, history.WatchChange, history.WatchSnapshot, history.WatchEnd} {
			assert.NotZero(t, steps[step], step)
		}
		assert.Equal(t, steps[history.WatchBegin], steps[history.WatchEnd])
		states := map[history.SessionState]int{}
		for _, e := range eventsOfType[history.Session](env) {
			states[e.State]++
		}
		assert.NotZero(t, states[history.SessionAlive])
		assert.NotZero(t, states[history.SessionEnded])
		for _, write := range eventsOfType[history.ResourceWrite](env) {
			assert.True(t, write.GrantValid && write.Accepted, "%+v", write)
		}
		assert.Greater(t, len(eventsOfType[history.ResourceWrite](env)), 40)
	})
}

// A partitioned client's grants must be checked right up to their expiry, and repeatedly afterward.
func TestValidityPolledUntilExpiry(t *testing.T) {
	withPlanText(t, `
		plan 2
		set ttl=3s
		step c1/w1 acquire path=/a keep=20s
		step c2/w1 think=1s acquire path=/a keep=1s
	`, func(env *testEnv) {
		c1 := env.startClient("c1")
		env.startClient("c2")
		env.sleep(2 * time.Second)
		for _, n := range env.cluster.Names() {
			env.cluster.Net().Partition(c1.host, n)
		}
		env.sleep(8 * time.Second)
		env.cluster.Net().HealAll()
		env.sleep(5 * time.Second)
		env.healAndWait()
		env.assertHistoryInvariants()

		var lastValidAt, firstInvalidAt, nextHolderAt time.Duration
		var remaining time.Duration
		for _, l := range env.historyLines() {
			check, ok := l.Event.(history.ValidityCheck)
			switch {
			case !ok || check.Path != "/a":
			case check.Client == "c1" && check.Held && firstInvalidAt == 0:
				lastValidAt, remaining = l.At, check.ValidFor
			case check.Client == "c1" && firstInvalidAt == 0:
				firstInvalidAt = l.At
			case check.Client == "c2" && nextHolderAt == 0:
				nextHolderAt = l.At
			}
		}
		assert.LessOrEqual(t, remaining, 10*time.Microsecond, "the last yes came just before the end")
		assert.InDelta(t, (lastValidAt + remaining).Seconds(), firstInvalidAt.Seconds(), 0.001, "the first no just after")
		assert.Greater(t, nextHolderAt, firstInvalidAt)
	})
}

// Fencing must reject a stale holder's write once the new holder has written.
func TestStaleHolderWriteIsFenced(t *testing.T) {
	withPlanText(t, `
		plan 2
		set ttl=3s
		step c1/w1 acquire path=/a keep=5s end=abandon
		step c2/w1 think=1s acquire path=/a keep=20s
	`, func(env *testEnv) {
		c1 := env.startClient("c1")
		env.startClient("c2")
		env.sleep(2 * time.Second)
		for _, n := range env.cluster.Names() {
			env.cluster.Net().Partition(c1.host, n)
		}
		env.sleep(6 * time.Second)
		c1.commandCh <- fault.ClientCommand{Kind: fault.CommandWriteUnchecked}
		env.sleep(time.Second)
		env.cluster.Net().HealAll()
		env.sleep(5 * time.Second)
		env.healAndWait()
		env.assertHistoryInvariants()
		rejected := 0
		for _, write := range eventsOfType[history.ResourceWrite](env) {
			if !write.Accepted {
				rejected++
				assert.Equal(t, "c1", write.Client)
				assert.False(t, write.GrantValid)
			}
		}
		assert.Equal(t, 1, rejected)
	})
}

// A step can crash its own process, and a supervisor must be able to restart it.
func TestProcessRestartsAfterCrashStep(t *testing.T) {
	withPlanText(t, `
		plan 2
		set ttl=3s
		step c1/w1 think=1s acquire path=/a end=crash
	`, func(env *testEnv) {
		env.startClient("c1")
		env.sleep(2 * time.Second)
		require.Error(t, <-env.processesByName["c1"].exitErrCh, "it ended before it was through")
		env.plan.Workers[0].Steps[0].Action.(*plan.Acquire).EndAction = plan.EndActionRelease
		env.startClient("c1")
		env.sleep(5 * time.Second)
		env.healAndWait()
		assert.GreaterOrEqual(t, env.countOutcomes(history.OpAcquire)[history.OutcomeOK], 2, "the new process acquires the lock, too")
	})
}

// TestRandomWorkloadsKeepMutualExclusion runs generated workloads with and without leader crashes.
// They must finish without violating mutual exclusion.
func TestRandomWorkloadsKeepMutualExclusion(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			p := plan.Generate(seed, plan.GenerateOptions{NoFaults: true, MaxOpsPerSecond: 60, Duration: 15 * time.Second})
			p.Settings.Voters = 3
			withPlan(t, p, func(env *testEnv) {
				for _, name := range p.Clients() {
					env.startClient(name)
				}
				for i := range 3 {
					env.sleep(5 * time.Second)
					if i < 2 && seed%2 == 1 {
						leader := env.cluster.AwaitLeader()
						env.cluster.Crash(leader)
						env.sleep(time.Second)
						env.cluster.StartNode(leader)
					}
					env.restartCrashedClients()
				}
				env.healAndWait()
				if len(env.restartedClients()) == 0 {
					env.assertHistoryInvariants()
				}
				env.assertMutualExclusion()
				assert.Greater(t, len(eventsOfType[history.Call](env)), 50)
			})
		})
	}
}

func (te *testEnv) restartCrashedClients() {
	for _, name := range te.plan.Clients() {
		select {
		case err := <-te.processesByName[name].exitErrCh:
			if err == nil {
				te.processesByName[name].exitErrCh <- nil
				continue
			}
			te.startClient(name)
		default:
		}
	}
}

func (te *testEnv) restartedClients() []string {
	var names []string
	for name, proc := range te.processesByName {
		if proc.incarnation > 1 {
			names = append(names, name)
		}
	}
	return names
}

// A stopped process must not start an acquire or a conversion. The call would fail immediately,
// although the history records its full wait limit.
func TestNoWaitStartsAfterStop(t *testing.T) {
	withPlanText(t, `
		plan 2
		step c1/w1 acquire path=/a keep=20s become=shared
		step c1/w2 burst path=/b size=50 mode=shared keep=20s wait=10s one-handle=yes
	`, func(env *testEnv) {
		c1 := env.startClient("c1")
		env.sleep(2 * time.Second)
		for _, n := range env.cluster.Names() {
			env.cluster.Net().Partition(c1.host, n) // keeps the sessions alive while the client is closing
		}
		before := len(eventsOfType[history.Call](env))
		env.stopClient("c1")
		started := map[history.Operation]int{}
		for _, c := range eventsOfType[history.Call](env)[before:] {
			started[c.Operation]++
		}
		assert.Zero(t, started[history.OpAcquire], "acquires")
		assert.Zero(t, started[history.OpConvert], "conversions")
	})
}
