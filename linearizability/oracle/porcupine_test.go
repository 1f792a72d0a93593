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
func (p *testClient) fakeAcquire(owner uint64, path string, m history.Mode, e history.Return) {
	op := p.call(history.Call{Operation: history.OpTry, Session: p.session, Owner: owner, Path: path, Mode: m})
	p.returned(op, e)
}

func ok(token, floor uint64) history.Return {
	return history.Return{Outcome: history.OutcomeOK, Token: token, Floor: floor}
}

func rejected(sentinel string) history.Return {
	return history.Return{Outcome: history.OutcomeRejected, Error: sentinel}
}

func (p *testClient) fakeRelease(owner uint64, path string, token uint64, e history.Return) {
	op := p.call(history.Call{Operation: history.OpRelease, Session: p.session, Owner: owner, Path: path, Token: token})
	p.returned(op, e)
}

func (p *testClient) fakeValidate(owner uint64, path string, token uint64, e history.Return) {
	op := p.call(history.Call{Operation: history.OpValidate, Session: p.session, Owner: owner, Path: path, Token: token})
	p.returned(op, e)
}

var done = history.Return{Outcome: history.OutcomeOK}

func TestPorcupineNeedsOnlyCallsAndReturns(t *testing.T) {
	for _, r := range []*run{ordinary(t), valued(t)} {
		whole := oracle.Porcupine{}.Check(&r.log)
		require.True(t, whole.OK())
		r.log.Lines = slices.DeleteFunc(r.log.Lines, func(l history.Line) bool {
			return l.Kind() != history.KindCall && l.Kind() != history.KindReturn
		})
		require.Equal(t, whole, oracle.Porcupine{}.Check(&r.log))
	}
}

func TestPorcupineCatches(t *testing.T) {
	// Each case starts with c1 holding /p with token 1.
	cases := map[string]struct {
		spoil func(a, b *testClient)
		says  string
	}{
		"a lock that two hold": {func(a, b *testClient) {
			b.fakeAcquire(1, "/p", history.Exclusive, ok(50, 49))
			a.fakeRelease(1, "/p", 1, done)
		}, "c2/w1 acquires token 50: no linearization point between events 27 and 28; " +
			"the longest partial linearization ends with: held with token 1, count 1"},
		"a lock that two owners of a session hold": {func(a, _ *testClient) {
			a.fakeAcquire(2, "/p", history.Exclusive, ok(50, 49))
			a.fakeValidate(1, "/p", 1, done)
		}, "c1/w1 acquires token 50"},
		"a first release that frees what is held twice": {func(a, b *testClient) {
			a.fakeAcquire(1, "/p", history.Exclusive, ok(1, 0))
			a.fakeRelease(1, "/p", 1, done)
			b.fakeAcquire(1, "/p", history.Exclusive, ok(50, 49))
			a.fakeRelease(1, "/p", 1, done)
		}, "c2/w1 acquires token 50"},
		"a retried acquire that counts twice": {func(a, _ *testClient) {
			a.fakeRelease(1, "/p", 1, done)
			a.fakeRelease(1, "/p", 1, done)
		}, "c1/w1 releases token 1"},
		"a token that is used again": {func(a, b *testClient) {
			a.fakeRelease(1, "/p", 1, done)
			b.fakeAcquire(1, "/p", history.Exclusive, ok(1, 0))
		}, "c2/w1 acquires token 1"},
		"a token that falls": {func(_, b *testClient) {
			b.fakeAcquire(1, "/p", history.Exclusive, ok(50, 49))
			b.fakeAcquire(2, "/p", history.Exclusive, ok(40, 39))
		}, "c2/w1 acquires token 50"},
		"a validation of what was released": {func(a, _ *testClient) {
			a.fakeRelease(1, "/p", 1, done)
			a.fakeValidate(1, "/p", 1, done)
		}, "c1/w1 validates token 1"},
		"one of several locks that another holds": {func(a, b *testClient) {
			b.fakeGrants(together(acquireOf(5, "/o", history.Exclusive, -1), exclusively("/p")), 50, 51)
			a.fakeRelease(1, "/p", 1, done)
		}, "/p: c2/w1 acquires token 51"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := newRun(t)
			a, b := r.join("c1"), r.join("c2")
			a.acquire(1, "/p", history.Exclusive)
			r.keeps(oracle.Porcupine{}.Oracle())
			c.spoil(a, b)
			r.breaks(oracle.Porcupine{}.Oracle(), c.says)
		})
	}
}

