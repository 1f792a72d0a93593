package engine

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
)

func waitGraphOf(v *FilteredView, prefix string, pollers ...PolledLock) WaitGraph {
	return v.WaitGraph(WaitGraphQuery{Prefix: prefix, MaxTrees: 500, Now: v.Time() + 1, Pollers: pollers, Throttle: func() {}})
}

func unfilteredView(e *Engine) *FilteredView { return &FilteredView{view: e.View()} }

func forEachTreeLock(trees []BlockingLock, parent *Waiter, visit func(l *BlockingLock, parent *Waiter)) {
	for i := range trees {
		visit(&trees[i], parent)
		for _, r := range trees[i].Requests {
			forEachTreeLock(r.HeldLocks, &r.Waiter, visit)
		}
	}
}

// formatTrees formats trees as "path=holders[waiter(locks) waiter]", using session IDs.
func formatTrees(trees []BlockingLock) string {
	var locks []string
	for _, l := range trees {
		var holders, requests []string
		for _, g := range l.Holders {
			holders = append(holders, fmt.Sprint(g.Session))
		}
		if l.LockDelay != nil {
			holders = append(holders, "delay")
		}
		for _, r := range l.Requests {
			requests = append(requests, strings.TrimSuffix(fmt.Sprintf("%d(%s)", r.Waiter.Session, formatTrees(r.HeldLocks)), "()"))
		}
		if l.PolledPath != "" {
			requests = append(requests, "polls "+l.PolledPath)
		}
		if l.InDeadlock {
			l.Path += "!"
		}
		locks = append(locks, fmt.Sprintf("%s=%s%v", l.Path, strings.Join(holders, ","), requests))
	}
	return strings.Join(locks, " ")
}

// acquireAfterOneSecond advances time by one second and requests a lock for the session's first
// owner. Sessions are numbered from 1.
func (d *testDriver) acquireAfterOneSecond(session int, path string, m Mode, and ...LockRequest) {
	d.now += LogTime(time.Second)
	c := &Acquire{Request: d.nextHeader(session - 1), Owner: 1, Path: path, Mode: m, AdditionalLocks: and, Wait: WaitForever}
	if m == mode.Permit {
		c.Permits, c.TotalPermits = 1, 2
	}
	d.mustApply(c)
}

