package oracle_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func exclusiveLock(path string) history.LockRequest {
	return history.LockRequest{Path: path, Mode: history.Exclusive}
}

func withLocks(c history.Command, additional ...history.LockRequest) history.Command {
	c.AdditionalLocks = history.ListOf(additional...)
	return c
}

func multiGrantReturn(session uint64, grants []history.Grant) history.Return {
	e := history.Return{Outcome: history.OutcomeOK, Session: session, Token: grants[0].Token, Floor: grants[0].Floor}
	var additional []history.TokenAndFloor
	for _, g := range grants[1:] {
		additional = append(additional, history.TokenAndFloor{Token: g.Token, Floor: g.Floor})
	}
	e.AdditionalGrants = history.ListOf(additional...)
	return e
}

func (tc *testClient) acquireAll(c history.Command) []history.Grant {
	tc.t.Helper()
	c = tc.withHeader(c)
	op := tc.recordCall(acquireCallFor(c))
	call := tc.sendRequest(c)
	r := tc.commit(c)[0]
	require.Equal(tc.t, history.ResultGranted, r.Kind)
	tc.recordResponse(call, r)
	tc.recordReturn(op, multiGrantReturn(tc.session, r.Grants()))
	for _, g := range r.Grants() {
		tc.recordValidity(g, true)
	}
	return r.Grants()
}

// buildMultiLockHistory returns a run with multi-lock requests, both within and across namespaces.
func buildMultiLockHistory(t *testing.T) (r *historyBuilder, a, b *testClient) {
	t.Helper()
	r = newHistoryBuilder(t)
	a, b = r.startClient("c1"), r.startClient("c2")
	all := a.acquireAll(withLocks(acquireCommand(1, "/t/a", history.Exclusive, -1), exclusiveLock("/t/a/b"), exclusiveLock("/u")))
	for _, g := range all {
		a.writeToResource(g, true)
	}
	b.tryHeldLocks(withLocks(acquireCommand(1, "/t/a/c", history.Shared, 0), exclusiveLock("/t/d")))
	b.tryHeldLocks(withLocks(acquireCommand(1, "/u", history.Shared, 0), exclusiveLock("/v")))
	w := b.queueWithCommand(withLocks(acquireCommand(2, "/t/a/b", history.Exclusive, -1), exclusiveLock("/t/x"), exclusiveLock("/v")))
	a.release(all[0])
	a.release(all[2])
	a.release(all[1])
	for _, g := range w.receiveAllGrants() {
		b.writeToResource(g, true)
		b.release(g)
	}
	a.acquire(1, "/t/x", history.Exclusive)
	return r, a, b
}

// tryHeldLocks requests several locks that are not available.
func (tc *testClient) tryHeldLocks(c history.Command) {
	tc.t.Helper()
	c = tc.withHeader(c)
	op := tc.recordCall(acquireCallFor(c))
	call := tc.sendRequest(c)
	r := tc.commit(c)[0]
	require.Equal(tc.t, history.ReasonHeld, r.Reason)
	tc.recordResponse(call, r)
	tc.recordReturn(op, rejectedReturn("ErrHeld"))
}

func (a queuedAcquire) receiveAllGrants() (all []history.Grant) {
	a.t.Helper()
	_, grants, _, _, _ := a.model.Session(a.session)
	for _, g := range grants {
		if g.Owner == a.command.Owner {
			all = append(all, g)
		}
	}
	require.Len(a.t, all, 1+len(a.command.AdditionalLocks.Items()))
	a.recordReturn(a.op, multiGrantReturn(a.session, all))
	for _, g := range all {
		a.recordValidity(g, true)
	}
	return all
}

func TestOraclesAcceptMultiLockRequests(t *testing.T) {
	r, _, _ := buildMultiLockHistory(t)
	for _, o := range []oracle.Oracle{
		oracle.Linearizability{}.Oracle(), oracle.ReferenceModel, oracle.Exclusion, oracle.Fencing, oracle.Deadlines,
	} {
		r.requirePasses(o)
	}
}

// A deadlock victim that is waiting for two locks in the same namespace leaves both queues atomically.
func TestLinearizabilityAllowsMultiLockDeadlockVictim(t *testing.T) {
	r, a, b := buildMultiLockHistory(t)
	g := a.acquire(5, "/t/c", history.Exclusive)
	w := b.queueWithCommand(withLocks(acquireCommand(5, "/t/c", history.Exclusive, -1), exclusiveLock("/t/d")))
	b.recordReturn(w.op, rejectedReturn("ErrDeadlock"))
	a.release(g)
	r.requirePasses(oracle.Linearizability{}.Oracle())
}

