package engine

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
)

// reads is a naive reference implementation of the read permission check.
func reads(l authz.List, principal, path string) bool {
	return len(l.Rules) == 0 || slices.ContainsFunc(l.Rules, func(r authz.Rule) bool {
		return (r.Principal == "*" || r.Principal == principal) && (r.Path == "/" || strings.HasPrefix(path+"/", r.Path+"/"))
	})
}

// Listings contain exactly the locks that the principal can read, with or without pagination.
func TestProp_FilteredViewHidesUnreadableData(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limits := smallLimits()
		limits.Locks, limits.RequestsPerLock, limits.HoldingsPerSession = 8, 9, 9
		w := newWorld(limits)
		w.log(t, 1+pick(t, 60, "entries"), 3)
		list := authz.List{}
		for _, path := range append([]string{"/", "/a/b/c"}, propPaths...) {
			for _, principal := range []string{"*", "p", "q"} {
				if pick(t, 8, "rule") == 0 {
					list.Rules = append(list.Rules, authz.Rule{Principal: principal, Path: path, Permissions: authz.Permissions(1 << pick(t, 5, "verb"))})
				}
			}
		}
		list.Sort()
		w.known.acl = &acl{List: list, version: 99}
		view := w.known.View()
		for _, principal := range []string{"p", "q", "r"} {
			compareFilteredView(t, view, list, principal)
		}
	})
}

func compareFilteredView(t *rapid.T, view *View, list authz.List, principal string) {
	filtered := view.For(principal)
	may := func(path string) bool { return reads(list, principal, path) }
	var locks []LockInfo
	visible := map[SessionID]bool{}
	for l := range view.Locks("/", "") {
		if may(l.Path) {
			locks = append(locks, l)
			for _, g := range l.Holders {
				visible[g.Session] = true
			}
		}
	}
	require.Equal(t, locks, slices.Collect(filtered.Locks("/", "")))
	for i, l := range locks {
		rest := slices.Collect(filtered.Locks("/", l.Path))
		require.Len(t, rest, len(locks)-i-1, "the page after %s", l.Path)
		one, found := filtered.Lock(l.Path)
		require.True(t, found)
		require.Equal(t, l, one)
	}

	var waiters []WaiterID
	for w := range view.Waiters("/", "", 0) {
		if may(w.Path) {
			visible[w.Session] = true
			waiters = append(waiters, w.ID)
		}
	}
	var seen []WaiterID
	all := slices.Collect(filtered.Waiters("/", "", 0))
	for i, w := range all {
		seen = append(seen, w.ID)
		require.True(t, may(w.Path))
		for _, want := range w.AdditionalLocks {
			require.True(t, may(want.Path))
		}
		require.Equal(t, all[i+1:], slices.AppendSeq([]Waiter{}, filtered.Waiters("/", w.Path, w.ID)),
			"the page after waiter %d of %s", w.ID, w.Path)
	}
	require.ElementsMatch(t, waiters, seen)
	require.True(t,
		slices.IsSortedFunc(all, func(a, b Waiter) int {
			return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.WaitersAhead, b.WaitersAhead))
		}))

	var sessions, shown []SessionID
	for s := range view.Sessions(0) {
		if visible[s.ID] || s.Principal == principal || may("/") {
			sessions = append(sessions, s.ID)
		}
	}
	for s := range filtered.Sessions(0) {
		shown = append(shown, s.ID)
		if s.Principal != principal && !may("/") {
			require.Zero(t, s.LastSequence, "it counts requests for other locks")
		}
	}
	require.Equal(t, sessions, shown)
	counted := filtered.usages()
	for id, record := range cow.All(&view.sessions) {
		require.Equal(t, counted[id], filtered.usageOf(record, new(map[SessionID]usage)), "session %d", id)
	}
	listedRules := maps.Collect(filtered.AllRules())
	for path := range view.AllRules() {
		readsBelow := slices.ContainsFunc(list.Rules, func(r authz.Rule) bool { return strings.HasPrefix(r.Path, path+"/") && may(r.Path) })
		_, listed := listedRules[path]
		require.Equal(t, path == "/" || may(path) || readsBelow, listed, path)
	}
	for _, path := range propPaths {
		if !may(path) {
			_, found := filtered.Lock(path)
			require.False(t, found)
		}
		for _, x := range filtered.Explain(path, MaxObstacles) {
			require.True(t, may(path) && may(x.Waiter.Path))
			for _, by := range x.Blockers {
				require.True(t, may(by.Path))
				require.True(t, by.WaiterAhead == nil || may(by.WaiterAhead.Path))
				require.True(t, by.WaitsFor == "" || may(by.WaitsFor))
			}
		}
	}
	for _, d := range filtered.Deadlocks() {
		for _, l := range d.Links {
			require.True(t, may(l.Path))
		}
	}
}
