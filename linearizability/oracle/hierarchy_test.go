package oracle_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// rule sets rules, and reports whether the service rejected them.
func (p *testClient) rule(c history.Command) (rejected bool) {
	p.t.Helper()
	c = p.request(c)
	c.Kind = history.CommandSetRules
	op := p.call(history.Call{
		Operation: history.OpSetRules, Session: p.session, Path: c.Path, Hierarchy: c.Hierarchy, Policy: c.Policy,
		DeadlockScheme: c.DeadlockScheme,
	})
	call := p.ask(c)
	r := p.commit(c)[0]
	p.told(call, r)
	if r.Kind == history.ResultRejected {
		require.Equal(p.t, history.ReasonNamespaceInUse, r.Reason)
		p.returned(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrNamespaceInUse"})
		return true
	}
	p.returned(op, history.Return{Outcome: history.OutcomeOK})
	return false
}

// inNamespaces returns a run with some held locks. Hierarchical locking is enabled for /t but not for /u.
func inNamespaces(t *testing.T) (r *run, a, b *testClient) {
	t.Helper()
	r = newRun(t)
	a, b = r.join("c1"), r.join("c2")
	whole := a.acquire(1, "/t/a", history.Exclusive)
	a.acquire(1, "/t/a/b", history.Exclusive) // its own grants do not block it
	b.try(1, "/t/a/b/c", history.Shared)
	b.acquire(1, "/t/ab", history.Exclusive)
	require.False(t, b.rule(history.Command{Path: "/u", Hierarchy: history.Off}))
	b.acquire(2, "/u", history.Exclusive)
	b.acquire(1, "/u/a", history.Exclusive)
	require.True(t, b.rule(history.Command{Path: "/t", Hierarchy: history.Off}))
	w := b.queue(1, "/t", history.Shared)
	b.list("/")
	a.release(whole)
	a.release(history.Grant{Path: "/t/a/b", Owner: 1, Mode: history.Exclusive, Token: whole.Token + 1})
	g := w.got()
	b.validate(g)
	b.act(g, true)
	a.try(1, "/t/x", history.Exclusive)
	a.acquire(1, "/t/x", history.Shared)
	return r, a, b
}

func TestOraclesCheckNamespaces(t *testing.T) {
	r, _, _ := inNamespaces(t)
	r.keeps(oracle.Porcupine{}.Oracle())
	r.keeps(oracle.Validity)
	r.keeps(oracle.Fence)
	r.keeps(oracle.Witness)
}

func TestWitnessCatchesInNamespaces(t *testing.T) {
	cases := map[string]struct {
		spoil func(r *run, a, b *testClient)
		says  string
	}{
		"a part beside the whole": {func(_ *run, a, _ *testClient) {
			a.fakeAcquire(2, "/t/deep/down", history.Exclusive, ok(50, 49))
		}, "which the log has not granted"},
		"the whole beside a part": {func(_ *run, a, b *testClient) {
			a.acquire(1, "/v/a/b", history.Exclusive)
			b.fakeAcquire(5, "/v", history.Shared, ok(50, 49))
		}, "which the log has not granted"},
		"a neighbour that is rejected": {func(_ *run, a, b *testClient) {
			a.acquire(1, "/v/a", history.Exclusive)
			b.fakeAcquire(5, "/v/ab", history.Exclusive, rejected("ErrHeld"))
		}, "the log has no matching result"},
		"a floor that lets a part write": {func(_ *run, a, b *testClient) {
			g := a.acquire(1, "/v/a", history.Exclusive)
			a.release(g)
			b.fakeAcquire(5, "/v", history.Exclusive, ok(50, g.Token-1))
		}, "which the log has not granted"},
		"a part that overtakes who waits for the whole": {func(r *run, a, b *testClient) {
			a.acquire(1, "/v/a", history.Shared)
			b.queue(5, "/v", history.Exclusive)
			c := r.join("c3")
			q := c.request(acquireOf(1, "/v/b", history.Shared, 0))
			op := c.call(callOf(q))
			c.told(c.ask(q), history.Result{Kind: history.ResultGranted, Grant: history.Grant{Token: 50}})
			c.returned(op, ok(50, 0))
		}, "which the log has not granted"},
		"hierarchy that changes over a holder": {func(_ *run, a, b *testClient) {
			a.acquire(1, "/v/a", history.Shared)
			op := b.call(history.Call{Operation: history.OpSetRules, Path: "/v", Hierarchy: history.Off})
			b.returned(op, history.Return{Outcome: history.OutcomeOK})
		}, "the log has no matching result"},
		"an unused namespace": {func(_ *run, _, b *testClient) {
			op := b.call(history.Call{Operation: history.OpSetRules, Path: "/v", Hierarchy: history.Off})
			b.returned(op, history.Return{Outcome: history.OutcomeRejected, Error: "ErrNamespaceInUse"})
		}, "the log has no matching result"},
		"a low priority that goes first": {func(_ *run, a, b *testClient) {
			a.rule(history.Command{Path: "/v", Policy: history.Priority})
			g := a.acquire(1, "/v/a", history.Exclusive)
			low, high := acquireOf(5, "/v/a", history.Exclusive, -1), acquireOf(6, "/v/a", history.Exclusive, -1)
			high.Priority = 1
			w := b.queueAs(low)
			b.queueAs(high)
			a.release(g)
			b.returned(w.op, ok(50, 49))
		}, "which the log has not granted"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r, a, b := inNamespaces(t)
			require.False(t, a.rule(history.Command{Path: "/v", Hierarchy: history.On}))
			v := a.acquire(9, "/v/x", history.Exclusive)
			a.release(v)
			r.keeps(oracle.Witness)
			c.spoil(r, a, b)
			r.breaks(oracle.Witness, c.says)
		})
	}
}

