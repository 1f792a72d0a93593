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
func (w *world) principalOf(p *testClient) string {
	if w.acls == 0 {
		return p.name
	}
	return []string{"p0", "p1", "p2"}[slices.Index(w.people, p)%3]
}

// setACL generates a random ACL, which usually includes an operator.
func (w *world) setACL(r engine.Request) engine.Command {
	c := &engine.SetACL{Request: r, Version: w.acl, AllowLockout: !w.chance(5)}
	if w.chance(20) {
		c.Version++
	}
	if w.chance(5) {
		c.ACL.Revoked = []authz.Revocation{{Principal: pick(w, "p0", "p1", "p*", "q"), IssuedBefore: 1 + w.rng.Int64N(8)}}
	} else if w.chance(10) {
		c.ACL.Revoked = []authz.Revocation{{Principal: "p1", Serial: "af"}}
	}
	if w.chance(8) {
		return c // an empty ACL allows everything
	}
	names := []string{"*", "p*", "p0", "p1", "p2", "q"}
	if !w.chance(12) {
		c.ACL.Rules = append(c.ACL.Rules, authz.Rule{Principal: pick(w, "p*", "p0", "*"), Path: "/", Permissions: authz.Admin})
	}
	if w.chance(2) { // a single operator, so that the others lack permissions
		c.ACL.Rules = []authz.Rule{{Principal: "p0", Path: "/", Permissions: authz.Admin}}
		if !w.chance(4) { // they can acquire locks but not revoke them
			c.ACL.Rules = append(c.ACL.Rules, authz.Rule{Principal: "*", Path: "/", Permissions: authz.Acquire})
		}
	}
	for _, path := range append([]string{"/"}, w.paths...) {
		for _, name := range names[1:] {
			if path != "/" && w.chance(6) {
				c.ACL.Rules = append(c.ACL.Rules, authz.Rule{Principal: name, Path: path, Permissions: authz.Permissions(1 + w.rng.IntN(31))})
			}
		}
	}
	for _, name := range names {
		if w.chance(8) {
			c.ACL.Quotas = append(c.ACL.Quotas, authz.Quota{
				Principal: name, Sessions: w.rng.Uint32N(3), Locks: w.rng.Uint32N(5), Waiters: w.rng.Uint32N(3), Requests: 9,
				PriorityBelow: pick[uint32](w, 0, 0, 1, 3),
			})
		}
	}
	for _, namespace := range []string{"/", "/a", "/b"} {
		if w.chance(8) {
			c.ACL.Quotas = append(c.ACL.Quotas, authz.Quota{Namespace: namespace, Locks: 1 + w.rng.Uint32N(4)})
		}
	}
	if w.records > 0 {
		for i := range c.ACL.Quotas {
			c.ACL.Quotas[i].Limiters, c.ACL.Quotas[i].Runs = w.rng.Uint32N(4), w.rng.Uint32N(6)
		}
	}
	c.ACL.Sort()
	return c
}

// malformedACL returns an invalid ACL.
func (w *world) malformedACL(r engine.Request) engine.Command {
	c := &engine.SetACL{Request: r, Version: w.acl, AllowLockout: true}
	rule := authz.Rule{Principal: "p", Path: "/a", Permissions: authz.Read}
	switch w.rng.IntN(8) {
	case 0:
		c.ACL.Rules = []authz.Rule{rule, rule}
	case 1:
		// JSON can only represent valid UTF-8.
		c.ACL.Rules = []authz.Rule{{Principal: pick(w, "", "*p", "p"), Path: strings.ToValidUTF8(w.oddPath(), "//"), Permissions: authz.Read}}
	case 2:
		c.ACL.Rules = []authz.Rule{{Principal: "p", Path: "/a"}}
	case 3:
		c.ACL.Rules = []authz.Rule{rule, {Principal: "a", Path: "/a", Permissions: authz.Read}}
	case 4:
		c.ACL.Quotas = []authz.Quota{{Principal: pick(w, "", "p", "*"), Namespace: pick(w, "", "/a", "/a/b"), Locks: w.rng.Uint32N(2)}}
	case 5:
		c.ACL.Quotas = []authz.Quota{{Namespace: "/a", Locks: 1, Waiters: w.rng.Uint32N(2)}, {Principal: "p", Locks: 1}}
	case 6:
		c.ACL.Revoked = []authz.Revocation{{
			Principal: pick(w, "node/n1", "p", "", "cn:p", "*p"), Serial: pick(w, "", "x", "af", "0a"), IssuedBefore: w.rng.Int64N(2),
		}}
	default:
		c.ACL.Revoked = []authz.Revocation{{Principal: "p", IssuedBefore: 1}, {Principal: "a", IssuedBefore: 1}}
	}
	return c
}

