package oracle_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func (tc *testClient) setRules(c history.Command) (rejected bool) {
	tc.t.Helper()
	c = tc.withHeader(c)
	c.Kind = history.CommandSetRules
	op := tc.recordCall(history.Call{
		Operation: history.OpSetRules, Session: tc.session, Path: c.Path, Hierarchy: c.Hierarchy, Policy: c.Policy,
		DeadlockScheme: c.DeadlockScheme,
	})
	call := tc.sendRequest(c)
	r := tc.commit(c)[0]
	tc.recordResponse(call, r)
	if r.Kind == history.ResultRejected {
		require.Equal(tc.t, history.ReasonNamespaceInUse, r.Reason)
		tc.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrNamespaceInUse"})
		return true
	}
	tc.recordReturn(op, history.Return{Outcome: history.OutcomeOK})
	return false
}

// buildNamespaceHistory returns a run with some held locks. Hierarchical locking is enabled for /t but not for /u.
func buildNamespaceHistory(t *testing.T) (r *historyBuilder, a, b *testClient) {
	t.Helper()
	r = newHistoryBuilder(t)
	a, b = r.startClient("c1"), r.startClient("c2")
	parent := a.acquire(1, "/t/a", history.Exclusive)
	a.acquire(1, "/t/a/b", history.Exclusive) // its own grants do not block it
	b.tryHeldLock(1, "/t/a/b/c", history.Shared)
	b.acquire(1, "/t/ab", history.Exclusive)
	require.False(t, b.setRules(history.Command{Path: "/u", Hierarchy: history.SwitchOff}))
	b.acquire(2, "/u", history.Exclusive)
	b.acquire(1, "/u/a", history.Exclusive)
	require.True(t, b.setRules(history.Command{Path: "/t", Hierarchy: history.SwitchOff}))
	w := b.queueAcquire(1, "/t", history.Shared)
	b.listLocks("/")
	a.release(parent)
	a.release(history.Grant{Path: "/t/a/b", Owner: 1, Mode: history.Exclusive, Token: parent.Token + 1})
	g := w.receiveGrant()
	b.validateGrant(g)
	b.writeToResource(g, true)
	a.tryHeldLock(1, "/t/x", history.Exclusive)
	a.acquire(1, "/t/x", history.Shared)
	return r, a, b
}

func TestOraclesAcceptHierarchicalLocks(t *testing.T) {
	r, _, _ := buildNamespaceHistory(t)
	r.requirePasses(oracle.Linearizability{}.Oracle())
	r.requirePasses(oracle.Exclusion)
	r.requirePasses(oracle.Fencing)
	r.requirePasses(oracle.ReferenceModel)
}

func TestRemovingRulesRestoresHierarchy(t *testing.T) {
	r := newHistoryBuilder(t)
	a := r.startClient("c1")
	require.False(t, a.setRules(history.Command{Path: "/t", Hierarchy: history.SwitchOff}))
	require.False(t, a.setRules(history.Command{Path: "/t", Hierarchy: history.SwitchUnset}))
	a.release(a.acquire(1, "/t/a", history.Exclusive))
	a.acquire(2, "/t", history.Exclusive)
	r.requirePasses(oracle.Fencing)
	mutateEvent(r, 0, func(e *history.Entry) bool {
		if len(e.Changes) == 0 || e.Changes[0].Kind != history.ChangeGranted || e.Changes[0].Path != "/t" {
			return false
		}
		e.Changes[0].Floor = 0
		return true
	})
	r.requireViolation(oracle.Fencing, "floor")
}

func TestReferenceModelDetectsHierarchyViolations(t *testing.T) {
	cases := map[string]struct {
		corrupt func(r *historyBuilder, a, b *testClient)
		want    string
	}{
		"a part beside the whole": {func(_ *historyBuilder, a, _ *testClient) {
			a.fakeAcquire(2, "/t/deep/down", history.Exclusive, okReturn(50, 49))
		}, "which the log has not granted"},
		"the whole beside a part": {func(_ *historyBuilder, a, b *testClient) {
			a.acquire(1, "/v/a/b", history.Exclusive)
			b.fakeAcquire(5, "/v", history.Shared, okReturn(50, 49))
		}, "which the log has not granted"},
		"a neighbour that is rejected": {func(_ *historyBuilder, a, b *testClient) {
			a.acquire(1, "/v/a", history.Exclusive)
			b.fakeAcquire(5, "/v/ab", history.Exclusive, rejectedReturn("ErrHeld"))
		}, "the log has no matching result"},
		"a floor that lets a part write": {func(_ *historyBuilder, a, b *testClient) {
			g := a.acquire(1, "/v/a", history.Exclusive)
			a.release(g)
			b.fakeAcquire(5, "/v", history.Exclusive, okReturn(50, g.Token-1))
		}, "which the log has not granted"},
		"a part that overtakes who waits for the whole": {func(r *historyBuilder, a, b *testClient) {
			a.acquire(1, "/v/a", history.Shared)
			b.queueAcquire(5, "/v", history.Exclusive)
			c := r.startClient("c3")
			q := c.withHeader(acquireCommand(1, "/v/b", history.Shared, 0))
			op := c.recordCall(acquireCallFor(q))
			c.recordResponse(c.sendRequest(q), history.Result{Kind: history.ResultGranted, Grant: history.Grant{Token: 50}})
			c.recordReturn(op, okReturn(50, 0))
		}, "which the log has not granted"},
		"hierarchy that changes over a holder": {func(_ *historyBuilder, a, b *testClient) {
			a.acquire(1, "/v/a", history.Shared)
			op := b.recordCall(history.Call{Operation: history.OpSetRules, Path: "/v", Hierarchy: history.SwitchOff})
			b.recordReturn(op, history.Return{Outcome: history.OutcomeOK})
		}, "the log has no matching result"},
		"an unused namespace": {func(_ *historyBuilder, _, b *testClient) {
			op := b.recordCall(history.Call{Operation: history.OpSetRules, Path: "/v", Hierarchy: history.SwitchOff})
			b.recordReturn(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrNamespaceInUse"})
		}, "the log has no matching result"},
		"a low priority that goes first": {func(_ *historyBuilder, a, b *testClient) {
			a.setRules(history.Command{Path: "/v", Policy: history.Priority})
			g := a.acquire(1, "/v/a", history.Exclusive)
			low, high := acquireCommand(5, "/v/a", history.Exclusive, -1), acquireCommand(6, "/v/a", history.Exclusive, -1)
			high.Priority = 1
			w := b.queueWithCommand(low)
			b.queueWithCommand(high)
			a.release(g)
			b.recordReturn(w.op, okReturn(50, 49))
		}, "which the log has not granted"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r, a, b := buildNamespaceHistory(t)
			require.False(t, a.setRules(history.Command{Path: "/v", Hierarchy: history.SwitchOn}))
			v := a.acquire(9, "/v/x", history.Exclusive)
			a.release(v)
			r.requirePasses(oracle.ReferenceModel)
			c.corrupt(r, a, b)
			r.requireViolation(oracle.ReferenceModel, c.want)
		})
	}
}