func TestPorcupineAllowsIndeterminateRuleChanges(t *testing.T) {
	r, a, b := inNamespaces(t)
	op := a.call(history.Call{Operation: history.OpSetRules, Path: "/v", Hierarchy: history.Off, Policy: history.Priority})
	a.returned(op, history.Return{Outcome: history.OutcomeUnknown})
	a.fakeAcquire(1, "/v/a", history.Exclusive, ok(50, 49))
	b.fakeAcquire(5, "/v", history.Exclusive, rejected("ErrHeld"))
	b.fakeAcquire(5, "/v", history.Exclusive, ok(51, 50))
	r.keeps(oracle.Porcupine{}.Oracle())
}

// An older owner wounds a younger one, and then an operator revokes the same grant.
func TestPorcupineAdmitsOldOwners(t *testing.T) {
	r := newRun(t)
	a, b := r.join("c1"), r.join("c2")
	require.False(t, a.rule(history.Command{Path: "/t", DeadlockScheme: history.WoundWait}))
	a.acquire(1, "/t/old", history.Exclusive)
	g := b.acquire(2, "/t/x", history.Exclusive)
	w := a.queue(1, "/t/x", history.Exclusive)
	b.valid(g, false)
	seen := b.request(history.Command{Kind: history.CommandAckRevocation, RevocationNumber: 1})
	b.told(b.ask(seen), b.commit(seen)[0])
	w.got()
	a.try(3, "/t/x", history.Exclusive)
	late := a.request(history.Command{Kind: history.CommandRevoke, Path: "/t/x", Token: g.Token})
	a.told(a.ask(late), a.commit(late)[0])
	r.keeps(oracle.Porcupine{}.Oracle())
	r.keeps(oracle.Witness)
}

func TestValidityOverlapInNamespaces(t *testing.T) {
	r, a, b := inNamespaces(t)
	g := a.acquire(1, "/t/y/z", history.Shared)
	r.keeps(oracle.Validity)
	b.valid(history.Grant{Path: "/t/y", Owner: 1, Mode: history.Exclusive, Token: 50}, true)
	a.valid(g, true)
	r.breaks(oracle.Validity, "both consider their conflicting grants valid")
}

func TestFencesCoverSubtree(t *testing.T) {
	write := func(p *testClient, g history.Grant, to string, accepted bool) {
		p.record(history.ResourceWrite{
			Client: p.name, Session: p.session, Owner: g.Owner, Path: g.Path, Resource: to, Mode: g.Mode, Token: g.Token,
			Floor: g.Floor, GrantValid: accepted, Accepted: accepted,
		})
	}
	r, a, b := inNamespaces(t)
	a.rule(history.Command{Path: "/v", Hierarchy: history.On})
	part := a.acquire(1, "/v/a", history.Exclusive)
	a.act(part, true)
	a.release(part)
	whole := b.acquire(9, "/v", history.Exclusive)
	write(b, whole, "/v/a", true)
	write(a, part, "", false) // a late write after a pause
	r.keeps(oracle.Fence)
	write(a, part, "", true)
	r.breaks(oracle.Fence, "resource /v/a accepts token")

	r, a, b = inNamespaces(t)
	a.acquire(1, "/t/low", history.Shared)
	mutateEvent(r, 0, func(e *history.Entry) bool { // the parent, granted after its children
		if len(e.Changes) < 2 || e.Changes[1].Path != "/t" {
			return false
		}
		e.Changes[1].Floor = 1
		return true
	})
	b.list("/")
	r.breaks(oracle.Fence, "below token")
}
