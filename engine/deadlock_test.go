package engine

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

// randomLockWorkload simulates owners that randomly acquire, convert and release locks with deadlock
// detection on. Half of the runs use principals with different permissions.
type randomLockWorkload struct {
	t             *testing.T
	e             *Engine
	lastSequences map[SessionID]uint64
}

const randomSessionCount = 4

func newRandomLockWorkload(t *testing.T, rng *rand.Rand, scheme DeadlockScheme) *randomLockWorkload {
	t.Helper()
	c := &randomLockWorkload{t: t, e: New(Config{Limits: DefaultLimits(), Epoch: 1}), lastSequences: map[SessionID]uint64{}}
	for i := range randomSessionCount {
		c.apply(&OpenSession{SecretHash: [32]byte{byte(i + 1)}, TTL: DefaultTTL, Grace: DefaultTTL / 2, Principal: fmt.Sprint(i)})
	}
	if rng.IntN(2) == 0 {
		out := c.apply(&SetACL{Request: c.nextHeader(1), ACL: authz.ACL{Rules: []authz.Rule{
			{Principal: "*", Path: "/", Permissions: authz.Acquire},
			{Principal: "0", Path: "/", Permissions: authz.Admin},
			{Principal: "1", Path: "/a", Permissions: authz.Force},
		}}})
		require.IsType(t, &Done{}, out.Results[0])
	}
	rules := &SetRules{
		Request: c.nextHeader(1), Path: rootPath, Hierarchy: RuleSwitch(1 + rng.IntN(2)), Policy: QueuePolicy(1 + rng.IntN(5)),
		DeadlockScheme: scheme, Seed: rng.Uint64(),
	}
	c.apply(rules)
	return c
}

func (r *randomLockWorkload) apply(cmd Command) ApplyResult {
	return r.e.Apply(Entry{Index: r.e.Index() + 1, Term: 1, Batch: Batch{Commands: []Command{cmd}}})
}

// runDeferredWork applies a Tick when deferred work is next due. It returns false if there is none.
func (r *randomLockWorkload) runDeferredWork() bool {
	due, found := r.e.NextDeadline()
	if found {
		r.e.Apply(Entry{Index: r.e.Index() + 1, Term: 1, Batch: Batch{Time: due, Commands: []Command{&Tick{Term: 1}}}})
	}
	return found
}

func (r *randomLockWorkload) nextHeader(s SessionID) Request {
	r.lastSequences[s]++
	return Request{
		Session: s, Sequence: r.lastSequences[s], AckedThrough: r.lastSequences[s] - 1,
		EventsSeenThrough: Position{Index: r.e.Index(), Ordinal: 1 << 20},
	}
}

func (r *randomLockWorkload) randomCommand(rng *rand.Rand) Command {
	s, owner := SessionID(1+rng.IntN(randomSessionCount)), OwnerID(1+rng.IntN(2))
	grants := r.e.SessionGrants(s)
	if len(grants) > 0 && rng.IntN(4) == 0 {
		g := grants[rng.IntN(len(grants))]
		if g.Mode != mode.Permit && rng.IntN(2) == 0 {
			return &Convert{Request: r.nextHeader(s), Owner: g.Owner, Path: g.Path, Token: g.Token, Mode: Mode(1 + rng.IntN(5)), Wait: WaitForever}
		}
		return &Release{Request: r.nextHeader(s), Owner: g.Owner, Path: g.Path, Token: g.Token}
	}
	var requested []LockRequest
	for _, path := range []string{"/a", "/a/b", "/a/b/c", "/a/d", "/e", "/pool", "/pool/f"} {
		switch {
		case rng.IntN(6) > 0:
		case path == "/pool":
			requested = append(requested, LockRequest{Path: path, Mode: mode.Permit, Permits: 1 + rng.Uint32N(2), TotalPermits: 3})
		default:
			requested = append(requested,
				LockRequest{Path: path, Mode: []Mode{Shared, Exclusive, Exclusive, IntentShared, IntentExclusive}[rng.IntN(5)]})
		}
	}
	if len(requested) == 0 {
		requested = []LockRequest{{Path: "/e", Mode: Exclusive}}
	}
	first := requested[0]
	return &Acquire{
		Request: r.nextHeader(s), Owner: owner, Path: first.Path, Mode: first.Mode, Permits: first.Permits,
		TotalPermits: first.TotalPermits, AdditionalLocks: requested[1:],
		Wait: WaitForever, Priority: rng.Uint32N(3),
	}
}

