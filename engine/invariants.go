package engine

import (
	"fmt"
	"iter"
	"slices"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/fingerprint"
	"lockstep/engine/mode"
)

// invariant is a named rule that every reachable state satisfies. The specification and the
// documented guarantees use the same names.
type invariant struct {
	name string
	// Exactly one of these functions is set. It checks one lock, waiter or session, or the whole
	// state.
	lock    func(*Engine, *lock) error
	waiter  func(*Engine, *waiter) error
	session func(*Engine, *session) error
	whole   func(*Engine) error
	// ensuredByRestore marks invariants that Restore already guarantees when it indexes grants. Restore
	// skips them because the random lookup per grant would dominate startup time.
	ensuredByRestore bool
}

var invariants = []invariant{
	{name: "HoldersCompatible", lock: holdersCompatible},
	{name: "TokensStrictlyIncrease", lock: tokensStrictlyIncrease},
	{name: "FloorsCoverTheIncompatible", lock: floorsCoverTheIncompatible},
	{name: "OwnersHoldOnce", lock: ownersHoldOnce},
	{name: "ConversionsOfHolders", lock: conversionsOfHolders},
	{name: "NoOvertaking", lock: noOvertaking},
	{name: "NoWaiterForgotten", waiter: noWaiterForgotten},
	{name: "WaitersFollowRoutes", waiter: waitersFollowRoutes},
	{name: "WaitersInTheirQueues", waiter: waitersInTheirQueues},
	{name: "PendingChecksHaveWaiters", whole: pendingChecksHaveWaiters},
	{name: "NoIdleRecords", lock: noIdleRecords},
	{name: "ValuesWellFormed", lock: valuesWellFormed},
	{name: "ValuesCounted", whole: valuesCounted},
	{name: "LocksOfTheLiving", lock: locksOfTheLiving, ensuredByRestore: true},
	{name: "LocksOfTheLiving", waiter: waitersOfTheLiving},
	{name: "RevocationsNameGrants", lock: revocationsNameGrants},
	{name: "NobodysArePersistent", lock: ownerlessArePersistent},
	{name: "RevocationsAreAnswerable", session: revocationsAreAnswerable},
	{name: "SessionsOwnWhatTheyHold", session: sessionsOwnWhatTheyHold, ensuredByRestore: true},
	{name: "RepliesInWindow", session: repliesInWindow},
	{name: "OutcomesInOrder", session: outcomesInOrder},
	{name: "SessionsWellFormed", session: sessionsWellFormed},
	{name: "LeasesWellFormed", session: leasesWellFormed},
	{name: "ReceiptsWellFormed", whole: receiptsWellFormed},
	{name: "NothingFromTheFuture", lock: lockNotFromTheFuture},
	{name: "NothingFromTheFuture", waiter: waiterNotFromTheFuture},
	{name: "NothingFromTheFuture", session: sessionNotFromTheFuture},
	{name: "WithinLimits", lock: lockWithinLimits},
	{name: "WithinLimits", session: sessionWithinLimits},
	{name: "WithinLimits", whole: wholeWithinLimits},
	{name: "LeadershipNotFromTheFuture", whole: leadershipNotFromTheFuture},
	{name: "ModesCounted", whole: modesCounted},
	{name: "DeadlinesIndexed", lock: deadlinesIndexed, ensuredByRestore: true},
	{name: "DeadlinesIndexed", waiter: waitDeadlineIndexed},
	{name: "IndexesMatchTheState", whole: indexesMatchTheState},
	{name: "RecordsWellFormed", whole: recordsWellFormed},
	{name: "RunsHoldTheirLock", whole: runsHoldTheirLock},
	{name: "ReceiptsWellFormed", whole: rateReceiptsWellFormed},
	{name: "UsersAreCharged", whole: usersAreCharged},
	{name: "RoutesWellFormed", whole: routesWellFormed},
	{name: "DigestIsTheSum", whole: digestIsTheSum},
}

// CheckInvariants verifies that the state is consistent. On failure, it returns ErrInvariant wrapped
// with the invariant name and the offending values. It scans the entire state and is intended for
// tests, simulations and diagnostics.
func (e *Engine) CheckInvariants() error { return e.checkAll(invariants) }

