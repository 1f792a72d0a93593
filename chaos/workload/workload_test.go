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

// TestEveryStep runs every step, and every way to acquire and end a grant, in a healthy cluster.
func TestEveryStep(t *testing.T) {
	inWorld(t, `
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
	`, func(w *world) {
		w.start("c1")
		w.start("c2")
		w.pass(30 * time.Second)
		w.finish()
		w.whole()
		for op := history.OpOpenSession; op <= history.OpCloseClient; op++ {
			assert.NotZero(t, w.outcomes(op)[history.OutcomeOK], "%v: %v", op, w.outcomes(op))
		}
		assert.NotZero(t, w.outcomes(history.OpAcquire)[history.OutcomeRejected], "a wait that was too short")
		assert.Equal(t, map[history.Outcome]int{history.OutcomeRejected: 2}, w.outcomes(history.OpStealSession))
		steps := map[history.WatchStep]int{}
		for _, e := range of[history.Watch](w) {
			steps[e.Step]++
		}
		for _, step := range []history.WatchStep{history.WatchBegin, history.WatchChange, history.WatchSnapshot, history.WatchEnd} {
			assert.NotZero(t, steps[step], step)
		}
		assert.Equal(t, steps[history.WatchBegin], steps[history.WatchEnd])
		states := map[history.SessionState]int{}
		for _, e := range of[history.Session](w) {
			states[e.State]++
		}
		assert.NotZero(t, states[history.SessionAlive])
		assert.NotZero(t, states[history.SessionEnded])
		for _, a := range of[history.ResourceWrite](w) {
			assert.True(t, a.GrantValid && a.Accepted, "%+v", a)
		}
		assert.Greater(t, len(of[history.ResourceWrite](w)), 40)
	})
}

// A partitioned client's grants must be checked right up to their expiry, and repeatedly afterward.
func TestValidityPolledUntilExpiry(t *testing.T) {
	inWorld(t, `
		plan 2
		set ttl=3s
		step c1/w1 acquire path=/a keep=20s
		step c2/w1 think=1s acquire path=/a keep=1s
	`, func(w *world) {
		c1 := w.start("c1")
		w.start("c2")
		w.pass(2 * time.Second)
		for _, n := range w.cluster.Names() {
			w.cluster.Net().Partition(c1.host, n)
		}
		w.pass(8 * time.Second)
		w.cluster.Net().HealAll()
		w.pass(5 * time.Second)
		w.finish()
		w.whole()

		var last, no, other time.Duration
		var left time.Duration
		for _, l := range w.lines() {
			b, is := l.Event.(history.ValidityCheck)
			switch {
			case !is || b.Path != "/a":
			case b.Client == "c1" && b.Held && no == 0:
				last, left = l.At, b.ValidFor
			case b.Client == "c1" && no == 0:
				no = l.At
			case b.Client == "c2" && other == 0:
				other = l.At
			}
		}
		assert.LessOrEqual(t, left, 10*time.Microsecond, "the last yes came just before the end")
		assert.InDelta(t, (last + left).Seconds(), no.Seconds(), 0.001, "the first no just after")
		assert.Greater(t, other, no)
	})
}

// Fencing must reject a stale holder's write once the new holder has written.
func TestZombieIsRejected(t *testing.T) {
	inWorld(t, `
		plan 2
		set ttl=3s
		step c1/w1 acquire path=/a keep=5s end=abandon
		step c2/w1 think=1s acquire path=/a keep=20s
	`, func(w *world) {
		c1 := w.start("c1")
		w.start("c2")
		w.pass(2 * time.Second)
		for _, n := range w.cluster.Names() {
			w.cluster.Net().Partition(c1.host, n)
		}
		w.pass(6 * time.Second)
		c1.orders <- fault.ClientCommand{Kind: fault.CommandWriteUnchecked}
		w.pass(time.Second)
		w.cluster.Net().HealAll()
		w.pass(5 * time.Second)
		w.finish()
		w.whole()
		rejected := 0
		for _, a := range of[history.ResourceWrite](w) {
			if !a.Accepted {
				rejected++
				assert.Equal(t, "c1", a.Client)
				assert.False(t, a.GrantValid)
			}
		}
		assert.Equal(t, 1, rejected)
	})
}

// A step can crash its own process, and a supervisor must be able to restart it.
func TestProcessCrashesItself(t *testing.T) {
	inWorld(t, `
		plan 2
		set ttl=3s
		step c1/w1 think=1s acquire path=/a end=crash
	`, func(w *world) {
		w.start("c1")
		w.pass(2 * time.Second)
		require.Error(t, <-w.processes["c1"].done, "it ended before it was through")
		w.plan.Workers[0].Steps[0].Action.(*plan.Acquire).EndAction = plan.EndRelease
		w.start("c1")
		w.pass(5 * time.Second)
		w.finish()
		assert.GreaterOrEqual(t, w.outcomes(history.OpAcquire)[history.OutcomeOK], 2, "the new process acquires the lock, too")
	})
}

// TestRandomWorkloads runs generated workloads with and without leader crashes. They must finish
// without violating mutual exclusion.
func TestRandomWorkloads(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			p := plan.Generate(seed, plan.GenerateOptions{NoFaults: true, MaxOpsPerSecond: 60, Duration: 15 * time.Second})
			p.Settings.Voters = 3
			playWorld(t, p, func(w *world) {
				for _, name := range p.Clients() {
					w.start(name)
				}
				for i := range 3 {
					w.pass(5 * time.Second)
					if i < 2 && seed%2 == 1 {
						leader := w.cluster.AwaitLeader()
						w.cluster.Crash(leader)
						w.pass(time.Second)
						w.cluster.StartNode(leader)
					}
					w.revive()
				}
				w.finish()
				if len(w.crashes()) == 0 {
					w.whole()
				}
				w.exclusive()
				assert.Greater(t, len(of[history.Call](w)), 50)
			})
		})
	}
}

// revive restarts processes that crashed themselves.
func (w *world) revive() {
	for _, name := range w.plan.Clients() {
		select {
		case err := <-w.processes[name].done:
			if err == nil {
				w.processes[name].done <- nil
				continue
			}
			w.start(name)
		default:
		}
	}
}

// crashes returns the processes that were started more than once.
func (w *world) crashes() []string {
	var names []string
	for name, r := range w.processes {
		if r.number > 1 {
			names = append(names, name)
		}
	}
	return names
}

// A stopped process must not start an acquire or a conversion. The call would fail immediately,
// although the history records its full wait limit.
func TestNoWaitStartsAfterStop(t *testing.T) {
	inWorld(t, `
		plan 2
		step c1/w1 acquire path=/a keep=20s become=shared
		step c1/w2 burst path=/b size=50 mode=shared keep=20s wait=10s one-handle=yes
	`, func(w *world) {
		c1 := w.start("c1")
		w.pass(2 * time.Second)
		for _, n := range w.cluster.Names() {
			w.cluster.Net().Partition(c1.host, n) // keeps the sessions alive while the client is closing
		}
		before := len(of[history.Call](w))
		w.halt("c1")
		started := map[history.Operation]int{}
		for _, c := range of[history.Call](w)[before:] {
			started[c.Operation]++
		}
		assert.Zero(t, started[history.OpAcquire], "acquires")
		assert.Zero(t, started[history.OpConvert], "conversions")
	})
}
