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

// randomOwners simulates owners that randomly acquire, convert and release locks with deadlock
// detection on. Half of the runs use principals with different permissions.
type randomOwners struct {
	t    *testing.T
	e    *Engine
	next map[SessionID]uint64
}

const randomSessions = 4

func newRandomOwners(t *testing.T, rng *rand.Rand, scheme Scheme) *randomOwners {
	t.Helper()
	c := &randomOwners{t: t, e: New(Config{Limits: DefaultLimits(), Epoch: 1}), next: map[SessionID]uint64{}}
	for i := range randomSessions {
		c.apply(&OpenSession{SecretHash: [32]byte{byte(i + 1)}, TTL: DefaultTTL, Grace: DefaultTTL / 2, Principal: fmt.Sprint(i)})
	}
	if rng.IntN(2) == 0 {
		out := c.apply(&SetACL{Request: c.request(1), ACL: authz.List{Rules: []authz.Rule{
			{Principal: "*", Path: "/", Permissions: authz.Acquire},
			{Principal: "0", Path: "/", Permissions: authz.Admin},
			{Principal: "1", Path: "/a", Permissions: authz.Force},
		}}})
		require.IsType(t, &Done{}, out.Results[0])
	}
	rules := &SetRules{
		Request: c.request(1), Path: everything, Hierarchy: Switch(1 + rng.IntN(2)), Policy: Policy(1 + rng.IntN(5)),
		DeadlockScheme: scheme, Seed: rng.Uint64(),
	}
	c.apply(rules)
	return c
}

func (c *randomOwners) apply(cmd Command) Outcome {
	return c.e.Apply(Entry{Index: c.e.Index() + 1, Term: 1, Batch: Batch{Commands: []Command{cmd}}})
}

// follow applies a Tick when deferred work is next due. It returns false if there is none.
func (c *randomOwners) follow() bool {
	due, found := c.e.NextDue()
	if found {
		c.e.Apply(Entry{Index: c.e.Index() + 1, Term: 1, Batch: Batch{Time: due, Commands: []Command{&Tick{Term: 1}}}})
	}
	return found
}

func (c *randomOwners) request(s SessionID) Request {
	c.next[s]++
	return Request{
		Session: s, Sequence: c.next[s], AckedThrough: c.next[s] - 1, EventsSeenThrough: Position{Index: c.e.Index(), Ordinal: 1 << 20},
	}
}

// draw generates a random request, usually an acquire.
func (c *randomOwners) draw(rng *rand.Rand) Command {
	s, owner := SessionID(1+rng.IntN(randomSessions)), OwnerID(1+rng.IntN(2))
	grants := c.e.SessionGrants(s)
	if len(grants) > 0 && rng.IntN(4) == 0 {
		g := grants[rng.IntN(len(grants))]
		if g.Mode != mode.Permit && rng.IntN(2) == 0 {
			return &Convert{Request: c.request(s), Owner: g.Owner, Path: g.Path, Token: g.Token, Mode: Mode(1 + rng.IntN(5)), Wait: WaitForever}
		}
		return &Release{Request: c.request(s), Owner: g.Owner, Path: g.Path, Token: g.Token}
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
		Request: c.request(s), Owner: owner, Path: first.Path, Mode: first.Mode, Permits: first.Permits,
		TotalPermits: first.TotalPermits, AdditionalLocks: requested[1:],
		Wait: WaitForever, Priority: rng.Uint32N(3),
	}
}

// left finds deadlocked waiters by simulation rather than graph search. It repeatedly releases the
// locks of owners that are not waiting or were revoked, and returns the waiters that remain.
func (c *randomOwners) left() (waiters []WaiterID) {
	c.t.Helper()
	for again := true; again; {
		again, waiters = false, nil
		for s := range SessionID(randomSessions) {
			waits := c.e.SessionWaiters(s + 1)
			for _, w := range waits {
				waiters = append(waiters, w.ID)
			}
			for _, m := range c.e.SessionRevocations(s+1, 100) {
				c.apply(&AckRevocation{Request: c.request(s + 1), RevocationNumber: m.Number})
				again = true
			}
			for _, g := range c.e.SessionGrants(s + 1) {
				if !slices.ContainsFunc(waits, func(w Waiter) bool { return w.Owner == g.Owner }) {
					out := c.apply(&Release{Request: c.request(s + 1), Owner: g.Owner, Path: g.Path, Token: g.Token})
					require.IsType(c.t, &Released{}, out.Results[0])
					again = true
				}
			}
		}
	}
	return waiters
}

