package oracle_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func exclusively(path string) history.LockRequest {
	return history.LockRequest{Path: path, Mode: history.Exclusive}
}

// together adds more locks to a request.
func together(c history.Command, and ...history.LockRequest) history.Command {
	c.AdditionalLocks = history.ListOf(and...)
	return c
}

// multiGrantReturn returns the result of an acquire with several grants.
func multiGrantReturn(session uint64, grants []history.Grant) history.Return {
	e := history.Return{Outcome: history.OutcomeOK, Session: session, Token: grants[0].Token, Floor: grants[0].Floor}
	var and []history.TokenAndFloor
	for _, g := range grants[1:] {
		and = append(and, history.TokenAndFloor{Token: g.Token, Floor: g.Floor})
	}
	e.AdditionalGrants = history.ListOf(and...)
	return e
}

// acquireAll acquires several locks at once.
func (p *testClient) acquireAll(c history.Command) []history.Grant {
	p.t.Helper()
	c = p.request(c)
	op := p.call(callOf(c))
	call := p.ask(c)
	r := p.commit(c)[0]
	require.Equal(p.t, history.ResultGranted, r.Kind)
	p.told(call, r)
	p.returned(op, multiGrantReturn(p.session, r.Grants()))
	for _, g := range r.Grants() {
		p.valid(g, true)
	}
	return r.Grants()
}

// atOnce returns a run with multi-lock requests, both within and across namespaces.
func atOnce(t *testing.T) (r *run, a, b *testClient) {
	t.Helper()
	r = newRun(t)
	a, b = r.join("c1"), r.join("c2")
	all := a.acquireAll(together(acquireOf(1, "/t/a", history.Exclusive, -1), exclusively("/t/a/b"), exclusively("/u")))
	for _, g := range all {
		a.act(g, true)
	}
	b.tryAll(together(acquireOf(1, "/t/a/c", history.Shared, 0), exclusively("/t/d")))
	b.tryAll(together(acquireOf(1, "/u", history.Shared, 0), exclusively("/v")))
	w := b.queueAs(together(acquireOf(2, "/t/a/b", history.Exclusive, -1), exclusively("/t/x"), exclusively("/v")))
	a.release(all[0])
	a.release(all[2])
	a.release(all[1])
	for _, g := range w.gotAll() {
		b.act(g, true)
		b.release(g)
	}
	a.acquire(1, "/t/x", history.Exclusive)
	return r, a, b
}

// tryAll requests several locks that are not available.
func (p *testClient) tryAll(c history.Command) {
	p.t.Helper()
	c = p.request(c)
	op := p.call(callOf(c))
	call := p.ask(c)
	r := p.commit(c)[0]
	require.Equal(p.t, history.ReasonHeld, r.Reason)
	p.told(call, r)
	p.returned(op, rejected("ErrHeld"))
}

// gotAll returns the grants for a multi-lock waiter.
func (w waiting) gotAll() (all []history.Grant) {
	w.t.Helper()
	_, grants, _, _, _ := w.service.Session(w.session)
	for _, g := range grants {
		if g.Owner == w.command.Owner {
			all = append(all, g)
		}
	}
	require.Len(w.t, all, 1+len(w.command.AdditionalLocks.Items()))
	w.returned(w.op, multiGrantReturn(w.session, all))
	for _, g := range all {
		w.valid(g, true)
	}
	return all
}

func TestOraclesCheckMultiLock(t *testing.T) {
	r, _, _ := atOnce(t)
	for _, o := range []oracle.Oracle{oracle.Porcupine{}.Oracle(), oracle.Witness, oracle.Validity, oracle.Fence, oracle.Time} {
		r.keeps(o)
	}
}

// A deadlock victim that is waiting for two locks in the same namespace leaves both queues atomically.
func TestRejectedWaitForSeveralLocksHasAnOrder(t *testing.T) {
	r, a, b := atOnce(t)
	g := a.acquire(5, "/t/c", history.Exclusive)
	w := b.queueAs(together(acquireOf(5, "/t/c", history.Exclusive, -1), exclusively("/t/d")))
	b.returned(w.op, rejected("ErrDeadlock"))
	a.release(g)
	r.keeps(oracle.Porcupine{}.Oracle())
}

