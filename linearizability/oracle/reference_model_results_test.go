package oracle_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// shortHoldAcquire returns a request for /p with a short hold limit and a lock delay.
func shortHoldAcquire() history.Command {
	c := acquireCommand(1, "/p", history.Exclusive, -1)
	c.Hold, c.LockDelay = 100*time.Millisecond, 20*time.Second
	return c
}

// fakeListLocks records a ListLocks call that returns the given rows, regardless of the server state.
func (tc *testClient) fakeListLocks(rows ...history.Lock) {
	op := tc.recordCall(history.Call{Operation: history.OpListLocks, Path: "/"})
	tc.recordReturn(op, history.Return{Outcome: history.OutcomeOK, View: history.View{Linearizable: true, Locks: rows}})
}

func TestReferenceModelDetectsFabricatedResults(t *testing.T) {
	// Each case starts with c1 holding grant g on /p.
	cases := map[string]struct {
		corrupt func(a, b *testClient, g history.Grant)
		want    string
	}{
		"a try that is rejected from memory": {func(_, b *testClient, _ history.Grant) {
			b.tryHeldLock(1, "/p", history.Exclusive)
			b.fakeAcquire(1, "/p", history.Exclusive, rejectedReturn("ErrHeld"))
		}, "got ErrHeld for its try of /p, but the log has no matching result"},
		"a try that is rejected before the log has it": {func(_, b *testClient, _ history.Grant) {
			c := b.withHeader(acquireCommand(1, "/p", history.Exclusive, 0))
			op := b.recordCall(acquireCallFor(c))
			b.sendRequest(c)
			b.recordReturn(op, rejectedReturn("ErrHeld"))
		}, "the log has no matching result"},
		"a timeout although the wait ended with a grant": {func(a, b *testClient, g history.Grant) {
			w := b.queueWithCommand(shortHoldAcquire())
			a.release(g)
			b.advanceTime(time.Second)
			b.tick()
			b.recordReturn(w.op, rejectedReturn("ErrTimeout"))
		}, "got ErrTimeout for its acquire of /p, which was granted and not released"},
		"a timeout although the lock was granted at once": {func(a, b *testClient, g history.Grant) {
			a.release(g)
			c := b.withHeader(shortHoldAcquire())
			op := b.recordCall(acquireCallFor(c))
			b.sendRequest(c)
			b.commit(c)
			b.advanceTime(time.Second)
			b.tick()
			b.recordReturn(op, rejectedReturn("ErrTimeout"))
		}, "granted and not released"},
		"a timeout although the grant was converted": {func(a, _ *testClient, g history.Grant) {
			a.release(a.acquire(1, "/p", history.Exclusive))
			c := a.withHeader(history.Command{Kind: history.CommandConvert, Owner: 1, Path: "/p", Mode: history.Shared, Token: g.Token})
			op := a.recordCall(history.Call{Operation: history.OpConvert, Session: a.session, Owner: 1, Path: "/p", Mode: c.Mode, Token: g.Token})
			a.sendRequest(c)
			a.commit(c)
			a.recordReturn(op, rejectedReturn("ErrTimeout"))
		}, "got ErrTimeout for its convert of /p"},
		"a grant that is denied": {func(a, _ *testClient, g history.Grant) {
			a.fakeValidate(1, "/p", g.Token, rejectedReturn("ErrNotHeld"))
		}, "got ErrNotHeld for its validate of /p"},
		"a release that fails though it held": {func(a, _ *testClient, g history.Grant) {
			a.fakeRelease(1, "/p", g.Token, rejectedReturn("ErrNotHeld"))
		}, "got ErrNotHeld for its release of /p"},
		"a listing with a holder that has left": {func(a, b *testClient, g history.Grant) {
			a.release(g)
			b.fakeListLocks(history.Lock{Path: "/p", Holders: []history.Grant{g}})
		}, "saw token 1 of /p"},
		"a listing that leaves a holder out": {func(_, b *testClient, _ history.Grant) { b.fakeListLocks() }, "did not see token 1 of /p"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := newHistoryBuilder(t)
			a, b := r.startClient("c1"), r.startClient("c2")
			g := a.acquire(1, "/p", history.Exclusive)
			r.requirePasses(oracle.ReferenceModel)
			c.corrupt(a, b, g)
			r.requireViolation(oracle.ReferenceModel, c.want)
		})
	}
}