// twin returns an independent copy of c, restored from v.
func (c *randomOwners) twin(v *View) *randomOwners {
	c.t.Helper()
	var b bytes.Buffer
	require.NoError(c.t, v.WriteSnapshot(&b))
	e, err := Restore(&b, Config{Limits: DefaultLimits(), Epoch: 1})
	require.NoError(c.t, err)
	next := map[SessionID]uint64{}
	for s := range SessionID(randomSessions) {
		info, _ := e.Session(s + 1)
		next[s+1] = info.LastSequence
	}
	return &randomOwners{t: c.t, e: e, next: next}
}

// applyUndetected applies cmd and leaves any resulting deadlock in place. It disables detection after
// cmd, but before the deferred search, because Timeout rejects conversions that could deadlock.
func (c *randomOwners) applyUndetected(cmd Command) {
	c.apply(&SetRules{Request: c.request(1), Path: everything, DeadlockScheme: Detect})
	c.e.limits.DeferDeadlockSearch = true
	*cmd.header() = c.request(cmd.header().Session)
	disable := &SetRules{Request: c.request(1), Path: everything, DeadlockScheme: Timeout}
	c.e.Apply(Entry{Index: c.e.Index() + 1, Term: 1, Batch: Batch{Commands: []Command{cmd, disable}}})
}

// No deadlock may remain after a request, every victim must really have been deadlocked, and each
// deadlock must have exactly one victim.
func TestProp_DeadlockDetectionIsExact(t *testing.T) {
	searchesLong(t)
	broken := 0
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 7))
		scheme := Detect
		switch seed % 4 { // the other schemes deadlock only if the policy reorders requests
		case 0:
			scheme = WaitDie
		case 1:
			scheme = WoundWait
		}
		if seed >= 160 {
			scheme = Ordered
		}
		c := newRandomOwners(t, rng, scheme)
		for range 60 {
			before, cmd := c.e.View(), c.draw(rng)
			var victims []WaiterID
			out := c.apply(cmd)
			for _, ev := range out.Events {
				if ev.Kind == EventWaitEnded && ev.Reason == EndDeadlock && !slices.Contains(victims, ev.Waiter) { // count each request once
					victims = append(victims, ev.Waiter)
				}
			}
			if q, waits := out.Results[0].(*Queued); waits && scheme == WoundWait {
				waitsForElders(t, c.e, q.Waiter)
			}
			if c.e.Counts().Waiters > 0 {
				require.Empty(t, c.twin(c.e.View()).left(), "seed %d: missed after %+v", seed, cmd)
			}
			if len(victims) == 0 {
				continue
			}
			broken++
			require.Len(t, victims, 1, "seed %d: needless after %+v", seed, cmd)
			blind := c.twin(before)
			blind.applyUndetected(cmd)
			if scheme == Detect { // the other schemes change more than the waiters
				requireCircle(t, blind.e, c.e.deadlocks[len(c.e.deadlocks)-1])
			}
			require.Subset(t, blind.left(), victims, "seed %d: invented after %+v", seed, cmd)
		}
	}
	require.Greater(t, broken, 100, "hardly any deadlocks were met")
}

// requireCircle checks that each link of a deadlock is blocked by the next.
func requireCircle(t *testing.T, e *Engine, told Deadlock) {
	t.Helper()
	require.Len(t, told.Links, int(told.CycleLength))
	for i, link := range told.Links {
		next := told.Links[(i+1)%len(told.Links)]
		found := false
		e.obstacles(e.waitOf(link.Session, link.Owner), func(o blocker) bool {
			if o.grant != nil {
				found = o.grant.token == link.Token && o.grant.session == next.Session && o.grant.owner == next.Owner
			} else {
				found = link.Token == 0 && o.ahead.session == next.Session && o.ahead.owner == next.Owner
			}
			return !found
		})
		require.True(t, found, "%+v does not wait for %+v", link, next)
	}
}

// bystanders queues n owners on one lock. The returned request creates a deadlock between the holder
// and the last waiter.
func bystanders(tb testing.TB, n int) (d *testDriver, last *Acquire) {
	tb.Helper()
	const each = 4_000
	d = newTestDriver(tb, n/each+2, SetRules{DeadlockScheme: Detect})
	d.acquire(0, 1, "/a", NoWait)
	d.acquire(0, 2, "/b", NoWait)
	for i := range n {
		d.acquire(1+i/each, OwnerID(i+1), "/a", WaitForever)
	}
	d.acquire(0, 2, "/a", WaitForever)
	return d, &Acquire{Request: d.header(0), Owner: 1, Path: "/b", Mode: Exclusive, Wait: WaitForever}
}

