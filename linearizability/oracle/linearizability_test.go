package oracle_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// fakeAcquire records an acquire with the given result, regardless of the server state.
func (tc *testClient) fakeAcquire(owner uint64, path string, m history.Mode, e history.Return) {
	op := tc.recordCall(history.Call{Operation: history.OpTryAcquire, Session: tc.session, Owner: owner, Path: path, Mode: m})
	tc.recordReturn(op, e)
}

func okReturn(token, floor uint64) history.Return {
	return history.Return{Outcome: history.OutcomeOK, Token: token, Floor: floor}
}

func rejectedReturn(sentinel string) history.Return {
	return history.Return{Outcome: history.OutcomeRejected, Error: sentinel}
}

func (tc *testClient) fakeRelease(owner uint64, path string, token uint64, e history.Return) {
	op := tc.recordCall(history.Call{Operation: history.OpRelease, Session: tc.session, Owner: owner, Path: path, Token: token})
	tc.recordReturn(op, e)
}

func (tc *testClient) fakeValidate(owner uint64, path string, token uint64, e history.Return) {
	op := tc.recordCall(history.Call{Operation: history.OpValidate, Session: tc.session, Owner: owner, Path: path, Token: token})
	tc.recordReturn(op, e)
}

var emptyOKReturn = history.Return{Outcome: history.OutcomeOK}

func TestLinearizabilityNeedsOnlyCallsAndReturns(t *testing.T) {
	for _, r := range []*historyBuilder{buildTypicalHistory(t), buildValueHistory(t)} {
		want := oracle.Linearizability{}.Check(&r.log)
		require.True(t, want.OK())
		r.log.Lines = slices.DeleteFunc(r.log.Lines, func(l history.Line) bool {
			return l.Kind() != history.KindCall && l.Kind() != history.KindReturn
		})
		require.Equal(t, want, oracle.Linearizability{}.Check(&r.log))
	}
}

func TestLinearizabilityDetectsLockViolations(t *testing.T) {
	// Each case starts with c1 holding /p with token 1.
	cases := map[string]struct {
		corrupt func(a, b *testClient)
		want    string
	}{
		"a lock that two hold": {func(a, b *testClient) {
			b.fakeAcquire(1, "/p", history.Exclusive, okReturn(50, 49))
			a.fakeRelease(1, "/p", 1, emptyOKReturn)
		}, "c2/w1 acquires token 50: no linearization point between events 27 and 28; " +
			"the longest partial linearization ends with: held with token 1, count 1"},
		"a lock that two owners of a session hold": {func(a, _ *testClient) {
			a.fakeAcquire(2, "/p", history.Exclusive, okReturn(50, 49))
			a.fakeValidate(1, "/p", 1, emptyOKReturn)
		}, "c1/w1 acquires token 50"},
		"a first release that frees what is held twice": {func(a, b *testClient) {
			a.fakeAcquire(1, "/p", history.Exclusive, okReturn(1, 0))
			a.fakeRelease(1, "/p", 1, emptyOKReturn)
			b.fakeAcquire(1, "/p", history.Exclusive, okReturn(50, 49))
			a.fakeRelease(1, "/p", 1, emptyOKReturn)
		}, "c2/w1 acquires token 50"},
		"a retried acquire that counts twice": {func(a, _ *testClient) {
			a.fakeRelease(1, "/p", 1, emptyOKReturn)
			a.fakeRelease(1, "/p", 1, emptyOKReturn)
		}, "c1/w1 releases token 1"},
		"a token that is used again": {func(a, b *testClient) {
			a.fakeRelease(1, "/p", 1, emptyOKReturn)
			b.fakeAcquire(1, "/p", history.Exclusive, okReturn(1, 0))
		}, "c2/w1 acquires token 1"},
		"a token that falls": {func(_, b *testClient) {
			b.fakeAcquire(1, "/p", history.Exclusive, okReturn(50, 49))
			b.fakeAcquire(2, "/p", history.Exclusive, okReturn(40, 39))
		}, "c2/w1 acquires token 50"},
		"a validation of what was released": {func(a, _ *testClient) {
			a.fakeRelease(1, "/p", 1, emptyOKReturn)
			a.fakeValidate(1, "/p", 1, emptyOKReturn)
		}, "c1/w1 validates token 1"},
		"one of several locks that another holds": {func(a, b *testClient) {
			b.fakeGrants(withLocks(acquireCommand(5, "/o", history.Exclusive, -1), exclusiveLock("/p")), 50, 51)
			a.fakeRelease(1, "/p", 1, emptyOKReturn)
		}, "/p: c2/w1 acquires token 51"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := newHistoryBuilder(t)
			a, b := r.startClient("c1"), r.startClient("c2")
			a.acquire(1, "/p", history.Exclusive)
			r.requirePasses(oracle.Linearizability{}.Oracle())
			c.corrupt(a, b)
			r.requireViolation(oracle.Linearizability{}.Oracle(), c.want)
		})
	}
}