// filteredViewsAgree checks that the engine and the model return the same ACL-filtered reads for each principal.
func filteredViewsAgree(t *testing.T, where string, rng *rand.Rand, v *engine.View, m *model.Service) {
	t.Helper()
	for _, principal := range []string{"p0", "p1", "p2", "nobody"} {
		filtered, same := v.FilterFor(principal), m.For(principal)
		limit := rng.Uint32N(4)
		prefix := []string{"/", "/a", "/a/b", "/b", "/c"}[rng.IntN(5)]
		require.Equal(t, filtered.CanReadAnyBelow(prefix), same.ReadsAnyBelow(prefix), where)
		rows, more := same.Locks(prefix, "", limit)
		comparePage(t, where, historyconv.To[[]history.Lock](collect(filtered.Locks(prefix, ""))), rows, limit, more)
		waiters, more := same.Waiters(prefix, "", 0, limit)
		comparePage(t, where, historyconv.To[[]history.Waiter](collect(filtered.Waiters(prefix, "", 0))), waiters, limit, more)
		runs, more := same.Runs(prefix, "/a", "v0", limit)
		comparePage(t, where, historyconv.To[[]history.Run](collect(filtered.Runs(prefix, "/a", "v0"))), runs, limit, more)
		sessions, more := same.Sessions(0, limit)
		comparePage(t, where, historyconv.To[[]history.SessionInfo](collect(filtered.Sessions(0))), sessions, limit, more)
	}
}

func collect[T any](all func(yield func(T) bool)) (list []T) {
	for one := range all {
		list = append(list, one)
	}
	return list
}

func comparePage[T any](t *testing.T, where string, all, got []T, limit uint32, more bool) {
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
	happened := make(map[string]int)
	for seed := range uint64(300) {
		agree(t, 10_000+seed, mix{acls: []int{4, 20}[seed%2]}, happened)
	}
	for seed := range uint64(40) {
		agree(t, 11_000+seed, mix{acls: 20, leases: 4, lowMemory: true}, happened)
	}
	for _, r := range []history.Reason{history.ReasonForbidden, history.ReasonLockout, history.ReasonQuota} {
		require.Positive(t, happened[r.String()], "nothing was rejected for %v", r)
	}
	require.Positive(t, happened[history.ChangeACLSet.String()])
	require.Positive(t, happened["wait-ended for forbidden"], "no wait ended because a permission was taken away")
	for _, cause := range []string{
		"permission acquire at /a", "permission value at /a", "permission force at /a", "permission admin at /",
		"quota 1 sessions of this principal", "quota 2 locks held or waited for by this principal",
		"quota 1 waiting requests of this principal", "quota 2 locks in use in /a", "quota 1 priority", "quota 3 priority",
	} {
		require.Positive(t, happened[cause], "nothing was rejected for %q", cause)
	}
	for _, limit := range []string{"sessions", "locks", "memory for locks and waiting requests", "bytes of values"} {
		limit += " per principal"
		require.Positive(t, happened["limit "+limit], "nothing was rejected for %q", limit)
	}
}