// Unrelated waiters on a deadlocked lock are neither visited by the search nor rejected.
func TestDeadlockBystandersKeepWaiting(t *testing.T) {
	const n = 1_000
	d, last := bystanders(t, n)
	require.IsType(t, &Queued{}, d.do(last))
	require.EqualValues(t, n+1, d.e.Counts().Waiters, "one was rejected")
	require.Equal(t, OwnerID(2), d.e.deadlocks[0].Links[0].Owner, "the youngest of the two")
	require.Less(t, SearchStepsPerEntry-d.e.searchSteps, 30)
}

// chain creates a chain of owners in which each is waiting for the next one's lock. The last owner is
// not waiting. The owners are spread across sessions to stay within the per-session limit.
func (d *testDriver) chain(session int, namespace string, length int) {
	for i := range length {
		d.acquire(session+i/chained, OwnerID(i+1), fmt.Sprintf("%s/%05d", namespace, i), NoWait)
		if i > 0 {
			d.acquire(session+(i-1)/chained, OwnerID(i), fmt.Sprintf("%s/%05d", namespace, i), WaitForever)
		}
	}
}

const chained = 2_000

// ask applies one entry in which each request comes from a different owner in the session.
func (d *testDriver) ask(session int, requested ...[]LockRequest) []Result {
	entry := Entry{Index: d.e.Index() + 1, Term: 1, Batch: Batch{Time: d.now}}
	for i, want := range requested {
		entry.Commands = append(entry.Commands, &Acquire{
			Request: d.header(session), Owner: OwnerID(i + 1), Path: want[0].Path, Mode: Exclusive, AdditionalLocks: want[1:], Wait: WaitForever,
		})
	}
	out := d.e.Apply(entry)
	d.seen = Position{Index: d.e.Index(), Ordinal: 1 << 20}
	return out.Results
}

// A request may be rejected as too expensive to check only if its wait-for graph exceeds the full search budget.
func TestDeadlockTooLargeToSearch(t *testing.T) {
	const length = 3 * chained
	d := newTestDriver(t, 5, SetRules{DeadlockScheme: Detect})
	d.chain(1, "/chain", length)
	d.acquire(0, 1, "/first", NoWait)
	d.acquire(0, 2, "/first", WaitForever)
	chain, second := LockRequest{Path: "/chain/00000", Mode: Exclusive}, LockRequest{Path: "/second", Mode: Exclusive}
	rejectedLater := func(requested ...LockRequest) {
		queued := d.ask(0, requested)[0].(*Queued)
		multiUserDriver{d}.step(t)
		ended := d.e.SessionEnded(1)
		require.Len(t, ended, 1)
		require.Equal(t, queued.Waiter, ended[0].Waiter)
		require.Equal(t, EndDeadlock, ended[0].Reason)
		d.seen = ended[0].Position
	}
	rejectedLater(chain)
	require.EqualValues(t, length, d.e.Counts().Waiters)
	require.Empty(t, d.e.deadlocks)

	// If an incomplete search finds a cycle, that cycle is still reported.
	d.acquire(4, 1, "/second", NoWait)
	d.acquire(4, 1, "/first", WaitForever)
	rejectedLater(chain, second)
	require.Len(t, d.e.deadlocks, 1)
	require.Len(t, d.e.deadlocks[0].Links, 2)
}

// A search that runs out of budget continues in later entries, identically on every replica.
func TestDeadlocksAreFoundInLaterEntries(t *testing.T) {
	searchesLong(t)
	const length = chained
	d := newTestDriver(t, 5, SetRules{DeadlockScheme: Detect})
	var requested [][]LockRequest
	for s := range 4 {
		namespace := fmt.Sprintf("/t%d", s)
		d.chain(s, namespace, length)
		first := fmt.Sprintf("/first%d", s)
		d.acquire(4, OwnerID(s+1), first, NoWait)
		d.acquire(s, length, first, WaitForever)
		requested = append(requested, []LockRequest{{Path: namespace + "/00000"}})
	}
	for _, response := range d.ask(4, requested...) {
		require.IsType(t, &Queued{}, response)
	}
	for len(d.e.deadlocks) < len(requested) {
		before := len(d.e.deadlocks)
		multiUserDriver{d}.step(t)
		require.Greater(t, len(d.e.deadlocks), before)
	}
	require.NoError(t, d.e.CheckInvariants())
}