// Long histories are split into several searches, which must still cover every pair of consecutive grants.
func TestPorcupineComparesAllGrantsOfALongHistory(t *testing.T) {
	for _, late := range []uint64{499, 500, 501} {
		r := newRun(t)
		a := r.join("c1")
		for token := uint64(1); token <= 600; token++ {
			a.fakeAcquire(token, "/p", history.Exclusive, ok(token, 0))
			if token == late+1 {
				a.fakeValidate(late, "/p", late, done)
			}
		}
		r.breaks(oracle.Porcupine{}.Oracle(), fmt.Sprint("acquires token ", late+1))
	}
}

// With many waiters and no recorded releases, the search is feasible only because tokens fix the grant order.
func TestPorcupineOrdersManyWaitersInFewSteps(t *testing.T) {
	const waiters = 100
	r := newRun(t)
	a := r.join("c1")
	var ops []uint64
	for owner := range uint64(waiters) {
		ops = append(ops, a.call(callOf(a.request(acquireOf(owner, "/p", history.Exclusive, -1)))))
	}
	for i, op := range ops {
		a.returned(op, ok(uint64(waiters-i), 0))
	}
	r.keeps(oracle.Porcupine{Steps: 2 * waiters}.Oracle())
}

// unknown records a wait for /p with an unknown outcome. Other clients may then find the lock held.
func unknown(_ *run, a, b *testClient) {
	c := a.request(acquireOf(1, "/p", history.Exclusive, -1))
	op := a.call(callOf(c))
	call := a.ask(c)
	a.told(call, history.Result{Kind: history.ResultQueued, Waiter: 9})
	a.returned(op, history.Return{Outcome: history.OutcomeUnknown, Error: "ErrUnavailable"})
	b.fakeAcquire(1, "/p", history.Exclusive, rejected("ErrHeld"))
	b.fakeAcquire(3, "/p", history.Shared, rejected("ErrHeld"))
}