// findDeadlockedWaiters finds deadlocked waiters by simulation rather than graph search. It
// repeatedly releases the locks of owners that are not waiting or were revoked, and returns the
// waiters that remain.
func (r *randomLockWorkload) findDeadlockedWaiters() (waiters []WaiterID) {
	r.t.Helper()
	for again := true; again; {
		again, waiters = false, nil
		for s := range SessionID(randomSessionCount) {
			waits := r.e.SessionWaiters(s + 1)
			for _, w := range waits {
				waiters = append(waiters, w.ID)
			}
			for _, m := range r.e.SessionRevocations(s+1, 100) {
				r.apply(&AckRevocation{Request: r.nextHeader(s + 1), RevocationNumber: m.Number})
				again = true
			}
			for _, g := range r.e.SessionGrants(s + 1) {
				if !slices.ContainsFunc(waits, func(w Waiter) bool { return w.Owner == g.Owner }) {
					out := r.apply(&Release{Request: r.nextHeader(s + 1), Owner: g.Owner, Path: g.Path, Token: g.Token})
					require.IsType(r.t, &Released{}, out.Results[0])
					again = true
				}
			}
		}
	}
	return waiters
}

// restoreCopy returns an independent copy of r, restored from v.
func (r *randomLockWorkload) restoreCopy(v *View) *randomLockWorkload {
	r.t.Helper()
	var b bytes.Buffer
	require.NoError(r.t, v.WriteSnapshot(&b))
	e, err := Restore(&b, Config{Limits: DefaultLimits(), Epoch: 1})
	require.NoError(r.t, err)
	next := map[SessionID]uint64{}
	for s := range SessionID(randomSessionCount) {
		info, _ := e.Session(s + 1)
		next[s+1] = info.LastSequence
	}
	return &randomLockWorkload{t: r.t, e: e, lastSequences: next}
}

// applyWithoutDetection applies cmd and leaves any resulting deadlock in place. It disables detection
// after cmd, but before the deferred search, because SchemeTimeout rejects conversions that could
// deadlock.
func (r *randomLockWorkload) applyWithoutDetection(cmd Command) {
	r.apply(&SetRules{Request: r.nextHeader(1), Path: rootPath, DeadlockScheme: SchemeDetect})
	r.e.limits.DeferDeadlockSearch = true
	*cmd.header() = r.nextHeader(cmd.header().Session)
	disable := &SetRules{Request: r.nextHeader(1), Path: rootPath, DeadlockScheme: SchemeTimeout}
	r.e.Apply(Entry{Index: r.e.Index() + 1, Term: 1, Batch: Batch{Commands: []Command{cmd, disable}}})
}

// No deadlock may remain after a request, every victim must really have been deadlocked, and each
// deadlock must have exactly one victim.
func TestProp_DeadlockDetectionIsExact(t *testing.T) {
	skipIfShort(t)
	broken := 0
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 7))
		scheme := SchemeDetect
		switch seed % 4 { // the other schemes deadlock only if the policy reorders requests
		case 0:
			scheme = SchemeWaitDie
		case 1:
			scheme = SchemeWoundWait
		}
		if seed >= 160 {
			scheme = SchemeOrdered
		}
		c := newRandomLockWorkload(t, rng, scheme)
		for range 60 {
			before, cmd := c.e.View(), c.randomCommand(rng)
			var victims []WaiterID
			out := c.apply(cmd)
			for _, ev := range out.Events {
				if ev.Kind == EventWaitEnded && ev.Reason == EndDeadlock && !slices.Contains(victims, ev.Waiter) { // count each request once
					victims = append(victims, ev.Waiter)
				}
			}
			if q, waits := out.Results[0].(*Queued); waits && scheme == SchemeWoundWait {
				requireYoungerWounded(t, c.e, q.Waiter)
			}
			if c.e.Counts().Waiters > 0 {
				require.Empty(t, c.restoreCopy(c.e.View()).findDeadlockedWaiters(), "seed %d: missed after %+v", seed, cmd)
			}
			if len(victims) == 0 {
				continue
			}
			broken++
			require.Len(t, victims, 1, "seed %d: needless after %+v", seed, cmd)
			blind := c.restoreCopy(before)
			blind.applyWithoutDetection(cmd)
			if scheme == SchemeDetect { // the other schemes change more than the waiters
				requireValidCycle(t, blind.e, c.e.recentDeadlocks[len(c.e.recentDeadlocks)-1])
			}
			require.Subset(t, blind.findDeadlockedWaiters(), victims, "seed %d: invented after %+v", seed, cmd)
		}
	}
	require.Greater(t, broken, 100, "hardly any deadlocks were met")
}