// waitsForElders checks that a newly queued request has wounded every younger blocker that it is
// allowed to preempt. Semaphore holders are exempt because only some need to be wounded.
func waitsForElders(t *testing.T, e *Engine, id WaiterID) {
	t.Helper()
	w, _ := cow.Get(&e.waiting, id)
	e.obstacles(w, func(o blocker) bool {
		asked := o.permit || o.grant != nil && o.grant.terms().revocation != 0
		elder := o.seniority().compare(w.seniority()) < 0 || !e.canPreempt(w.session, o.seniority().session, o.lock.path)
		require.True(t, asked || elder, "waiter %d of age %d waits for age %d", id, w.age, o.seniority().age)
		return true
	})
}

// Requeueing must reach every waiter even if the rules change in every entry.
func TestRuleChurnDoesNotStarveWaiters(t *testing.T) {
	const n = SearchStepsPerEntry + MovesPerEntry
	d, _ := bystanders(t, n)
	first := d.do(&Acquire{Request: d.header(0), Owner: 3, Path: "/a", Mode: Exclusive, Wait: WaitForever, Priority: MaxPriority}).(*Queued)
	d.do(&SetRules{Request: d.header(0), Path: "/a", Policy: Priority})
	for range n * (movesPerRequest + 2) / requeuedLater { // enough for one pass
		d.now += requeueInterval
		d.do(&SetRules{Request: d.header(0), Path: "/other", Policy: FIFO})
	}
	w, _ := cow.Get(&d.e.waiting, first.Waiter)
	l, _ := cow.Get(&d.e.locks, "/a")
	require.Zero(t, queue.Ahead(&l.line.waiters, w.key))
}

func TestRoundRestart(t *testing.T) {
	var r round
	r.from(5)
	r.next = 7
	r.from(9)
	require.Equal(t, round{next: 7}, r)
	r.from(3)
	r.from(4)
	require.Equal(t, round{next: 7, again: 3}, r)
	r.end()
	require.Equal(t, round{next: 3}, r)
	r.end()
	require.Zero(t, r)
}

// A deadlock that predates enabling detection has one victim, regardless of how many requests are
// queued behind it.
func TestExistingDeadlockHasOneVictim(t *testing.T) {
	d, last := bystanders(t, 100)
	d.do(&SetRules{Request: d.header(0), Path: everything, DeadlockScheme: Timeout})
	last.Request = d.header(0)
	d.do(last)
	waiting := d.e.Counts().Waiters
	d.do(&SetRules{Request: d.header(0), Path: everything, DeadlockScheme: Detect})
	require.Equal(t, waiting-1, d.e.Counts().Waiters)
	require.Len(t, d.e.deadlocks, 1)
}

// Work that exceeds an entry's budget eventually completes, with identical results on a replica that
// was restored midway.
func TestProp_BudgetsOnlyDeferWork(t *testing.T) {
	searchesLong(t)
	putOff := 0
	for seed := range uint64(160) {
		rng := rand.New(rand.NewPCG(seed, 77))
		c := newRandomOwners(t, rng, []Scheme{Detect, WoundWait, WaitDie}[seed%3])
		small := budgets{searchSteps: 48, moves: 24}
		if seed >= 80 {
			small = budgets{searchSteps: 16 + rng.IntN(32<<rng.IntN(5)), moves: 8 + rng.IntN(57)}
		}
		c.e.budgets = small
		for step := range 80 {
			entry := Entry{Index: c.e.Index() + 1, Term: 1, Batch: Batch{Time: c.e.Time() + searchInterval/3}}
			for range 1 + rng.IntN(4) {
				entry.Commands = append(entry.Commands, c.draw(rng))
			}
			if seed%2 == 0 && rng.IntN(9) == 0 {
				entry.Commands = append(entry.Commands,
					&SetRules{Request: c.request(1), Path: everything, Policy: Policy(1 + rng.IntN(5)), Seed: 1 + rng.Uint64()})
			}
			twin := c.twin(c.e.View())
			twin.e.budgets = small
			out, same := c.e.Apply(entry), twin.e.Apply(entry)
			require.Equal(t, out, same, "seed %d step %d", seed, step)
			require.NoError(t, c.e.CheckInvariants(), "seed %d step %d", seed, step)
			require.Equal(t, c.e.Digest(), twin.e.Digest(), "seed %d step %d", seed, step)
			for rng.IntN(4) > 0 && c.follow() {
				putOff++
			}
		}
		for entries := 0; c.follow(); entries++ {
			require.Less(t, entries, 1000, "seed %d", seed)
		}
		if seed%2 == 1 { // rechecks after a rule change do not reject oversized graphs
			require.Empty(t, c.twin(c.e.View()).left(), "seed %d", seed)
		}
	}
	require.Greater(t, putOff, 100)
}