func TestPorcupineAllowsUnknownOutcomes(t *testing.T) {
	cases := map[string]func(r *run, a, b *testClient){
		"an acquire of unknown outcome": unknown,
		"an acquire that never returned": func(_ *run, a, b *testClient) {
			c := a.request(acquireOf(1, "/p", history.Exclusive, -1))
			a.call(callOf(c))
			a.ask(c)
			b.fakeAcquire(1, "/p", history.Exclusive, rejected("ErrHeld"))
		},
		"a release of unknown outcome": func(_ *run, a, b *testClient) {
			g := a.acquire(1, "/p", history.Exclusive)
			a.fakeRelease(1, "/p", g.Token, history.Return{Outcome: history.OutcomeUnknown})
			b.fakeAcquire(1, "/p", history.Exclusive, rejected("ErrHeld"))
			b.fakeAcquire(2, "/p", history.Exclusive, ok(50, 49))
		},
		"an expiry at its time": func(r *run, a, b *testClient) {
			a.acquire(1, "/p", history.Exclusive)
			a.beat()
			r.pass(ttl)
			b.fakeAcquire(1, "/p", history.Exclusive, rejected("ErrHeld"))
			b.fakeAcquire(1, "/p", history.Exclusive, ok(50, 49))
		},
		"a lock-delay that has passed": func(r *run, a, b *testClient) {
			c := acquireOf(1, "/p", history.Exclusive, -1)
			c.LockDelay = 20 * time.Second
			a.acquireAs(c)
			r.pass(ttl + 20*time.Second)
			b.fakeAcquire(1, "/p", history.Exclusive, ok(50, 49))
		},
		"a grant released after its caller has left": func(_ *run, a, b *testClient) {
			g := a.acquire(1, "/p", history.Exclusive)
			late := b.queue(2, "/p", history.Exclusive)
			next := a.queue(3, "/p", history.Exclusive)
			late.returned(late.op, history.Return{Outcome: history.OutcomeUnknown})
			a.release(g)
			back := b.request(history.Command{Kind: history.CommandRelease, Owner: 2, Path: "/p", Token: g.Token + 1})
			call := b.ask(back)
			r := b.commit(back)[0]
			next.got()
			b.told(call, r)
		},
		"a lock-delay for a grant that ended unobserved": func(r *run, a, b *testClient) {
			c := acquireOf(1, "/p", history.Exclusive, -1)
			c.Hold, c.LockDelay = 100*time.Millisecond, 20*time.Second
			c = a.request(c)
			op := a.call(callOf(c))
			a.ask(c)
			a.commit(c)
			r.pass(time.Second)
			withdrawal := a.request(history.Command{Kind: history.CommandCancel, TargetSequence: c.Sequence})
			withdrawal.AckedThrough = c.AckedThrough
			call := a.ask(withdrawal)
			response := a.commit(withdrawal)[0]
			require.Equal(r.t, history.CancelWasLost, response.Outcome)
			a.told(call, response)
			a.returned(op, rejected("ErrTimeout"))
			b.fakeAcquire(1, "/p", history.Exclusive, rejected("ErrHeld"))
		},
		"a cancellation that comes when its client has heard of the grant": func(r *run, a, b *testClient) {
			g := b.acquire(1, "/p", history.Exclusive)
			late := a.queue(2, "/p", history.Exclusive)
			b.release(g)
			withdrawal := a.request(history.Command{Kind: history.CommandCancel, TargetSequence: late.command.Sequence})
			withdrawal.AckedThrough, withdrawal.EventsSeenThrough = late.command.AckedThrough, history.Position{Index: r.index, Ordinal: ^uint32(0)}
			call := a.ask(withdrawal)
			response := a.commit(withdrawal)[0]
			require.Equal(r.t, history.CancelWasEnded, response.Outcome)
			a.told(call, response)
			b.list("/p")
			a.commit(a.request(history.Command{Kind: history.CommandRelease, Owner: 2, Path: "/p", Token: g.Token + 1}))
			a.returned(late.op, rejected("ErrTimeout"))
			b.acquire(1, "/p", history.Exclusive)
		},
		"an acquisition that its caller was not told of": func(_ *run, a, _ *testClient) {
			a.fakeAcquire(1, "/p", history.Exclusive, ok(50, 49))
			a.fakeAcquire(1, "/p", history.Exclusive, history.Return{Outcome: history.OutcomeUnknown})
			a.fakeRelease(1, "/p", 50, done)
			a.fakeAcquire(1, "/p", history.Exclusive, ok(50, 49))
		},
		"a grant that was converted": func(_ *run, a, b *testClient) {
			a.fakeAcquire(1, "/p", history.Exclusive, ok(50, 49))
			a.call(history.Call{Operation: history.OpConvert, Session: a.session, Owner: 1, Path: "/p", Mode: history.Shared, Token: 50})
			b.fakeAcquire(1, "/p", history.Shared, ok(52, 50))
			a.fakeRelease(1, "/p", 50, done)
		},
		"a session that its client ends": func(_ *run, a, b *testClient) {
			a.acquire(1, "/p", history.Exclusive)
			a.call(history.Call{Operation: history.OpEndSession, Session: a.session})
			b.fakeAcquire(1, "/p", history.Exclusive, ok(50, 49))
		},
		"operations at the same time": func(_ *run, a, b *testClient) {
			g := a.acquire(1, "/p", history.Exclusive)
			releasing := a.call(history.Call{Operation: history.OpRelease, Session: a.session, Owner: 1, Path: "/p", Token: g.Token})
			b.fakeAcquire(1, "/p", history.Exclusive, rejected("ErrHeld"))
			b.fakeAcquire(1, "/p", history.Exclusive, ok(50, 49))
			a.returned(releasing, history.Return{Outcome: history.OutcomeOK})
		},
		"an owner that a history does not know": func(_ *run, a, _ *testClient) {
			a.fakeAcquire(1<<62+7, "/p", history.Exclusive, ok(50, 49))
			op := a.call(history.Call{Operation: history.OpValidate, Session: a.session, Owner: 4, Path: "/p", Token: 50})
			a.returned(op, history.Return{Outcome: history.OutcomeOK})
		},
	}
	for name, f := range cases {
		t.Run(name, func(t *testing.T) {
			r := newRun(t)
			a, b := r.join("c1"), r.join("c2")
			a.acquire(1, "/q", history.Exclusive)
			f(r, a, b)
			r.keeps(oracle.Porcupine{}.Oracle())
		})
	}
}

func TestPorcupineUndecidedIsNotPass(t *testing.T) {
	r := newRun(t)
	a, b := r.join("c1"), r.join("c2")
	undecidable(a, b)
	v := oracle.Porcupine{Steps: 10_000}.Check(&r.log)
	require.False(t, v.OK())
	require.Len(t, v.Findings, 1)
	require.True(t, v.Findings[0].Undecided, "%v", v.Findings[0].Message)
}

// undecidable records a non-linearizable history that exceeds the search limit.
func undecidable(a, b *testClient) {
	g := a.acquire(1, "/p", history.Exclusive)
	var ops []uint64
	for range 40 { // concurrent calls, in any order
		ops = append(ops, a.call(history.Call{Operation: history.OpValidate, Session: a.session, Owner: 1, Path: "/p", Token: g.Token}))
	}
	for _, op := range ops {
		a.returned(op, done)
	}
	b.fakeAcquire(2, "/p", history.Exclusive, ok(50, 49))
	a.release(g)
}