func TestReferenceModelDetectsMultiLockViolations(t *testing.T) {
	cases := map[string]struct {
		corrupt func(r *historyBuilder, a, b *testClient)
		want    string
	}{
		"one held by another client": {func(_ *historyBuilder, a, b *testClient) {
			a.acquire(5, "/w/b", history.Exclusive)
			b.fakeGrants(withLocks(acquireCommand(5, "/w/a", history.Exclusive, -1), exclusiveLock("/w/b")), 50, 51)
		}, "which the log has not granted"},
		"one after the other": {func(_ *historyBuilder, a, b *testClient) {
			// Each lock is free at some point during the request, but they are never free at the same time.
			first := a.acquire(5, "/w/a", history.Exclusive)
			c := b.withHeader(withLocks(acquireCommand(5, "/w/a", history.Exclusive, -1), exclusiveLock("/w/b")))
			op := b.recordCall(acquireCallFor(c))
			b.sendRequest(c)
			a.acquire(6, "/w/b", history.Exclusive)
			a.release(first)
			b.recordReturn(op, multiGrantReturn(b.session, []history.Grant{{Token: 50, Floor: 49}, {Token: 51, Floor: 49}}))
		}, "which the log has not granted"},
		"rejected though all are free": {func(_ *historyBuilder, _, b *testClient) {
			op := b.recordCall(acquireCallFor(b.withHeader(withLocks(acquireCommand(5, "/w/a", history.Exclusive, 0), exclusiveLock("/w/b")))))
			b.recordReturn(op, rejectedReturn("ErrHeld"))
		}, "the log has no matching result"},
		"overtaken by another client": {func(_ *historyBuilder, a, b *testClient) {
			a.acquire(5, "/w/a", history.Exclusive)
			b.queueWithCommand(withLocks(acquireCommand(5, "/w/a", history.Exclusive, -1), exclusiveLock("/w/b")))
			a.fakeGrants(withLocks(acquireCommand(6, "/w/b", history.Exclusive, -1), exclusiveLock("/w/c")), 50, 51)
		}, "which the log has not granted"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r, a, b := buildMultiLockHistory(t)
			c.corrupt(r, a, b)
			r.requireViolation(oracle.ReferenceModel, c.want)
		})
	}
}

// fakeGrants records a client receiving two grants that the server never issued.
func (tc *testClient) fakeGrants(c history.Command, first, second uint64) {
	c = tc.withHeader(c)
	op := tc.recordCall(acquireCallFor(c))
	tc.recordResponse(tc.sendRequest(c),
		history.Result{
			Kind: history.ResultGranted, Grant: history.Grant{Path: c.Path, Token: first},
			AdditionalGrants: history.ListOf(history.Grant{
				Path: c.AdditionalLocks.Items()[0].Path, Token: second,
			}),
		})
	tc.recordReturn(op, multiGrantReturn(tc.session, []history.Grant{{Token: first, Floor: first - 1}, {Token: second, Floor: first - 1}}))
}

func TestReferenceModelRequiresAtomicMultiLock(t *testing.T) {
	r, a, _ := buildMultiLockHistory(t)
	first, second := a.acquire(5, "/w/a", history.Exclusive), a.acquire(5, "/w/b", history.Exclusive)
	op := a.recordCall(acquireCallFor(withLocks(acquireCommand(5, "/w/a", history.Exclusive, -1), exclusiveLock("/w/b"))))
	a.recordReturn(op, multiGrantReturn(a.session, []history.Grant{first, second}))
	r.requireViolation(oracle.ReferenceModel, "granted them separately")
}

func TestFencingChecksMultiLockFloors(t *testing.T) {
	r, a, _ := buildMultiLockHistory(t)
	a.release(a.acquire(5, "/w/b", history.Exclusive))
	a.acquireAll(withLocks(acquireCommand(5, "/w/a", history.Exclusive, -1), exclusiveLock("/w/b")))
	mutateEvent(r, 0, func(e *history.Entry) bool {
		last := len(e.Changes) - 1
		if last < 1 || e.Changes[last].Path != "/w/b" {
			return false
		}
		e.Changes = append([]history.Change(nil), e.Changes...)
		e.Changes[last].Floor = 1
		return true
	})
	r.requireViolation(oracle.Fencing, "/w/b")
}
