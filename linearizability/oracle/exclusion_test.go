package oracle_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

func TestExclusionAcceptsValidHistory(t *testing.T) {
	r := buildTypicalHistory(t)
	a, b := r.startClient("c3"), r.startClient("c4")
	first, second := a.acquire(1, "/r", history.Shared), b.acquire(1, "/r", history.Shared)
	a.recordValidity(first, true)
	b.recordValidity(second, true)
	a.writeToResource(first, true)
	r.requirePasses(oracle.Exclusion)
}

func TestExclusionDetectsViolations(t *testing.T) {
	cases := map[string]struct {
		corrupt func(r *historyBuilder, a, b *testClient)
		want    string
	}{
		"two who consider valid at one instant": {func(_ *historyBuilder, a, b *testClient) {
			g := a.acquire(1, "/p", history.Exclusive)
			b.recordValidity(history.Grant{Path: "/p", Owner: 1, Mode: history.Exclusive, Token: 50}, true)
			a.recordValidity(g, true)
		}, "both consider it valid"},
		"two who act at one instant": {func(_ *historyBuilder, a, b *testClient) {
			g := a.acquire(1, "/p", history.Shared)
			b.writeToResource(history.Grant{Path: "/p", Owner: 1, Mode: history.Exclusive, Token: 50}, false)
			a.writeToResource(g, true)
		}, "both consider it valid"},
		"two owners of one process": {func(_ *historyBuilder, a, _ *testClient) {
			g := a.acquire(1, "/p", history.Exclusive)
			a.recordValidity(history.Grant{Path: "/p", Owner: 2, Mode: history.Exclusive, Token: 50}, true)
			a.recordValidity(g, true)
		}, "both consider it valid"},
		"two processes of one session": {func(r *historyBuilder, a, _ *testClient) {
			g := a.acquire(1, "/p", history.Exclusive)
			other := &testClient{historyBuilder: r, name: "c9", session: a.session}
			other.recordValidity(history.Grant{Path: "/p", Owner: 1, Mode: history.Exclusive, Token: 50}, true)
			a.recordValidity(g, true)
		}, "both consider it valid"},
		"one who considers valid after the end": {func(r *historyBuilder, a, _ *testClient) {
			g := a.acquire(1, "/p", history.Exclusive)
			r.expireSession(a)
			a.recordValidity(g, true)
		}, "although the grant has ended: session-expired"},
		"one who acts after the end": {func(r *historyBuilder, a, _ *testClient) {
			g := a.acquire(1, "/p", history.Exclusive)
			a.release(g)
			a.writeToResource(g, true)
		}, "although the grant has ended: released"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := buildTypicalHistory(t)
			c.corrupt(r, r.startClient("c3"), r.startClient("c4"))
			r.requireViolation(oracle.Exclusion, c.want)
		})
	}
}

func TestExclusionOnlyCountsOverlapsUnderExcessDrift(t *testing.T) {
	r := newHistoryBuilder(t, func(h *history.Header) { h.DriftPercent = 2 })
	a, b := r.startClient("c1"), r.startClient("c2")
	g := a.acquire(1, "/p", history.Exclusive)
	b.recordValidity(history.Grant{Path: "/p", Owner: 1, Mode: history.Exclusive, Token: 50}, true)
	a.recordValidity(g, true)
	require.Equal(t, 1, oracle.CountOverlaps(&r.log))
	require.Zero(t, oracle.Exclusion.Check(&r.log).Violations)
}
