package engine

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
)

// forEachStateChange generates a log and calls check with each entry's events and the states before and after it.
func forEachStateChange(t *rapid.T, check func(before, after *View, events []Event)) {
	limits := smallLimits()
	limits.Locks, limits.LocksPerSession = 8, 9
	w := newLogGenerator(limits)
	e := New(Config{Epoch: 1, Limits: limits})
	for _, entry := range w.generateLog(t, 100+randomInt(t, 200, "entries"), 2) {
		before := e.View()
		events := e.Apply(entry).Events
		check(before, e.View(), events)
	}
}

// lockEntry holds the fields of a grant or waiter that every read API reports.
type lockEntry struct {
	path    string
	session SessionID
	mode    Mode
	token   Token
	waiter  WaiterID
}

func waiterEntry(w Waiter) lockEntry {
	return lockEntry{w.Path, w.Session, w.Mode, w.ConvertingToken, w.ID}
}

func grantEntry(g Grant) lockEntry { return lockEntry{g.Path, g.Session, g.Mode, g.Token, 0} }

// eventReplica reconstructs the state from events alone.
type eventReplica struct{ grants, waits []lockEntry }

func (r *eventReplica) applyEvent(ev Event) {
	endWait := func() {
		r.waits = slices.DeleteFunc(r.waits, func(c lockEntry) bool { return c.path == ev.Path && c.waiter == ev.Waiter })
	}
	endGrant := func(token Token) {
		r.grants = slices.DeleteFunc(r.grants, func(c lockEntry) bool { return c.token == token })
	}
	switch ev.Kind {
	case EventQueued:
		r.waits = append(r.waits, lockEntry{ev.Path, ev.Session, ev.Mode, ev.Token, ev.Waiter})
	case EventWaitEnded:
		endWait()
	case EventGranted, EventConverted:
		endWait()
		endGrant(ev.PreviousToken)
		r.grants = append(r.grants, lockEntry{ev.Path, ev.Session, ev.Mode, ev.Token, 0})
	case EventOrphaned:
		endGrant(ev.Token)
		r.grants = append(r.grants, lockEntry{path: ev.Path, mode: ev.Mode, token: ev.Token})
	case EventGrantEnded:
		endGrant(ev.Token)
	}
}

// Events and all read methods must report the same grants and waiters.
func TestProp_EventsAndReadsAgree(t *testing.T) {
	skipIfShort(t)
	rapid.Check(t, func(t *rapid.T) {
		var watched eventReplica
		forEachStateChange(t, func(_, v *View, events []Event) {
			for i, ev := range events {
				watched.applyEvent(ev)
				ofWait := ev.Kind == EventQueued || ev.Kind == EventWaitEnded
				repeats := i > 0 && events[i-1].Kind == ev.Kind && events[i-1].Waiter == ev.Waiter
				require.Equal(t, ofWait && repeats, ev.IsAdditionalLock, "%v", ev)
			}
			grants, waits := entriesByLock(t, v)
			require.ElementsMatch(t, grants, watched.grants)
			require.ElementsMatch(t, waits, watched.waits)
			require.Len(t, grants, int(v.Counts().Grants))

			owned, wanted := entriesBySession(t, v)
			require.ElementsMatch(t, slices.DeleteFunc(grants, func(c lockEntry) bool { return c.session == 0 }), owned)
			require.ElementsMatch(t, waits, wanted)
		})
	})
}

// entriesByLock lists all grants and waiters by lock, and checks them against individual lock reads.
func entriesByLock(t *rapid.T, v *View) (grants, waits []lockEntry) {
	queues := map[string][]Waiter{}
	for w := range v.Waiters("/", "", 0) {
		queues[w.Path] = append(queues[w.Path], w)
		waits = append(waits, waiterEntry(w))
		require.Contains(t, slices.Collect(v.Waiters(w.Path, "", 0)), w)
	}
	for l := range v.Locks("/", "") {
		for _, g := range l.Holders {
			grants = append(grants, grantEntry(g))
		}
		alone, _ := v.Lock(l.Path)
		require.Equal(t, l, alone)
		require.Len(t, queues[l.Path], int(l.Waiters), l.Path)
		var explained []Waiter
		for _, x := range v.Explain(l.Path, 100) {
			explained = append(explained, x.Waiter)
		}
		require.Equal(t, queues[l.Path], explained)
		delete(queues, l.Path)
	}
	require.Empty(t, queues, "these locks are not listed")
	return grants, waits
}

// entriesBySession lists all grants and waiters by session, and checks that each request is counted once.
func entriesBySession(t *rapid.T, v *View) (grants, waits []lockEntry) {
	requests := uint64(0)
	for s := range v.Sessions(0) {
		for _, g := range v.SessionGrants(s.ID) {
			grants = append(grants, grantEntry(g))
		}
		require.Len(t, v.SessionWaiters(s.ID), int(s.Waiters))
		for _, w := range v.SessionWaiters(s.ID) {
			requests++
			waits = append(waits, waiterEntry(w))
			for _, other := range w.AdditionalLocks {
				waits = append(waits, lockEntry{path: other.Path, session: w.Session, mode: other.Mode, waiter: w.ID})
			}
		}
	}
	require.Equal(t, requests, v.Counts().Waiters)
	return grants, waits
}