func TestWaitGraph(t *testing.T) {
	for name, c := range map[string]struct {
		play func(d *testDriver)
		want string
	}{
		"a nested session waits": {func(d *testDriver) {
			d.mustApply(&OpenSession{
				SecretHash: [32]byte{9}, TTL: DefaultTTL, Grace: DefaultTTL / 2, Principal: "bench", EnclosingOwners: []EnclosingOwner{{2, 1}},
			})
			d.lastSequences = append(d.lastSequences, 0)
			d.acquireAfterOneSecond(1, "/db", Exclusive)
			d.acquireAfterOneSecond(2, "/deploy", Exclusive)
			d.acquireAfterOneSecond(3, "/deploy", Exclusive)
			d.acquireAfterOneSecond(4, "/db", Exclusive)
			d.acquireAfterOneSecond(6, "/db", Exclusive)
		}, "/db=1[6(/deploy=2[3]) 4]"},
		"the oldest holder below, and a request that is only behind another": {func(d *testDriver) {
			d.acquireAfterOneSecond(1, "/a/z", Exclusive)
			d.acquireAfterOneSecond(2, "/a/b", Exclusive)
			d.acquireAfterOneSecond(3, "/a", Exclusive)
			d.acquireAfterOneSecond(4, "/a/free", Exclusive)
		}, "/a/z=1[3 4]"},
		"several locks": {func(d *testDriver) {
			d.acquireAfterOneSecond(1, "/y", Exclusive)
			d.acquireAfterOneSecond(2, "/x", Exclusive)
			d.acquireAfterOneSecond(3, "/x", Exclusive, LockRequest{Path: "/y", Mode: Exclusive})
		}, "/y=1[3]"},
		"a conversion does not wait for its own grant": {func(d *testDriver) {
			d.acquireAfterOneSecond(1, "/a", Shared)
			d.acquireAfterOneSecond(2, "/a", Shared)
			d.mustApply(&Convert{
				Request: d.nextHeader(0), Owner: 1, Path: "/a", Token: d.e.SessionGrants(1)[0].Token, Mode: Exclusive, Wait: WaitForever,
			})
		}, "/a=2[1]"},
		"a cycle through permits is no deadlock while another permit can come back": {func(d *testDriver) {
			d.acquireAfterOneSecond(1, "/pool", mode.Permit)
			d.acquireAfterOneSecond(2, "/pool", mode.Permit)
			d.acquireAfterOneSecond(3, "/a", Exclusive)
			d.acquireAfterOneSecond(1, "/a", Exclusive)
			d.acquireAfterOneSecond(3, "/pool", mode.Permit)
		}, "/pool=1,2[3(/a=3[1])]"},
		"a lock delay and a grant without a session, by their waiting times": {func(d *testDriver) {
			d.mustApply(&Acquire{Request: d.nextHeader(0), Owner: 1, Path: "/a/b", Mode: Shared, Hold: time.Second, LockDelay: time.Hour})
			d.mustApply(&Acquire{Request: d.nextHeader(1), Owner: 1, Path: "/p", Mode: Exclusive, Persistent: true})
			d.mustApply(&EndSession{Request: d.nextHeader(1)})
			d.acquireAfterOneSecond(3, "/a", Exclusive)
			d.acquireAfterOneSecond(4, "/p", Exclusive)
			d.acquireAfterOneSecond(5, "/p", Exclusive)
			d.now += LogTime(time.Minute)
			d.acquireAfterOneSecond(1, "/other", Exclusive)
		}, "/p=0[4 5] /a/b=delay[3]"},
		"the lock delay of a parent blocks an owner that still holds a child": {func(d *testDriver) {
			d.mustApply(&Acquire{Request: d.nextHeader(0), Owner: 1, Path: "/a", Mode: Exclusive, Hold: 5 * time.Second, LockDelay: time.Hour})
			d.acquireAfterOneSecond(1, "/a/b", Shared)
			d.now += LogTime(time.Minute)
			d.acquireAfterOneSecond(2, "/other", Exclusive)
			d.acquireAfterOneSecond(1, "/a/c", Shared)
		}, "/a=delay[1]"},
		"a deadlock comes first": {func(d *testDriver) {
			d.acquireAfterOneSecond(4, "/old", Exclusive)
			d.acquireAfterOneSecond(5, "/old", Exclusive)
			d.acquireAfterOneSecond(1, "/a", Exclusive)
			d.acquireAfterOneSecond(2, "/b", Exclusive)
			d.acquireAfterOneSecond(3, "/a", Exclusive)
			d.acquireAfterOneSecond(1, "/b", Exclusive)
			d.acquireAfterOneSecond(2, "/a", Exclusive)
		}, "/a!=1[2(/b!=2[1(/a!=1[])]) 3] /old=4[5]"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newTestDriver(t, 5, SetRules{DeadlockScheme: SchemeTimeout, Hierarchy: SwitchOn})
			c.play(d)
			require.Equal(t, c.want, formatTrees(waitGraphOf(unfilteredView(d.e), "/").Roots))
		})
	}
}

func TestWaiterBlockedByItsOwnExpiredGrant(t *testing.T) {
	for _, expiredMode := range []Mode{IntentExclusive, Exclusive} {
		d := newTestDriver(t, 2, SetRules{DeadlockScheme: SchemeTimeout})
		d.e.limits.DeadlinesPerEntry = 1 // the first grant's expiry defers the second's
		d.mustApply(&Acquire{Request: d.nextHeader(1), Owner: 1, Path: "/other", Mode: Exclusive, Hold: time.Second})
		d.mustApply(&Acquire{Request: d.nextHeader(0), Owner: 1, Path: "/d", Mode: expiredMode, Hold: time.Second})
		d.now += LogTime(time.Second)
		d.acquireAfterOneSecond(1, "/c", Exclusive, LockRequest{Path: "/d", Mode: Exclusive})

		view := unfilteredView(d.e)
		g := waitGraphOf(view, "/")
		require.Equal(t, "/d=1[1]", formatTrees(g.Roots))
		requireTreesMatchExplain(t, view, g)
		require.Len(t, view.Explain("/c", 1)[0].Blockers, 1)

		list := authz.ACL{Rules: []authz.Rule{{Principal: "*", Path: "/c", Permissions: authz.Read}}}
		view.permissions = list.PermissionsOf("reader")
		require.Equal(t, "=[1]", formatTrees(waitGraphOf(view, "/").Roots))
	}
}

