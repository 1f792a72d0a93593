package modeltest

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
	"lockstep/sim/historyconv"
)

// principalOf returns a client's principal. Clients share principals in runs with ACL changes.
func (g *logGenerator) principalOf(client *testClient) string {
	if g.aclOneIn == 0 {
		return client.name
	}
	return []string{"p0", "p1", "p2"}[slices.Index(g.clients, client)%3]
}

// setACL generates a random ACL, which usually includes an operator.
func (g *logGenerator) setACL(r engine.Request) engine.Command {
	c := &engine.SetACL{Request: r, Version: g.aclVersion, AllowLockout: !g.oneIn(5)}
	if g.oneIn(20) {
		c.Version++
	}
	if g.oneIn(5) {
		c.ACL.Revoked = []authz.Revocation{{Principal: pickOne(g, "p0", "p1", "p*", "q"), IssuedBefore: 1 + g.rng.Int64N(8)}}
	} else if g.oneIn(10) {
		c.ACL.Revoked = []authz.Revocation{{Principal: "p1", Serial: "af"}}
	}
	if g.oneIn(8) {
		return c // an empty ACL allows everything
	}
	names := []string{"*", "p*", "p0", "p1", "p2", "q"}
	if !g.oneIn(12) {
		c.ACL.Rules = append(c.ACL.Rules, authz.Rule{Principal: pickOne(g, "p*", "p0", "*"), Path: "/", Permissions: authz.Admin})
	}
	if g.oneIn(2) { // a single operator, so that the others lack permissions
		c.ACL.Rules = []authz.Rule{{Principal: "p0", Path: "/", Permissions: authz.Admin}}
		if !g.oneIn(4) { // they can acquire locks but not revoke them
			c.ACL.Rules = append(c.ACL.Rules, authz.Rule{Principal: "*", Path: "/", Permissions: authz.Acquire})
		}
	}
	for _, path := range append([]string{"/"}, g.paths...) {
		for _, name := range names[1:] {
			if path != "/" && g.oneIn(6) {
				c.ACL.Rules = append(c.ACL.Rules, authz.Rule{Principal: name, Path: path, Permissions: authz.Permissions(1 + g.rng.IntN(31))})
			}
		}
	}
	for _, name := range names {
		if g.oneIn(8) {
			c.ACL.Quotas = append(c.ACL.Quotas, authz.Quota{
				Principal: name, Sessions: g.rng.Uint32N(3), Locks: g.rng.Uint32N(5), Waiters: g.rng.Uint32N(3), Requests: 9,
				PriorityBelow: pickOne[uint32](g, 0, 0, 1, 3),
			})
		}
	}
	for _, namespace := range []string{"/", "/a", "/b"} {
		if g.oneIn(8) {
			c.ACL.Quotas = append(c.ACL.Quotas, authz.Quota{Namespace: namespace, Locks: 1 + g.rng.Uint32N(4)})
		}
	}
	if g.recordOneIn > 0 {
		for i := range c.ACL.Quotas {
			c.ACL.Quotas[i].Limiters, c.ACL.Quotas[i].Runs = g.rng.Uint32N(4), g.rng.Uint32N(6)
		}
	}
	c.ACL.Sort()
	return c
}

func (g *logGenerator) malformedACL(r engine.Request) engine.Command {
	c := &engine.SetACL{Request: r, Version: g.aclVersion, AllowLockout: true}
	rule := authz.Rule{Principal: "p", Path: "/a", Permissions: authz.Read}
	switch g.rng.IntN(8) {
	case 0:
		c.ACL.Rules = []authz.Rule{rule, rule}
	case 1:
		// JSON can only represent valid UTF-8.
		c.ACL.Rules = []authz.Rule{
			{Principal: pickOne(g, "", "*p", "p"), Path: strings.ToValidUTF8(g.edgeCasePath(), "//"), Permissions: authz.Read},
		}
	case 2:
		c.ACL.Rules = []authz.Rule{{Principal: "p", Path: "/a"}}
	case 3:
		c.ACL.Rules = []authz.Rule{rule, {Principal: "a", Path: "/a", Permissions: authz.Read}}
	case 4:
		c.ACL.Quotas = []authz.Quota{{Principal: pickOne(g, "", "p", "*"), Namespace: pickOne(g, "", "/a", "/a/b"), Locks: g.rng.Uint32N(2)}}
	case 5:
		c.ACL.Quotas = []authz.Quota{{Namespace: "/a", Locks: 1, Waiters: g.rng.Uint32N(2)}, {Principal: "p", Locks: 1}}
	case 6:
		c.ACL.Revoked = []authz.Revocation{{
			Principal: pickOne(g, "node/n1", "p", "", "cn:p", "*p"), Serial: pickOne(g, "", "x", "af", "0a"), IssuedBefore: g.rng.Int64N(2),
		}}
	default:
		c.ACL.Revoked = []authz.Revocation{{Principal: "p", IssuedBefore: 1}, {Principal: "a", IssuedBefore: 1}}
	}
	return c
}