// Long histories are split into several searches, which must still cover every pair of consecutive grants.
func TestLinearizabilityChecksAcrossSearchBatches(t *testing.T) {
	for _, late := range []uint64{499, 500, 501} {
		r := newHistoryBuilder(t)
		a := r.startClient("c1")
		for token := uint64(1); token <= 600; token++ {
			a.fakeAcquire(token, "/p", history.Exclusive, okReturn(token, 0))
			if token == late+1 {
				a.fakeValidate(late, "/p", late, emptyOKReturn)
			}
		}
		r.requireViolation(oracle.Linearizability{}.Oracle(), fmt.Sprint("acquires token ", late+1))
	}
}

// With many waiters and no recorded releases, the search is feasible only because tokens fix the grant order.
func TestLinearizabilityOrdersManyWaitersInFewSteps(t *testing.T) {
	const waiters = 100
	r := newHistoryBuilder(t)
	a := r.startClient("c1")
	var ops []uint64
	for owner := range uint64(waiters) {
		ops = append(ops, a.recordCall(acquireCallFor(a.withHeader(acquireCommand(owner, "/p", history.Exclusive, -1)))))
	}
	for i, op := range ops {
		a.recordReturn(op, okReturn(uint64(waiters-i), 0))
	}
	r.requirePasses(oracle.Linearizability{MaxSteps: 2 * waiters}.Oracle())
}

// recordIndeterminateAcquire records a wait for /p with an unknown outcome. Other clients may then
// find the lock held.
func recordIndeterminateAcquire(_ *historyBuilder, a, b *testClient) {
	c := a.withHeader(acquireCommand(1, "/p", history.Exclusive, -1))
	op := a.recordCall(acquireCallFor(c))
	call := a.sendRequest(c)
	a.recordResponse(call, history.Result{Kind: history.ResultQueued, Waiter: 9})
	a.recordReturn(op, history.Return{Outcome: history.OutcomeUnknown, Error: "ErrUnavailable"})
	b.fakeAcquire(1, "/p", history.Exclusive, rejectedReturn("ErrHeld"))
	b.fakeAcquire(3, "/p", history.Shared, rejectedReturn("ErrHeld"))
}