// requireValidCycle checks that each link of a deadlock is blocked by the next.
func requireValidCycle(t *testing.T, e *Engine, deadlock Deadlock) {
	t.Helper()
	require.Len(t, deadlock.Links, int(deadlock.CycleLength))
	for i, link := range deadlock.Links {
		next := deadlock.Links[(i+1)%len(deadlock.Links)]
		found := false
		e.forEachBlocker(e.eligibleWaiterOf(link.Session, link.Owner), func(o blocker) bool {
			if o.grant != nil {
				found = o.grant.token == link.Token && o.grant.session == next.Session && o.grant.owner == next.Owner
			} else {
				found = link.Token == 0 && o.waiterAhead.session == next.Session && o.waiterAhead.owner == next.Owner
			}
			return !found
		})
		require.True(t, found, "%+v does not wait for %+v", link, next)
	}
}

// setUpLongQueueDeadlock queues n owners on one lock. The returned request creates a deadlock between the holder
// and the last waiter.
func setUpLongQueueDeadlock(tb testing.TB, n int) (d *testDriver, last *Acquire) {
	tb.Helper()
	const each = 4_000
	d = newTestDriver(tb, n/each+2, SetRules{DeadlockScheme: SchemeDetect})
	d.acquire(0, 1, "/a", NoWait)
	d.acquire(0, 2, "/b", NoWait)
	for i := range n {
		d.acquire(1+i/each, OwnerID(i+1), "/a", WaitForever)
	}
	d.acquire(0, 2, "/a", WaitForever)
	return d, &Acquire{Request: d.nextHeader(0), Owner: 1, Path: "/b", Mode: Exclusive, Wait: WaitForever}
}

// Unrelated waiters on a deadlocked lock are neither visited by the search nor rejected.
func TestDeadlockSparesUnrelatedWaiters(t *testing.T) {
	const n = 1_000
	d, last := setUpLongQueueDeadlock(t, n)
	require.IsType(t, &Queued{}, d.mustApply(last))
	require.EqualValues(t, n+1, d.e.Counts().Waiters, "one was rejected")
	require.Equal(t, OwnerID(2), d.e.recentDeadlocks[0].Links[0].Owner, "the youngest of the two")
	require.Less(t, SearchStepsPerEntry-d.e.searchStepsLeft, 30)
}

// buildWaitChain creates a chain of owners in which each is waiting for the next one's lock. The last owner is
// not waiting. The owners are spread across sessions to stay within the per-session limit.
func (d *testDriver) buildWaitChain(session int, namespace string, length int) {
	for i := range length {
		d.acquire(session+i/chainOwnersPerSession, OwnerID(i+1), fmt.Sprintf("%s/%05d", namespace, i), NoWait)
		if i > 0 {
			d.acquire(session+(i-1)/chainOwnersPerSession, OwnerID(i), fmt.Sprintf("%s/%05d", namespace, i), WaitForever)
		}
	}
}

const chainOwnersPerSession = 2_000

// acquireInOneEntry applies one entry in which each request comes from a different owner in the session.
func (d *testDriver) acquireInOneEntry(session int, requested ...[]LockRequest) []Result {
	entry := Entry{Index: d.e.Index() + 1, Term: 1, Batch: Batch{Time: d.now}}
	for i, want := range requested {
		entry.Commands = append(entry.Commands, &Acquire{
			Request: d.nextHeader(session), Owner: OwnerID(i + 1), Path: want[0].Path, Mode: Exclusive, AdditionalLocks: want[1:], Wait: WaitForever,
		})
	}
	out := d.e.Apply(entry)
	d.seenThrough = Position{Index: d.e.Index(), Ordinal: 1 << 20}
	return out.Results
}