func TestReferenceModelAllowsTimeoutAfterRelease(t *testing.T) {
	r := newHistoryBuilder(t)
	a, b := r.startClient("c1"), r.startClient("c2")
	g := a.acquire(1, "/p", history.Exclusive)
	w := b.queueWithCommand(shortHoldAcquire())
	a.release(g)
	release := b.withHeader(history.Command{Kind: history.CommandRelease, Owner: 1, Path: "/p", Token: g.Token + 1})
	b.recordResponse(b.sendRequest(release), b.commit(release)[0])
	b.recordReturn(w.op, rejectedReturn("ErrTimeout"))
	r.requirePasses(oracle.ReferenceModel)
}

// An owner's first call does not send its request until the second call has returned and a third has started.
func TestReferenceModelTracksAllPendingOwnerCalls(t *testing.T) {
	r := newHistoryBuilder(t)
	a, b := r.startClient("c1"), r.startClient("c2")
	a.acquire(1, "/p", history.Exclusive)
	first, third := b.withHeader(shortHoldAcquire()), b.withHeader(shortHoldAcquire())
	b.recordCall(acquireCallFor(first))
	b.fakeAcquire(1, "/p", history.Exclusive, rejectedReturn("ErrUnavailable"))
	op := b.recordCall(acquireCallFor(third))
	for _, c := range []history.Command{first, third} {
		b.recordResponse(b.sendRequest(c), b.commit(c)[0])
	}
	b.recordReturn(op, rejectedReturn("ErrAlreadyWaiting"))
	r.requirePasses(oracle.ReferenceModel)
}

func TestReferenceModelAllowsNotHeldAfterReentrantRelease(t *testing.T) {
	r := newHistoryBuilder(t)
	a := r.startClient("c1")
	g := a.acquire(1, "/p", history.Exclusive)
	a.release(a.acquire(1, "/p", history.Exclusive))
	a.fakeValidate(1, "/p", g.Token, rejectedReturn("ErrNotHeld"))
	r.requirePasses(oracle.ReferenceModel)
}

func TestReferenceModelDetectsTimeoutHidingLostGrant(t *testing.T) {
	r := newHistoryBuilder(t)
	a := r.startClient("c1")
	c := a.withHeader(shortHoldAcquire())
	op := a.recordCall(acquireCallFor(c))
	a.sendRequest(c)
	a.commit(c)
	a.advanceTime(time.Second)
	withdrawal := a.withHeader(history.Command{Kind: history.CommandCancel, TargetSequence: c.Sequence})
	withdrawal.AckedThrough = c.AckedThrough
	a.recordResponse(a.sendRequest(withdrawal), a.commit(withdrawal)[0])
	a.recordReturn(op, rejectedReturn("ErrTimeout"))
	r.requireViolation(oracle.ReferenceModel, "granted and not released")
}

func TestReferenceModelAllowsReleaseByClosingSession(t *testing.T) {
	for name, c := range map[string]struct {
		closeOwn, closeOther history.Operation
		isAllowed            bool
	}{
		"the session is ending":    {closeOwn: history.OpEndSession, isAllowed: true},
		"the client is closing":    {closeOwn: history.OpCloseClient, isAllowed: true},
		"another client is closed": {closeOther: history.OpCloseClient},
	} {
		t.Run(name, func(t *testing.T) {
			r := newHistoryBuilder(t)
			a, b := r.startClient("c1"), r.startClient("c2")
			g := a.acquire(1, "/p", history.Exclusive)
			if c.isAllowed {
				a.recordCall(history.Call{Operation: c.closeOwn, Session: a.session})
			} else {
				b.recordCall(history.Call{Operation: c.closeOther, Session: b.session})
			}
			release := a.withHeader(history.Command{Kind: history.CommandRelease, Owner: 1, Path: "/p", Token: g.Token})
			a.sendRequest(release)
			a.commit(release)
			findings := oracle.ReferenceModel.Check(&r.log).Findings
			assert.Equal(t, c.isAllowed, len(findings) == 0, "%v", findings)
		})
	}
}