func TestBlockedPollersRankAsWaiters(t *testing.T) {
	d := newTestDriver(t, 3, SetRules{Hierarchy: SwitchOn})
	d.acquireAfterOneSecond(1, "/unwanted", Exclusive)
	d.acquireAfterOneSecond(1, "/a", Exclusive)
	d.acquireAfterOneSecond(2, "/b", Exclusive)
	d.acquireAfterOneSecond(3, "/b", Exclusive)
	pollers := []PolledLock{{LockRequest{Path: "/a/key", Mode: Exclusive}, d.now - 5}, {LockRequest{Path: "/unused", Mode: Exclusive}, 1}}
	g := waitGraphOf(unfilteredView(d.e), "/", pollers...)
	require.Equal(t, "/a=1[polls /a/key] /b=2[3]", formatTrees(g.Roots))
	require.EqualValues(t, 1, g.TotalWaiters)
	require.Equal(t, "/a=1[polls /a/key]", formatTrees(waitGraphOf(unfilteredView(d.e), "/a/key", pollers...).Roots))
	waits, grants := d.e.View().WaitsAndBlockers(pollers)
	require.ElementsMatch(t, []PathStartTime{{"/a/key", d.now - 5}, {"/b", d.now}}, waits)
	require.Contains(t, grants, PathStartTime{"/a", d.now - LogTime(2*time.Second)})
}

func TestWaitGraphTruncatesAndCountsOmitted(t *testing.T) {
	d := newTestDriver(t, 3, SetRules{DeadlockScheme: SchemeTimeout})
	d.buildWaitChain(0, "/deep", 1001)
	for i := range 4000 {
		d.acquire(1, OwnerID(i+1), fmt.Sprint("/wide/", i%300), WaitForever)
	}
	steps := 0
	query := WaitGraphQuery{MaxTrees: 250, Throttle: func() { steps++ }}
	g := unfilteredView(d.e).WaitGraph(query)
	require.Equal(t, []uint32{301, 4700, 1000}, []uint32{g.TotalRoots, g.TotalWaiters, g.Roots[0].Waiters})
	require.Len(t, g.Roots, 250)
	require.Equal(t, maxWaitTreeDepth, strings.Count(formatTrees(g.Roots), "/deep"))
	listed := 0
	forEachTreeLock(g.Roots[1:], nil, func(l *BlockingLock, _ *Waiter) {
		listed += len(l.Requests)
		require.EqualValues(t, l.Waiters, len(l.Requests)+int(l.OmittedRequests))
	})
	require.LessOrEqual(t, listed, maxWaitTreeRecords)
	require.Less(t, steps, 20*4700)

	before := steps
	for i := range 1000 {
		d.acquire(2, 1, fmt.Sprint("/wide/idle/", i), NoWait)
	}
	unfilteredView(d.e).WaitGraph(query)
	require.Equal(t, 2*before, steps, "locks without waiters cost nothing")
}

// Deadlock trees contain exactly the requests that are still waiting after all other owners finish.
func TestProp_WaitGraphShowsCurrentDeadlocks(t *testing.T) {
	deadlocked := 0
	for seed := range uint64(150) {
		rng := rand.New(rand.NewPCG(seed, 54))
		c := newRandomLockWorkload(t, rng, SchemeTimeout)
		for range 30 {
			c.apply(c.randomCommand(rng))
			view := unfilteredView(c.e)
			g := waitGraphOf(view, "/")
			requireTreesMatchExplain(t, view, g)
			var shown []WaiterID
			forEachTreeLock(slices.DeleteFunc(g.Roots, func(l BlockingLock) bool { return !l.InDeadlock }), nil, func(l *BlockingLock, _ *Waiter) {
				for _, r := range l.Requests {
					shown = append(shown, r.Waiter.ID)
				}
			})
			require.ElementsMatch(t, c.restoreCopy(view.view).findDeadlockedWaiters(), shown, "seed %d", seed)
			deadlocked += len(shown)
		}
	}
	require.Greater(t, deadlocked, 1000)
}