// checkAll checks all invariants in a single pass over the records, because a large state does not fit
// in the CPU caches.
func (e *Engine) checkAll(list []invariant) error {
	if l, err := checkEach(e, cow.All(&e.locks), list, func(inv invariant) func(*Engine, *lock) error { return inv.lock }); err != nil {
		return fmt.Errorf("%w (lock %q)", err, l.path)
	}
	if w, err := checkEach(e, cow.All(&e.waiting), list, func(inv invariant) func(*Engine, *waiter) error { return inv.waiter }); err != nil {
		return fmt.Errorf("%w (waiter %d for %q)", err, w.id, w.path())
	}
	sessionCheck := func(inv invariant) func(*Engine, *session) error { return inv.session }
	if s, err := checkEach(e, cow.All(&e.sessions), list, sessionCheck); err != nil {
		return fmt.Errorf("%w (session %d)", err, s.id)
	}
	for _, inv := range list {
		if inv.whole == nil {
			continue
		}
		if err := inv.whole(e); err != nil {
			return fmt.Errorf("%w: %s: %w", ErrInvariant, inv.name, err)
		}
	}
	return nil
}

// checkEach checks all records of one type and returns the first that violates an invariant.
func checkEach[K, R any](e *Engine, records iter.Seq2[K, *R], list []invariant, rule func(invariant) func(*Engine, *R) error) (*R, error) {
	list = slices.DeleteFunc(slices.Clone(list), func(inv invariant) bool { return rule(inv) == nil })
	for _, r := range records {
		for _, inv := range list {
			if err := rule(inv)(e, r); err != nil {
				return r, fmt.Errorf("%w: %s: %w", ErrInvariant, inv.name, err)
			}
		}
	}
	return nil, nil
}

func violated(format string, args ...any) error { return fmt.Errorf(format, args...) }

func wholeWithinLimits(e *Engine) error {
	if cow.Len(&e.sessions)-e.leases > int(e.limits.Sessions) || cow.Len(&e.locks) > int(e.limits.Locks) {
		return violated("%d sessions, %d locks", cow.Len(&e.sessions), cow.Len(&e.locks))
	}
	return nil
}

// leadershipNotFromTheFuture checks that the leader's term and start time are not ahead of the last entry.
func leadershipNotFromTheFuture(e *Engine) error {
	if e.leadership.StartedAt > e.time {
		return violated("leadership began at %d, now %d", e.leadership.StartedAt, e.time)
	}
	if e.leadership.Term > e.term {
		return violated("leadership of term %d in term %d", e.leadership.Term, e.term)
	}
	return nil
}

// modesCounted checks that each lock's cached mode, permit and waiter counts match its contents,
// including intents from descendants.
func modesCounted(e *Engine) error {
	announced, wanted := e.announcedModes(), map[string]int{}
	for _, w := range cow.All(&e.waiting) {
		for _, p := range w.places {
			if w.wanted(p.path) != nil {
				wanted[p.path]++
			}
		}
	}
	type counts struct {
		granted mode.Counts
		taken   uint32
		kept    uint32
		wanted  int
	}
	for path, l := range cow.All(&e.locks) {
		stored := counts{granted: l.granted, taken: l.taken, kept: l.kept}
		actual := counts{granted: announced[path], wanted: wanted[path]}
		for g := range l.holders.all() {
			actual.granted.Add(g.mode)
			actual.taken += g.terms().permits
			if g.terms().revocation == 0 {
				actual.kept += g.terms().permits
			}
		}
		if l.line != nil {
			stored.wanted = l.line.wanted
			for _, c := range cow.All(&l.line.lockDelays) {
				actual.granted.Add(c.Mode)
				actual.taken += c.Permits
			}
		}
		if stored != actual {
			return violated("lock %q has stored counts %v, want %v", path, stored, actual)
		}
		if l.of != 0 && l.requests() == 0 {
			return violated("lock %q is not in use but has %d permits", path, l.of)
		}
	}
	return nil
}

// announcedModes counts, for each path, the intents of the grants and lock delays below it.
func (st *state) announcedModes() map[string]mode.Counts {
	announced := map[string]mode.Counts{}
	for path, l := range cow.All(&st.locks) {
		if !st.rulesOf(path).Hierarchy {
			continue
		}
		for up := range lockpath.Ancestors(path) {
			counts := announced[up]
			for p := range l.holdings {
				counts.Add(mode.Intent(p.mode))
			}
			announced[up] = counts
		}
	}
	return announced
}