// requireSameFilteredViews checks that the engine and the model return the same ACL-filtered reads
// for each principal.
func requireSameFilteredViews(t *testing.T, where string, rng *rand.Rand, v *engine.View, m *model.Service) {
	t.Helper()
	for _, principal := range []string{"p0", "p1", "p2", "nobody"} {
		engineView, modelView := v.FilterFor(principal), m.ViewFor(principal)
		limit := rng.Uint32N(4)
		prefix := []string{"/", "/a", "/a/b", "/b", "/c"}[rng.IntN(5)]
		require.Equal(t, engineView.CanReadAnyBelow(prefix), modelView.CanReadAnyBelow(prefix), where)
		rows, more := modelView.Locks(prefix, "", limit)
		requireSamePage(t, where, historyconv.Convert[[]history.Lock](collectSeq(engineView.Locks(prefix, ""))), rows, limit, more)
		waiters, more := modelView.Waiters(prefix, "", 0, limit)
		requireSamePage(t, where, historyconv.Convert[[]history.Waiter](collectSeq(engineView.Waiters(prefix, "", 0))), waiters, limit, more)
		runs, more := modelView.Runs(prefix, "/a", "v0", limit)
		requireSamePage(t, where, historyconv.Convert[[]history.Run](collectSeq(engineView.Runs(prefix, "/a", "v0"))), runs, limit, more)
		for _, run := range runs {
			require.Equal(t, modelView.RunFloor(run.Path), engineView.RunFloor(run.Path), "%s: the floor of %s", where, run.Path)
		}
		sessions, more := modelView.Sessions(0, limit)
		requireSamePage(t, where, historyconv.Convert[[]history.SessionInfo](collectSeq(engineView.Sessions(0))), sessions, limit, more)
	}
}

func collectSeq[T any](all func(yield func(T) bool)) (list []T) {
	for item := range all {
		list = append(list, item)
	}
	return list
}

func requireSamePage[T any](t *testing.T, where string, all, got []T, limit uint32, more bool) {
	t.Helper()
	want := all
	if limit != 0 {
		want = all[:min(len(all), int(limit))]
	}
	require.Equal(t, len(want) < len(all), more, where)
	require.ElementsMatch(t, want, got, where)
}

// TestProp_ModelAgreesOnPermissions tests frequent permission and quota changes.
func TestProp_ModelAgreesOnPermissions(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
	coverage := make(map[string]int)
	for seed := range uint64(300) {
		checkModelMatchesEngine(t, 10_000+seed, commandMix{aclOneIn: []int{4, 20}[seed%2]}, coverage)
	}
	for seed := range uint64(40) {
		checkModelMatchesEngine(t, 11_000+seed, commandMix{aclOneIn: 20, leaseOneIn: 4, lowMemory: true}, coverage)
	}
	for _, r := range []history.Reason{history.ReasonForbidden, history.ReasonLockout, history.ReasonQuota} {
		require.Positive(t, coverage[r.String()], "nothing was rejected for %v", r)
	}
	require.Positive(t, coverage[history.ChangeACLSet.String()])
	require.Positive(t, coverage["wait-ended for forbidden"], "no wait ended because a permission was taken away")
	for _, cause := range []string{
		"permission acquire at /a", "permission value at /a", "permission force at /a", "permission admin at /",
		"quota 1 sessions of this principal", "quota 2 locks held or waited for by this principal",
		"quota 1 waiting requests of this principal", "quota 2 locks in use in /a", "quota 1 priority", "quota 3 priority",
	} {
		require.Positive(t, coverage[cause], "nothing was rejected for %q", cause)
	}
	for _, limit := range []string{"sessions", "locks", "memory for locks and waiting requests", "bytes of values"} {
		limit += " per principal"
		require.Positive(t, coverage["limit "+limit], "nothing was rejected for %q", limit)
	}
}