func TestProp_WaitGraphHasEachVisibleWaiterAndNothingHidden(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limits := smallLimits()
		limits.Locks, limits.RequestsPerLock, limits.LocksPerSession = 8, 9, 9
		w := newLogGenerator(limits)
		for range 40 {
			w.generateLog(t, 2, 3)
			view := unfilteredView(w.engine)
			requireTreesMatchExplain(t, view, waitGraphOf(view, "/"))
			for _, path := range generatedPaths {
				list := authz.ACL{Rules: []authz.Rule{{Principal: "*", Path: path, Permissions: authz.Read}}}
				view.permissions = list.PermissionsOf("reader")
				requireTreesMatchExplain(t, view, waitGraphOf(view, "/"))
			}
		}
	})
}

// requireTreesMatchExplain checks a graph against the results of Waiters and Explain.
func requireTreesMatchExplain(t require.TestingT, view *FilteredView, g WaitGraph) {
	unseen := map[WaiterID]bool{}
	for w := range view.Waiters("/", "", 0) {
		unseen[w.ID] = true
	}
	require.Len(t, unseen, int(g.TotalWaiters))
	cut := false
	forEachTreeLock(g.Roots, nil, func(l *BlockingLock, parent *Waiter) {
		cut = cut || l.OmittedRequests > 0
		require.True(t, view.CanRead(l.Path) || l.Path == "" && len(l.Holders)+int(l.OmittedHolders) == 0 && l.LockDelay == nil, "%+v", l)
		if parent != nil {
			s, _ := cow.Get(&view.view.sessions, parent.Session)
			require.Contains(t, append(slices.Clip(s.enclosingOwners()), EnclosingOwner{s.id, parent.Owner}),
				EnclosingOwner{l.Holders[0].Session, l.Holders[0].Owner})
		}
		for _, r := range l.Requests {
			require.True(t, unseen[r.Waiter.ID], "waiter %d is hidden, or listed twice", r.Waiter.ID)
			delete(unseen, r.Waiter.ID)
			all := view.Explain(r.Waiter.Path, 100)
			x := all[slices.IndexFunc(all, func(x ExplainedWaiter) bool { return x.Waiter.ID == r.Waiter.ID })]
			require.Equal(t, x.Waiter, r.Waiter)
			agrees := slices.ContainsFunc(x.Blockers, func(o Blocker) bool {
				return r.BehindWaiter != 0 && o.WaiterAhead != nil || r.BehindWaiter == 0 && o.WaiterAhead == nil && o.Path == l.Path
			})
			// A request that is unblocked but not yet granted is listed under its own lock, even though that
			// lock's holders may only be blocking other requests.
			unblocked := len(x.Blockers) == 0 && !x.HasHiddenBlockers &&
				(len(l.Holders) == 0 || len(l.Requests) > 1 && r.BehindWaiter == 0 && l.Path == r.Waiter.Path)
			hidden := x.HasHiddenBlockers || blockedAtHiddenParent(view, &x)
			require.True(t, agrees || x.HasMoreBlockers || l.Path == "" && hidden || unblocked, "%+v is below %+v, but explained as %+v", r, l, x)
		}
	})
	require.True(t, cut || len(unseen) == 0, "missing: %v", unseen)
}

// blockedAtHiddenParent reports whether a request includes a hidden lock with a visible blocker below
// it. In that case, the graph shows the hidden lock while Explain shows the blocker.
func blockedAtHiddenParent(view *FilteredView, x *ExplainedWaiter) bool {
	w, _ := cow.Get(&view.view.waitersByID, x.Waiter.ID)
	return slices.ContainsFunc(w.requestedLocks, func(want LockRequest) bool {
		below := func(o Blocker) bool { return o.Mode == 0 && lockpath.Contains(want.Path, o.Path) }
		return !view.CanRead(want.Path) && slices.ContainsFunc(x.Blockers, below)
	})
}