// A request may be rejected as too expensive to check only if its wait-for graph exceeds the full search budget.
func TestDeadlockTooLargeToSearch(t *testing.T) {
	const length = 3 * chainOwnersPerSession
	d := newTestDriver(t, 5, SetRules{DeadlockScheme: SchemeDetect})
	d.buildWaitChain(1, "/chain", length)
	d.acquire(0, 1, "/first", NoWait)
	d.acquire(0, 2, "/first", WaitForever)
	chain, second := LockRequest{Path: "/chain/00000", Mode: Exclusive}, LockRequest{Path: "/second", Mode: Exclusive}
	rejectedLater := func(requested ...LockRequest) {
		queued := d.acquireInOneEntry(0, requested)[0].(*Queued)
		multiPrincipalDriver{d}.runDeferredSearches(t)
		ended := d.e.SessionWaitOutcomes(1)
		require.Len(t, ended, 1)
		require.Equal(t, queued.Waiter, ended[0].Waiter)
		require.Equal(t, EndDeadlock, ended[0].Reason)
		d.seenThrough = ended[0].Position
	}
	rejectedLater(chain)
	require.EqualValues(t, length, d.e.Counts().Waiters)
	require.Empty(t, d.e.recentDeadlocks)

	// If an incomplete search finds a cycle, that cycle is still reported.
	d.acquire(4, 1, "/second", NoWait)
	d.acquire(4, 1, "/first", WaitForever)
	rejectedLater(chain, second)
	require.Len(t, d.e.recentDeadlocks, 1)
	require.Len(t, d.e.recentDeadlocks[0].Links, 2)
}

// A search that runs out of budget continues in later entries, identically on every replica.
func TestDeadlocksAreFoundInLaterEntries(t *testing.T) {
	skipIfShort(t)
	const length = chainOwnersPerSession
	d := newTestDriver(t, 5, SetRules{DeadlockScheme: SchemeDetect})
	var requested [][]LockRequest
	for s := range 4 {
		namespace := fmt.Sprintf("/t%d", s)
		d.buildWaitChain(s, namespace, length)
		first := fmt.Sprintf("/first%d", s)
		d.acquire(4, OwnerID(s+1), first, NoWait)
		d.acquire(s, length, first, WaitForever)
		requested = append(requested, []LockRequest{{Path: namespace + "/00000"}})
	}
	for _, response := range d.acquireInOneEntry(4, requested...) {
		require.IsType(t, &Queued{}, response)
	}
	for len(d.e.recentDeadlocks) < len(requested) {
		before := len(d.e.recentDeadlocks)
		multiPrincipalDriver{d}.runDeferredSearches(t)
		require.Greater(t, len(d.e.recentDeadlocks), before)
	}
	require.NoError(t, d.e.CheckInvariants())
}

// requireYoungerWounded checks that a newly queued request has wounded every younger blocker that it is
// allowed to preempt. Semaphore holders are exempt because only some need to be wounded.
func requireYoungerWounded(t *testing.T, e *Engine, id WaiterID) {
	t.Helper()
	w, _ := cow.Get(&e.waitersByID, id)
	e.forEachBlocker(w, func(o blocker) bool {
		asked := o.isPermitHolder || o.grant != nil && o.grant.extras().revocationNumber != 0
		elder := o.seniority().compare(w.seniority()) < 0 || !e.canPreempt(w.session, o.seniority().session, o.lock.path)
		require.True(t, asked || elder, "waiter %d of age %d waits for age %d", id, w.ownerAge, o.seniority().ownerAge)
		return true
	})
}