func TestLinearizabilityAllowsUnknownOutcomes(t *testing.T) {
	cases := map[string]func(r *historyBuilder, a, b *testClient){
		"an acquire of unknown outcome": recordIndeterminateAcquire,
		"an acquire that never returned": func(_ *historyBuilder, a, b *testClient) {
			c := a.withHeader(acquireCommand(1, "/p", history.Exclusive, -1))
			a.recordCall(acquireCallFor(c))
			a.sendRequest(c)
			b.fakeAcquire(1, "/p", history.Exclusive, rejectedReturn("ErrHeld"))
		},
		"a release of unknown outcome": func(_ *historyBuilder, a, b *testClient) {
			g := a.acquire(1, "/p", history.Exclusive)
			a.fakeRelease(1, "/p", g.Token, history.Return{Outcome: history.OutcomeUnknown})
			b.fakeAcquire(1, "/p", history.Exclusive, rejectedReturn("ErrHeld"))
			b.fakeAcquire(2, "/p", history.Exclusive, okReturn(50, 49))
		},
		"an expiry at its time": func(r *historyBuilder, a, b *testClient) {
			a.acquire(1, "/p", history.Exclusive)
			a.recordHeartbeatAck()
			r.advanceTime(ttl)
			b.fakeAcquire(1, "/p", history.Exclusive, rejectedReturn("ErrHeld"))
			b.fakeAcquire(1, "/p", history.Exclusive, okReturn(50, 49))
		},
		"a lock-delay that has passed": func(r *historyBuilder, a, b *testClient) {
			c := acquireCommand(1, "/p", history.Exclusive, -1)
			c.LockDelay = 20 * time.Second
			a.acquireWithCommand(c)
			r.advanceTime(ttl + 20*time.Second)
			b.fakeAcquire(1, "/p", history.Exclusive, okReturn(50, 49))
		},
		"a grant released after its caller has left": func(_ *historyBuilder, a, b *testClient) {
			g := a.acquire(1, "/p", history.Exclusive)
			late := b.queueAcquire(2, "/p", history.Exclusive)
			next := a.queueAcquire(3, "/p", history.Exclusive)
			late.recordReturn(late.op, history.Return{Outcome: history.OutcomeUnknown})
			a.release(g)
			release := b.withHeader(history.Command{Kind: history.CommandRelease, Owner: 2, Path: "/p", Token: g.Token + 1})
			call := b.sendRequest(release)
			r := b.commit(release)[0]
			next.receiveGrant()
			b.recordResponse(call, r)
		},
		"a lock-delay for a grant that ended unobserved": func(r *historyBuilder, a, b *testClient) {
			c := acquireCommand(1, "/p", history.Exclusive, -1)
			c.Hold, c.LockDelay = 100*time.Millisecond, 20*time.Second
			c = a.withHeader(c)
			op := a.recordCall(acquireCallFor(c))
			a.sendRequest(c)
			a.commit(c)
			r.advanceTime(time.Second)
			withdrawal := a.withHeader(history.Command{Kind: history.CommandCancel, TargetSequence: c.Sequence})
			withdrawal.AckedThrough = c.AckedThrough
			call := a.sendRequest(withdrawal)
			response := a.commit(withdrawal)[0]
			require.Equal(r.t, history.CancelWasLost, response.Outcome)
			a.recordResponse(call, response)
			a.recordReturn(op, rejectedReturn("ErrTimeout"))
			b.fakeAcquire(1, "/p", history.Exclusive, rejectedReturn("ErrHeld"))
		},
		"a cancellation that comes when its client has heard of the grant": func(r *historyBuilder, a, b *testClient) {
			g := b.acquire(1, "/p", history.Exclusive)
			late := a.queueAcquire(2, "/p", history.Exclusive)
			b.release(g)
			withdrawal := a.withHeader(history.Command{Kind: history.CommandCancel, TargetSequence: late.command.Sequence})
			withdrawal.AckedThrough = late.command.AckedThrough
			withdrawal.EventsSeenThrough = history.Position{Index: r.lastIndex, Ordinal: ^uint32(0)}
			call := a.sendRequest(withdrawal)
			response := a.commit(withdrawal)[0]
			require.Equal(r.t, history.CancelWasEnded, response.Outcome)
			a.recordResponse(call, response)
			b.listLocks("/p")
			a.commit(a.withHeader(history.Command{Kind: history.CommandRelease, Owner: 2, Path: "/p", Token: g.Token + 1}))
			a.recordReturn(late.op, rejectedReturn("ErrTimeout"))
			b.acquire(1, "/p", history.Exclusive)
		},
		"an acquisition that its caller was not told of": func(_ *historyBuilder, a, _ *testClient) {
			a.fakeAcquire(1, "/p", history.Exclusive, okReturn(50, 49))
			a.fakeAcquire(1, "/p", history.Exclusive, history.Return{Outcome: history.OutcomeUnknown})
			a.fakeRelease(1, "/p", 50, emptyOKReturn)
			a.fakeAcquire(1, "/p", history.Exclusive, okReturn(50, 49))
		},
		"a grant that was converted": func(_ *historyBuilder, a, b *testClient) {
			a.fakeAcquire(1, "/p", history.Exclusive, okReturn(50, 49))
			a.recordCall(history.Call{Operation: history.OpConvert, Session: a.session, Owner: 1, Path: "/p", Mode: history.Shared, Token: 50})
			b.fakeAcquire(1, "/p", history.Shared, okReturn(52, 50))
			a.fakeRelease(1, "/p", 50, emptyOKReturn)
		},
		"a session that its client ends": func(_ *historyBuilder, a, b *testClient) {
			a.acquire(1, "/p", history.Exclusive)
			a.recordCall(history.Call{Operation: history.OpEndSession, Session: a.session})
			b.fakeAcquire(1, "/p", history.Exclusive, okReturn(50, 49))
		},
		"operations at the same time": func(_ *historyBuilder, a, b *testClient) {
			g := a.acquire(1, "/p", history.Exclusive)
			releasing := a.recordCall(history.Call{Operation: history.OpRelease, Session: a.session, Owner: 1, Path: "/p", Token: g.Token})
			b.fakeAcquire(1, "/p", history.Exclusive, rejectedReturn("ErrHeld"))
			b.fakeAcquire(1, "/p", history.Exclusive, okReturn(50, 49))
			a.recordReturn(releasing, history.Return{Outcome: history.OutcomeOK})
		},
		"an owner that a history does not know": func(_ *historyBuilder, a, _ *testClient) {
			a.fakeAcquire(1<<62+7, "/p", history.Exclusive, okReturn(50, 49))
			op := a.recordCall(history.Call{Operation: history.OpValidate, Session: a.session, Owner: 4, Path: "/p", Token: 50})
			a.recordReturn(op, history.Return{Outcome: history.OutcomeOK})
		},
	}
	for name, f := range cases {
		t.Run(name, func(t *testing.T) {
			r := newHistoryBuilder(t)
			a, b := r.startClient("c1"), r.startClient("c2")
			a.acquire(1, "/q", history.Exclusive)
			f(r, a, b)
			r.requirePasses(oracle.Linearizability{}.Oracle())
		})
	}
}

func TestLinearizabilityUndecidedIsNotPass(t *testing.T) {
	r := newHistoryBuilder(t)
	a, b := r.startClient("c1"), r.startClient("c2")
	recordUndecidableHistory(a, b)
	v := oracle.Linearizability{MaxSteps: 10_000}.Check(&r.log)
	require.False(t, v.OK())
	require.Len(t, v.Findings, 1)
	require.True(t, v.Findings[0].Undecided, "%v", v.Findings[0].Message)
}

// recordUndecidableHistory records a non-linearizable history that exceeds the search limit.
func recordUndecidableHistory(a, b *testClient) {
	g := a.acquire(1, "/p", history.Exclusive)
	var ops []uint64
	for range 40 { // concurrent calls, in any order
		ops = append(ops, a.recordCall(history.Call{Operation: history.OpValidate, Session: a.session, Owner: 1, Path: "/p", Token: g.Token}))
	}
	for _, op := range ops {
		a.recordReturn(op, emptyOKReturn)
	}
	b.fakeAcquire(2, "/p", history.Exclusive, okReturn(50, 49))
	a.release(g)
}