func TestWitnessCatchesSeveralLocks(t *testing.T) {
	cases := map[string]struct {
		spoil func(r *run, a, b *testClient)
		says  string
	}{
		"one held by another client": {func(_ *run, a, b *testClient) {
			a.acquire(5, "/w/b", history.Exclusive)
			b.fakeGrants(together(acquireOf(5, "/w/a", history.Exclusive, -1), exclusively("/w/b")), 50, 51)
		}, "which the log has not granted"},
		"one after the other": {func(_ *run, a, b *testClient) {
			// Each lock is free at some point during the request, but they are never free at the same time.
			first := a.acquire(5, "/w/a", history.Exclusive)
			c := b.request(together(acquireOf(5, "/w/a", history.Exclusive, -1), exclusively("/w/b")))
			op := b.call(callOf(c))
			b.ask(c)
			a.acquire(6, "/w/b", history.Exclusive)
			a.release(first)
			b.returned(op, multiGrantReturn(b.session, []history.Grant{{Token: 50, Floor: 49}, {Token: 51, Floor: 49}}))
		}, "which the log has not granted"},
		"rejected though all are free": {func(_ *run, _, b *testClient) {
			op := b.call(callOf(b.request(together(acquireOf(5, "/w/a", history.Exclusive, 0), exclusively("/w/b")))))
			b.returned(op, rejected("ErrHeld"))
		}, "the log has no matching result"},
		"overtaken by another client": {func(_ *run, a, b *testClient) {
			a.acquire(5, "/w/a", history.Exclusive)
			b.queueAs(together(acquireOf(5, "/w/a", history.Exclusive, -1), exclusively("/w/b")))
			a.fakeGrants(together(acquireOf(6, "/w/b", history.Exclusive, -1), exclusively("/w/c")), 50, 51)
		}, "which the log has not granted"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r, a, b := atOnce(t)
			c.spoil(r, a, b)
			r.breaks(oracle.Witness, c.says)
		})
	}
}

// fakeGrants records a client receiving two grants that the server never issued.
func (p *testClient) fakeGrants(c history.Command, first, second uint64) {
	c = p.request(c)
	op := p.call(callOf(c))
	p.told(p.ask(c),
		history.Result{Kind: history.ResultGranted, Grant: history.Grant{Path: c.Path, Token: first},
			AdditionalGrants: history.ListOf(history.Grant{
				Path: c.AdditionalLocks.Items()[0].Path, Token: second,
			})})
	p.returned(op, multiGrantReturn(p.session, []history.Grant{{Token: first, Floor: first - 1}, {Token: second, Floor: first - 1}}))
}

func TestWitnessRequiresAtomicMultiLock(t *testing.T) {
	r, a, _ := atOnce(t)
	first, second := a.acquire(5, "/w/a", history.Exclusive), a.acquire(5, "/w/b", history.Exclusive)
	op := a.call(callOf(together(acquireOf(5, "/w/a", history.Exclusive, -1), exclusively("/w/b"))))
	a.returned(op, multiGrantReturn(a.session, []history.Grant{first, second}))
	r.breaks(oracle.Witness, "granted them separately")
}

func TestFenceExpectsFloorsOfSeveralLocks(t *testing.T) {
	r, a, _ := atOnce(t)
	a.release(a.acquire(5, "/w/b", history.Exclusive))
	a.acquireAll(together(acquireOf(5, "/w/a", history.Exclusive, -1), exclusively("/w/b")))
	mutateEvent(r, 0, func(e *history.Entry) bool {
		last := len(e.Changes) - 1
		if last < 1 || e.Changes[last].Path != "/w/b" {
			return false
		}
		e.Changes = append([]history.Change(nil), e.Changes...)
		e.Changes[last].Floor = 1
		return true
	})
	r.breaks(oracle.Fence, "/w/b")
}