// Client caches are invalidated by events, so every change to a lock must emit one.
func TestProp_EveryLockChangeEmitsEvent(t *testing.T) {
	skipIfShort(t)
	rapid.Check(t, func(t *rapid.T) {
		forEachStateChange(t, func(before, after *View, events []Event) {
			for _, l := range slices.AppendSeq(slices.Collect(before.Locks("/", "")), after.Locks("/", "")) {
				if slices.ContainsFunc(events, func(ev Event) bool { return ev.Path == l.Path }) {
					continue
				}
				previous, current := readLock(before, l.Path), readLock(after, l.Path)
				if slices.ContainsFunc(events, func(ev Event) bool { return mayRaiseLastToken(ev, l) }) {
					require.LessOrEqual(t, previous.LastToken, current.LastToken)
					previous.LastToken = current.LastToken
				}
				require.Equal(t, previous, current, "events: %v", events)
			}
		})
	})
}

// mayRaiseLastToken reports whether an event at another path may change a lock's last token.
func mayRaiseLastToken(ev Event, l LockInfo) bool {
	if ev.Kind == EventRulesSet { // see resetTokenFloors
		onlyValue := len(l.Holders) == 0 && len(l.LockDelays) == 0 && l.Waiters == 0
		return onlyValue && (ev.Path == rootPath || ev.Path == lockpath.Namespace(l.Path))
	}
	return (ev.Kind == EventGranted || ev.Kind == EventConverted) && lockpath.Contains(l.Path, ev.Path)
}

// visibleLockState is the client-visible state of a lock. It excludes queue order, which rule changes and
// requests on other paths can affect.
type visibleLockState struct {
	LockInfo
	waiters       map[WaiterID]Waiter
	leaseExpiries map[SessionID]LogTime
}

func readLock(v *View, path string) visibleLockState {
	r := visibleLockState{waiters: map[WaiterID]Waiter{}, leaseExpiries: map[SessionID]LogTime{}}
	r.LockInfo, _ = v.Lock(path)
	for w := range v.Waiters(path, "", 0) {
		if w.Path == path {
			w.WaitersAhead = 0
			r.waiters[w.ID] = w
		}
	}
	filtered := v.FilterFor("p")
	for _, g := range r.Holders {
		if filtered.IsLease(g.Session) {
			r.leaseExpiries[g.Session] = filtered.LeaseExpiry(g.Session)
		}
	}
	return r
}

// referenceCanRead is a naive reference implementation of the read permission check.
func referenceCanRead(l authz.ACL, principal, path string) bool {
	return len(l.Rules) == 0 || slices.ContainsFunc(l.Rules, func(r authz.Rule) bool {
		return (r.Principal == "*" || r.Principal == principal) && (r.Path == "/" || strings.HasPrefix(path+"/", r.Path+"/"))
	})
}

// Listings contain exactly the locks that the principal can read, with or without pagination.
func TestProp_FilteredViewHidesUnreadableData(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limits := smallLimits()
		limits.Locks, limits.RequestsPerLock, limits.LocksPerSession = 8, 9, 9
		w := newLogGenerator(limits)
		w.generateLog(t, 1+randomInt(t, 60, "entries"), 3)
		list := authz.ACL{}
		for _, path := range append([]string{"/", "/a/b/c"}, generatedPaths...) {
			for _, principal := range []string{"*", "p", "q"} {
				if randomInt(t, 8, "rule") == 0 {
					list.Rules = append(list.Rules,
						authz.Rule{Principal: principal, Path: path, Permissions: authz.Permissions(1 << randomInt(t, 5, "verb"))})
				}
			}
		}
		list.Sort()
		w.engine.acl = &versionedACL{ACL: list, version: 99}
		view := w.engine.View()
		for _, principal := range []string{"p", "q", "r"} {
			compareFilteredView(t, view, list, principal)
		}
	})
}

func compareFilteredView(t *rapid.T, view *View, list authz.ACL, principal string) {
	filtered := view.FilterFor(principal)
	may := func(path string) bool { return referenceCanRead(list, principal, path) }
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
	counted := filtered.allVisibleCounts()
	for id, record := range cow.All(&view.sessions) {
		require.Equal(t, counted[id], filtered.scanVisibleCounts(record), "session %d", id)
	}
	if !filtered.CanReadAll() {
		require.Len(t, maps.Collect(filtered.readableLocks(rootPath, "")), filtered.countReadableLocks())
	}
	listedRules := maps.Collect(filtered.AllRules())
	for path := range view.AllRules() {
		readsBelow := slices.ContainsFunc(list.Rules, func(r authz.Rule) bool { return strings.HasPrefix(r.Path, path+"/") && may(r.Path) })
		_, listed := listedRules[path]
		require.Equal(t, path == "/" || may(path) || readsBelow, listed, path)
	}
	for _, path := range generatedPaths {
		if !may(path) {
			_, found := filtered.Lock(path)
			require.False(t, found)
		}
		for _, x := range filtered.Explain(path, MaxBlockersListed) {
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
