package oracle_test

import (
	"testing"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// briefly returns a request for /p with a short hold limit and a lock delay.
func briefly() history.Command {
	c := acquireOf(1, "/p", history.Exclusive, -1)
	c.Hold, c.LockDelay = 100*time.Millisecond, 20*time.Second
	return c
}

// fakeList records a ListLocks call that returns the given rows, regardless of the server state.
func (p *testClient) fakeList(rows ...history.Lock) {
	op := p.call(history.Call{Operation: history.OpListLocks, Path: "/"})
	p.returned(op, history.Return{Outcome: history.OutcomeOK, View: history.View{Linearizable: true, Locks: rows}})
}

func TestWitnessCatchesFabricatedResults(t *testing.T) {
	// Each case starts with c1 holding grant g on /p.
	cases := map[string]struct {
		spoil func(a, b *testClient, g history.Grant)
		says  string
	}{
		"a try that is rejected from memory": {func(_, b *testClient, _ history.Grant) {
			b.try(1, "/p", history.Exclusive)
			b.fakeAcquire(1, "/p", history.Exclusive, rejected("ErrHeld"))
		}, "got ErrHeld for its try of /p, but the log has no matching result"},
		"a try that is rejected before the log has it": {func(_, b *testClient, _ history.Grant) {
			c := b.request(acquireOf(1, "/p", history.Exclusive, 0))
			op := b.call(callOf(c))
			b.ask(c)
			b.returned(op, rejected("ErrHeld"))
		}, "the log has no matching result"},
		"a timeout although the wait ended with a grant": {func(a, b *testClient, g history.Grant) {
			w := b.queueAs(briefly())
			a.release(g)
			b.pass(time.Second)
			b.tick()
			b.returned(w.op, rejected("ErrTimeout"))
		}, "got ErrTimeout for its acquire of /p, which was granted and not released"},
		"a timeout although the lock was granted at once": {func(a, b *testClient, g history.Grant) {
			a.release(g)
			c := b.request(briefly())
			op := b.call(callOf(c))
			b.ask(c)
			b.commit(c)
			b.pass(time.Second)
			b.tick()
			b.returned(op, rejected("ErrTimeout"))
		}, "granted and not released"},
		"a timeout although the grant was converted": {func(a, _ *testClient, g history.Grant) {
			a.release(a.acquire(1, "/p", history.Exclusive))
			c := a.request(history.Command{Kind: history.CommandConvert, Owner: 1, Path: "/p", Mode: history.Shared, Token: g.Token})
			op := a.call(history.Call{Operation: history.OpConvert, Session: a.session, Owner: 1, Path: "/p", Mode: c.Mode, Token: g.Token})
			a.ask(c)
			a.commit(c)
			a.returned(op, rejected("ErrTimeout"))
		}, "got ErrTimeout for its convert of /p"},
		"a grant that is denied": {func(a, _ *testClient, g history.Grant) {
			a.fakeValidate(1, "/p", g.Token, rejected("ErrNotHeld"))
		}, "got ErrNotHeld for its validate of /p"},
		"a release that fails though it held": {func(a, _ *testClient, g history.Grant) {
			a.fakeRelease(1, "/p", g.Token, rejected("ErrNotHeld"))
		}, "got ErrNotHeld for its release of /p"},
		"a listing with a holder that has left": {func(a, b *testClient, g history.Grant) {
			a.release(g)
			b.fakeList(history.Lock{Path: "/p", Holders: []history.Grant{g}})
		}, "saw token 1 of /p"},
		"a listing that leaves a holder out": {func(_, b *testClient, _ history.Grant) { b.fakeList() }, "did not see token 1 of /p"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := newRun(t)
			a, b := r.join("c1"), r.join("c2")
			g := a.acquire(1, "/p", history.Exclusive)
			r.keeps(oracle.Witness)
			c.spoil(a, b, g)
			r.breaks(oracle.Witness, c.says)
		})
	}
}

func TestWitnessAllowsTimeoutAfterRelease(t *testing.T) {
	r := newRun(t)
	a, b := r.join("c1"), r.join("c2")
	g := a.acquire(1, "/p", history.Exclusive)
	w := b.queueAs(briefly())
	a.release(g)
	back := b.request(history.Command{Kind: history.CommandRelease, Owner: 1, Path: "/p", Token: g.Token + 1})
	b.told(b.ask(back), b.commit(back)[0])
	b.returned(w.op, rejected("ErrTimeout"))
	r.keeps(oracle.Witness)
}

// An owner's first call does not send its request until the second call has returned and a third has started.
func TestWitnessTracksAllPendingOwnerCalls(t *testing.T) {
	r := newRun(t)
	a, b := r.join("c1"), r.join("c2")
	a.acquire(1, "/p", history.Exclusive)
	first, third := b.request(briefly()), b.request(briefly())
	b.call(callOf(first))
	b.fakeAcquire(1, "/p", history.Exclusive, rejected("ErrUnavailable"))
	op := b.call(callOf(third))
	for _, c := range []history.Command{first, third} {
		b.told(b.ask(c), b.commit(c)[0])
	}
	b.returned(op, rejected("ErrAlreadyWaiting"))
	r.keeps(oracle.Witness)
}

func TestWitnessAllowsTheDenialOfAReleasedAcquisition(t *testing.T) {
	r := newRun(t)
	a := r.join("c1")
	g := a.acquire(1, "/p", history.Exclusive)
	a.release(a.acquire(1, "/p", history.Exclusive))
	a.fakeValidate(1, "/p", g.Token, rejected("ErrNotHeld"))
	r.keeps(oracle.Witness)
}

func TestWitnessCatchesATimeoutAfterACancellationReportsALostGrant(t *testing.T) {
	r := newRun(t)
	a := r.join("c1")
	c := a.request(briefly())
	op := a.call(callOf(c))
	a.ask(c)
	a.commit(c)
	a.pass(time.Second)
	withdrawal := a.request(history.Command{Kind: history.CommandCancel, TargetSequence: c.Sequence})
	withdrawal.AckedThrough = c.AckedThrough
	a.told(a.ask(withdrawal), a.commit(withdrawal)[0])
	a.returned(op, rejected("ErrTimeout"))
	r.breaks(oracle.Witness, "granted and not released")
}