func TestLinearizabilityAllowsIndeterminateRuleChanges(t *testing.T) {
	r, a, b := buildNamespaceHistory(t)
	op := a.recordCall(history.Call{Operation: history.OpSetRules, Path: "/v", Hierarchy: history.SwitchOff, Policy: history.Priority})
	a.recordReturn(op, history.Return{Outcome: history.OutcomeUnknown})
	a.fakeAcquire(1, "/v/a", history.Exclusive, okReturn(50, 49))
	b.fakeAcquire(5, "/v", history.Exclusive, rejectedReturn("ErrHeld"))
	b.fakeAcquire(5, "/v", history.Exclusive, okReturn(51, 50))
	r.requirePasses(oracle.Linearizability{}.Oracle())
}

// An older owner wounds a younger one, and then an operator revokes the same grant.
func TestLinearizabilityAllowsWoundWait(t *testing.T) {
	r := newHistoryBuilder(t)
	a, b := r.startClient("c1"), r.startClient("c2")
	require.False(t, a.setRules(history.Command{Path: "/t", DeadlockScheme: history.WoundWait}))
	a.acquire(1, "/t/old", history.Exclusive)
	g := b.acquire(2, "/t/x", history.Exclusive)
	w := a.queueAcquire(1, "/t/x", history.Exclusive)
	b.recordValidity(g, false)
	seen := b.withHeader(history.Command{Kind: history.CommandAckRevocation, RevocationNumber: 1})
	b.recordResponse(b.sendRequest(seen), b.commit(seen)[0])
	w.receiveGrant()
	a.tryHeldLock(3, "/t/x", history.Exclusive)
	late := a.withHeader(history.Command{Kind: history.CommandRevoke, Path: "/t/x", Token: g.Token})
	a.recordResponse(a.sendRequest(late), a.commit(late)[0])
	r.requirePasses(oracle.Linearizability{}.Oracle())
	r.requirePasses(oracle.ReferenceModel)
}

func TestExclusionDetectsParentChildOverlap(t *testing.T) {
	r, a, b := buildNamespaceHistory(t)
	g := a.acquire(1, "/t/y/z", history.Shared)
	r.requirePasses(oracle.Exclusion)
	b.recordValidity(history.Grant{Path: "/t/y", Owner: 1, Mode: history.Exclusive, Token: 50}, true)
	a.recordValidity(g, true)
	r.requireViolation(oracle.Exclusion, "both consider their conflicting grants valid")
}

func TestFencingCoversSubtree(t *testing.T) {
	write := func(p *testClient, g history.Grant, resource string, accepted bool) {
		p.record(history.ResourceWrite{
			Client: p.name, Session: p.session, Owner: g.Owner, Path: g.Path, Resource: resource, Mode: g.Mode, Token: g.Token,
			Floor: g.Floor, GrantValid: accepted, Accepted: accepted,
		})
	}
	r, a, b := buildNamespaceHistory(t)
	a.setRules(history.Command{Path: "/v", Hierarchy: history.SwitchOn})
	child := a.acquire(1, "/v/a", history.Exclusive)
	a.writeToResource(child, true)
	a.release(child)
	parent := b.acquire(9, "/v", history.Exclusive)
	write(b, parent, "/v/a", true)
	write(a, child, "", false) // a late write after a pause
	r.requirePasses(oracle.Fencing)
	write(a, child, "", true)
	r.requireViolation(oracle.Fencing, "resource /v/a accepts token")

	r, a, b = buildNamespaceHistory(t)
	a.acquire(1, "/t/low", history.Shared)
	mutateEvent(r, 0, func(e *history.Entry) bool { // the parent, granted after its children
		if len(e.Changes) < 2 || e.Changes[1].Path != "/t" {
			return false
		}
		e.Changes[1].Floor = 1
		return true
	})
	b.listLocks("/")
	r.requireViolation(oracle.Fencing, "below token")
}