// Requeueing must reach every waiter even if the rules change in every entry.
func TestRuleChurnDoesNotStarveWaiters(t *testing.T) {
	const n = SearchStepsPerEntry + WorkPerEntry
	d, _ := setUpLongQueueDeadlock(t, n)
	first := d.mustApply(&Acquire{
		Request: d.nextHeader(0), Owner: 3, Path: "/a", Mode: Exclusive, Wait: WaitForever, Priority: MaxPriority,
	}).(*Queued)
	d.mustApply(&SetRules{Request: d.nextHeader(0), Path: "/a", Policy: PolicyPriority})
	for range n * (workPerRequest + 2) / intervalRequeueBudget { // enough for one pass
		d.now += requeueInterval
		d.mustApply(&SetRules{Request: d.nextHeader(0), Path: "/other", Policy: PolicyFIFO})
	}
	w, _ := cow.Get(&d.e.waitersByID, first.Waiter)
	l, _ := cow.Get(&d.e.locks, "/a")
	require.Zero(t, queue.CountAhead(&l.queue.waiters, w.queueKey))
}

func TestWaiterScanRestart(t *testing.T) {
	var r waiterScan
	r.scheduleFrom(5)
	r.nextID = 7
	r.scheduleFrom(9)
	require.Equal(t, waiterScan{nextID: 7}, r)
	r.scheduleFrom(3)
	r.scheduleFrom(4)
	require.Equal(t, waiterScan{nextID: 7, restartID: 3}, r)
	r.finishPass()
	require.Equal(t, waiterScan{nextID: 3}, r)
	r.finishPass()
	require.Zero(t, r)
}

// A deadlock that predates enabling detection has one victim, regardless of how many requests are
// queued behind it.
func TestExistingDeadlockHasOneVictim(t *testing.T) {
	d, last := setUpLongQueueDeadlock(t, 100)
	d.mustApply(&SetRules{Request: d.nextHeader(0), Path: rootPath, DeadlockScheme: SchemeTimeout})
	last.Request = d.nextHeader(0)
	d.mustApply(last)
	waiting := d.e.Counts().Waiters
	d.mustApply(&SetRules{Request: d.nextHeader(0), Path: rootPath, DeadlockScheme: SchemeDetect})
	require.Equal(t, waiting-1, d.e.Counts().Waiters)
	require.Len(t, d.e.recentDeadlocks, 1)
}

// Work that exceeds an entry's budget eventually completes, with identical results on a replica that
// was restored midway.
func TestProp_BudgetsOnlyDeferWork(t *testing.T) {
	skipIfShort(t)
	putOff := 0
	for seed := range uint64(160) {
		rng := rand.New(rand.NewPCG(seed, 77))
		c := newRandomLockWorkload(t, rng, []DeadlockScheme{SchemeDetect, SchemeWoundWait, SchemeWaitDie}[seed%3])
		small := perEntryWorkLimits{searchSteps: 48, workUnits: 24}
		if seed >= 80 {
			small = perEntryWorkLimits{searchSteps: 16 + rng.IntN(32<<rng.IntN(5)), workUnits: 8 + rng.IntN(57)}
		}
		c.e.workLimits = small
		for step := range 80 {
			entry := Entry{Index: c.e.Index() + 1, Term: 1, Batch: Batch{Time: c.e.Time() + deadlockCheckInterval/3}}
			for range 1 + rng.IntN(4) {
				entry.Commands = append(entry.Commands, c.randomCommand(rng))
			}
			if seed%2 == 0 && rng.IntN(9) == 0 {
				entry.Commands = append(entry.Commands,
					&SetRules{Request: c.nextHeader(1), Path: rootPath, Policy: QueuePolicy(1 + rng.IntN(5)), Seed: 1 + rng.Uint64()})
			}
			twin := c.restoreCopy(c.e.View())
			twin.e.workLimits = small
			out, same := c.e.Apply(entry), twin.e.Apply(entry)
			require.Equal(t, out, same, "seed %d step %d", seed, step)
			require.NoError(t, c.e.CheckInvariants(), "seed %d step %d", seed, step)
			require.Equal(t, c.e.Digest(), twin.e.Digest(), "seed %d step %d", seed, step)
			for rng.IntN(4) > 0 && c.runDeferredWork() {
				putOff++
			}
		}
		for entries := 0; c.runDeferredWork(); entries++ {
			require.Less(t, entries, 1000, "seed %d", seed)
		}
		if seed%2 == 1 { // rechecks after a rule change do not reject oversized graphs
			require.Empty(t, c.restoreCopy(c.e.View()).findDeadlockedWaiters(), "seed %d", seed)
		}
	}
	require.Greater(t, putOff, 100)
}