// deadlinesIndexed checks that every expiring grant and every lock delay is in the deadline index.
func deadlinesIndexed(e *Engine, l *lock) error {
	for g := range l.holders.all() {
		if g.terms().until == 0 {
			continue
		}
		item, found := cow.Get(&e.due, dueKey{g.terms().until, g.since()})
		if !found || item.kind != dueHold || item.token != g.token || item.path != l.path {
			return violated("the hold of token %d is not indexed", g.token)
		}
	}
	if l.line == nil {
		return nil
	}
	for _, c := range cow.All(&l.line.lockDelays) {
		if item, found := cow.Get(&e.due, dueKey{c.ExpiresAt, c.since}); !found || item.kind != dueLockDelay || item.token != c.Token {
			return violated("the lock delay of token %d is not indexed", c.Token)
		}
	}
	return nil
}

func (l *lock) deadlines() int {
	n := 0
	for g := range l.holders.all() {
		if g.terms().until != 0 {
			n++
		}
	}
	if l.line == nil {
		return n
	}
	return n + cow.Len(&l.line.lockDelays)
}

// indexesMatchTheState checks that the indexes match what Restore would build.
func indexesMatchTheState(e *Engine) error {
	if used := e.countUsedLocks(); used != e.usedLocks {
		return violated("%d locks are in use, but %d are counted", used, e.usedLocks)
	}
	var grants, waiters uint64
	deadlines, ending := 0, 0
	for _, l := range cow.All(&e.locks) {
		grants += uint64(l.holders.len())
		deadlines += l.deadlines()
	}
	for _, w := range cow.All(&e.waiting) {
		waiters++
		if w.deadline != 0 {
			deadlines++
		}
	}
	keys := 0
	for _, s := range cow.All(&e.sessions) {
		if s.state == SessionExpired {
			ending++
		}
		if s.lease != nil && s.lease.claimBy != 0 {
			deadlines++
		}
		if s.isKey() {
			keys++
		} else if e.secretsOf(s)[s.secretHash] != s.id {
			return violated("session %d is missing from the secret index", s.id)
		}
	}
	if grants != e.grants || waiters != e.waiters || deadlines != cow.Len(&e.due) ||
		ending != cow.Len(&e.ending) || len(e.bySecret)+e.leases != cow.Len(&e.sessions) || len(e.leaseBySecret)+keys != e.leases {
		return violated("grants %d/%d, waiters %d/%d, deadlines %d/%d, ending sessions %d/%d, secrets %d/%d",
			grants, e.grants, waiters, e.waiters, deadlines, cow.Len(&e.due),
			ending, cow.Len(&e.ending), cow.Len(&e.sessions), len(e.bySecret))
	}
	return nil
}

// digestIsTheSum checks that the incrementally updated digest equals one computed from scratch.
func digestIsTheSum(e *Engine) error {
	var buf []byte
	buf = appendHeader(buf[:0], &e.state)
	sum := fingerprint.Of(seedHeader, buf)
	for _, s := range cow.All(&e.sessions) {
		buf = appendSession(buf[:0], s)
		sum += fingerprint.Of(seedSession, buf)
	}
	for _, l := range cow.All(&e.locks) {
		sum += lockFingerprint(&buf, l, l.recomputeHoldingsSum())
	}
	for _, w := range cow.All(&e.waiting) {
		buf = appendWaiter(buf[:0], w)
		sum += fingerprint.Of(seedWaiter, buf)
	}
	for l, principal := range cow.All(&e.left) {
		sum += fingerprint.Of(seedLeft, appendLeftover(buf[:0], l, principal))
	}
	for d, r := range cow.All(&e.pendingChecks) {
		sum += fingerprint.Of(seedPendingCheck, appendPendingCheck(buf[:0], d, r))
	}
	for _, r := range e.receipts.All() {
		sum += e.receiptStore.receiptSum(r)
	}
	for _, r := range cow.All(&e.records) {
		sum += fingerprint.Of(seedKeyed, writer(buf[:0]).keyedRecord(r).data)
	}
	for _, r := range e.rateReceipts.All() {
		sum += e.rateLimiter.rateReceiptSum(r)
	}
	if e.acl != nil {
		sum += fingerprint.Of(seedACL, appendACL(buf[:0], e.acl))
	}
	if kept := e.Digest(); kept != sum {
		return violated("stored digest %016x, recomputed %016x", kept, sum)
	}
	return nil
}

func (l *lock) recomputeHoldingsSum() (sum uint64) {
	for g := range l.holders.all() {
		sum += g.fingerprint()
	}
	if l.line != nil {
		for _, c := range cow.All(&l.line.lockDelays) {
			sum += c.fingerprint()
		}
	}
	return sum
}