func BenchmarkWaitGraph(b *testing.B) {
	const locks = 100_000
	for _, c := range []struct{ waiters, queues int }{{1, 1}, {1000, 100}, {100_000, 1}, {100_000, 100_000}} {
		b.Run(fmt.Sprintf("%d waiters in %d queues", c.waiters, c.queues), func(b *testing.B) {
			d := newTestDriver(b, 100, SetRules{DeadlockScheme: SchemeTimeout, Hierarchy: SwitchOff})
			for i := range locks {
				d.acquire(i%50, 1, fmt.Sprint("/a/", i), NoWait)
			}
			for i := range c.waiters {
				d.acquire(50+i%50, OwnerID(i+1), fmt.Sprint("/a/", i%c.queues), WaitForever)
			}
			view := unfilteredView(d.e)
			reportCPUPerOp(b, func() { waitGraphOf(view, "/") })
		})
	}
}

func TestWaitGraphRanksStuckFirstAndIgnoredLast(t *testing.T) {
	d := newTestDriver(t, 9, SetRules{DeadlockScheme: SchemeTimeout, Hierarchy: SwitchOn})
	roots := func(now LogTime, limit int) (paths []string) {
		q := WaitGraphQuery{Prefix: "/", MaxTrees: limit, Now: now, IgnoredPaths: IgnoredPaths{"/elections"}, Throttle: func() {}}
		for _, l := range unfilteredView(d.e).WaitGraph(q).Roots {
			if l.Stuck {
				l.Path += " stuck"
			}
			if l.LongWaitExpected {
				l.Path += " expected"
			}
			paths = append(paths, l.Path)
		}
		return paths
	}
	d.acquireAfterOneSecond(1, "/elections/a", Exclusive)
	d.acquireAfterOneSecond(2, "/config", Exclusive)
	d.acquireAfterOneSecond(2, "/elections/a", Exclusive)
	d.acquireAfterOneSecond(3, "/elections/a", Exclusive)
	d.acquireAfterOneSecond(4, "/deploy", Exclusive)
	threshold := d.now + LogTime(StuckLockThreshold)
	d.acquireAfterOneSecond(5, "/busy", Exclusive)
	d.acquireAfterOneSecond(6, "/busy", Exclusive)
	d.acquireAfterOneSecond(7, "/deploy", Exclusive)
	require.Equal(t, []string{"/busy", "/deploy", "/elections/a expected"}, roots(threshold, 9))
	require.Equal(t, []string{"/deploy stuck", "/busy", "/elections/a expected"}, roots(threshold+1, 9))
	require.Equal(t, []string{"/deploy stuck"}, roots(threshold+1, 1))

	// A standby that holds an ordinary lock can block other clients indefinitely.
	d.acquireAfterOneSecond(8, "/config", Exclusive)
	require.Equal(t, []string{"/elections/a"}, roots(d.now, 1))
	require.Equal(t, []string{"/elections/a stuck"}, roots(threshold, 1))
}

func TestDeadlockOnIgnoredPathIsStillReported(t *testing.T) {
	d := newTestDriver(t, 2, SetRules{DeadlockScheme: SchemeTimeout, Hierarchy: SwitchOn})
	d.acquireAfterOneSecond(1, "/elections/a", Exclusive)
	d.acquireAfterOneSecond(2, "/elections/b", Exclusive)
	d.acquireAfterOneSecond(1, "/elections/b", Exclusive)
	d.acquireAfterOneSecond(2, "/elections/a", Exclusive)
	q := WaitGraphQuery{Prefix: "/", MaxTrees: 9, Now: d.now, IgnoredPaths: IgnoredPaths{"/elections"}, Throttle: func() {}}
	roots := unfilteredView(d.e).WaitGraph(q).Roots
	require.Len(t, roots, 1)
	require.True(t, roots[0].InDeadlock)
	require.False(t, roots[0].LongWaitExpected)
}
