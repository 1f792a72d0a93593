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
	checkLock    func(*Engine, *lock) error
	checkWaiter  func(*Engine, *waiter) error
	checkSession func(*Engine, *session) error
	checkState   func(*Engine) error
	// ensuredByRestore marks invariants that Restore already guarantees when it indexes grants. Restore
	// skips them because the random lookup per grant would dominate startup time.
	ensuredByRestore bool
}

var invariants = []invariant{
	{name: "HoldersCompatible", checkLock: checkHoldersCompatible},
	{name: "TokensStrictlyIncrease", checkLock: checkTokensIncrease},
	{name: "FloorsCoverConflictingGrants", checkLock: checkTokenFloors},
	{name: "OneGrantPerOwner", checkLock: checkOneGrantPerOwner},
	{name: "ConversionsHaveGrants", checkLock: checkQueuedConversions},
	{name: "NoOvertaking", checkLock: checkFIFOGrantOrder},
	{name: "NoGrantableWaiter", checkWaiter: checkNoGrantableWaiter},
	{name: "WaitersFollowRoutes", checkWaiter: checkWaiterRoutes},
	{name: "WaitersInTheirQueues", checkWaiter: checkWaiterQueued},
	{name: "PendingChecksHaveWaiters", checkState: checkPendingDeadlockChecks},
	{name: "NoIdleRecords", checkLock: checkLockNotEmpty},
	{name: "ValuesWellFormed", checkLock: checkValueWellFormed},
	{name: "ValuesCounted", checkState: checkValueTotals},
	{name: "RequestsHaveLiveSessions", checkLock: checkHolderSessions, ensuredByRestore: true},
	{name: "RequestsHaveLiveSessions", checkWaiter: checkWaiterSession},
	{name: "RevocationsNameGrants", checkLock: checkRevocationsIndexed},
	{name: "OwnerlessGrantsArePersistent", checkLock: checkOrphansArePersistent},
	{name: "RevocationsHaveGrants", checkSession: checkRevocationsHaveGrants},
	{name: "SessionIndexMatchesLocks", checkSession: checkSessionIndex, ensuredByRestore: true},
	{name: "SequencesStayInWindow", checkSession: checkResponsesInWindow},
	{name: "OutcomesInOrder", checkSession: checkWaitOutcomeOrder},
	{name: "SessionsWellFormed", checkSession: checkSessionWellFormed},
	{name: "LeasesWellFormed", checkSession: checkLeaseWellFormed},
	{name: "ReceiptsWellFormed", checkState: checkRequestReceipts},
	{name: "NoFutureTimestamps", checkLock: checkLockTimestamps},
	{name: "NoFutureTimestamps", checkWaiter: checkWaiterTimestamps},
	{name: "NoFutureTimestamps", checkSession: checkSessionTimestamps},
	{name: "WithinLimits", checkLock: checkLockLimits},
	{name: "WithinLimits", checkSession: checkSessionLimits},
	{name: "WithinLimits", checkState: checkClusterLimits},
	{name: "NoFutureLeadership", checkState: checkLeadershipTimestamps},
	{name: "ModesCounted", checkState: checkModeCounts},
	{name: "DeadlinesIndexed", checkLock: checkLockDeadlinesIndexed, ensuredByRestore: true},
	{name: "DeadlinesIndexed", checkWaiter: checkWaitDeadlineIndexed},
	{name: "IndexesMatchTheState", checkState: checkIndexes},
	{name: "RecordsWellFormed", checkState: checkKeyedRecords},
	{name: "RunsHoldTheirLock", checkState: checkJobRunsHoldLocks},
	{name: "ReceiptsWellFormed", checkState: checkRateReceipts},
	{name: "UsageMatchesState", checkState: checkUsageTotals},
	{name: "RoutesWellFormed", checkState: checkRoutingTable},
	{name: "DigestMatchesState", checkState: checkDigest},
}

// CheckInvariants verifies that the state is consistent. On failure, it returns ErrInvariantViolated wrapped
// with the invariant name and the offending values. It scans the entire state and is intended for
// tests, simulations and diagnostics.
func (e *Engine) CheckInvariants() error { return e.checkInvariantList(invariants) }

// checkInvariantList checks all invariants in a single pass over the records, because a large state does not fit
// in the CPU caches.
func (e *Engine) checkInvariantList(list []invariant) error {
	if l, err := checkEachRecord(e, cow.All(&e.locks), list,
		func(inv invariant) func(*Engine, *lock) error { return inv.checkLock }); err != nil {
		return fmt.Errorf("%w (lock %q)", err, l.path)
	}
	if w, err := checkEachRecord(e, cow.All(&e.waitersByID), list,
		func(inv invariant) func(*Engine, *waiter) error { return inv.checkWaiter }); err != nil {
		return fmt.Errorf("%w (waiter %d for %q)", err, w.id, w.firstPath())
	}
	sessionCheck := func(inv invariant) func(*Engine, *session) error { return inv.checkSession }
	if s, err := checkEachRecord(e, cow.All(&e.sessions), list, sessionCheck); err != nil {
		return fmt.Errorf("%w (session %d)", err, s.id)
	}
	for _, inv := range list {
		if inv.checkState == nil {
			continue
		}
		if err := inv.checkState(e); err != nil {
			return fmt.Errorf("%w: %s: %w", ErrInvariantViolated, inv.name, err)
		}
	}
	return nil
}

// checkEachRecord checks all records of one type and returns the first that violates an invariant.
func checkEachRecord[K, R any](e *Engine, records iter.Seq2[K, *R], list []invariant, rule func(invariant) func(*Engine, *R) error) (*R,
	error,
) {
	list = slices.DeleteFunc(slices.Clone(list), func(inv invariant) bool { return rule(inv) == nil })
	for _, r := range records {
		for _, inv := range list {
			if err := rule(inv)(e, r); err != nil {
				return r, fmt.Errorf("%w: %s: %w", ErrInvariantViolated, inv.name, err)
			}
		}
	}
	return nil, nil
}

func violationf(format string, args ...any) error { return fmt.Errorf(format, args...) }

func checkClusterLimits(e *Engine) error {
	if cow.Len(&e.sessions)-e.leaseCount > int(e.limits.Sessions) || cow.Len(&e.locks) > int(e.limits.Locks) {
		return violationf("%d sessions, %d locks", cow.Len(&e.sessions), cow.Len(&e.locks))
	}
	return nil
}

// checkLeadershipTimestamps checks that the leader's term and start time are not ahead of the last entry.
func checkLeadershipTimestamps(e *Engine) error {
	if e.leadership.StartedAt > e.logTime {
		return violationf("leadership began at %d, now %d", e.leadership.StartedAt, e.logTime)
	}
	if e.leadership.Term > e.appliedTerm {
		return violationf("leadership of term %d in term %d", e.leadership.Term, e.appliedTerm)
	}
	return nil
}

// checkModeCounts checks that each lock's cached mode, permit and waiter counts match its contents,
// including intents from descendants.
func checkModeCounts(e *Engine) error {
	announced, wanted := e.countIntents(), map[string]int{}
	for _, w := range cow.All(&e.waitersByID) {
		for _, p := range w.queueSlots {
			if w.lockRequestFor(p.path) != nil {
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
		stored := counts{granted: l.heldModes, taken: l.usedPermits, kept: l.unrevokedPermits}
		actual := counts{granted: announced[path], wanted: wanted[path]}
		for g := range l.holders.all() {
			actual.granted.Add(g.mode)
			actual.taken += g.extras().permits
			if g.extras().revocationNumber == 0 {
				actual.kept += g.extras().permits
			}
		}
		if l.queue != nil {
			stored.wanted = l.queue.directWaiterCount
			for _, c := range cow.All(&l.queue.lockDelays) {
				actual.granted.Add(c.Mode)
				actual.taken += c.Permits
			}
		}
		if stored != actual {
			return violationf("lock %q has stored counts %v, want %v", path, stored, actual)
		}
		if l.totalPermits != 0 && l.requestCount() == 0 {
			return violationf("lock %q is not in use but has %d permits", path, l.totalPermits)
		}
	}
	return nil
}

func (st *state) countIntents() map[string]mode.Counts {
	announced := map[string]mode.Counts{}
	for path, l := range cow.All(&st.locks) {
		if !st.effectiveRules(path).Hierarchy {
			continue
		}
		for ancestor := range lockpath.Ancestors(path) {
			counts := announced[ancestor]
			for p := range l.grantsAndDelays {
				counts.Add(mode.Intent(p.mode))
			}
			announced[ancestor] = counts
		}
	}
	return announced
}

// checkLockDeadlinesIndexed checks that every expiring grant and every lock delay is in the deadline index.
func checkLockDeadlinesIndexed(e *Engine, l *lock) error {
	for g := range l.holders.all() {
		if g.extras().expiresAt == 0 {
			continue
		}
		item, found := cow.Get(&e.deadlines, deadlineKey{g.extras().expiresAt, g.position()})
		if !found || item.kind != deadlineHold || item.token != g.token || item.path != l.path {
			return violationf("the hold of token %d is not indexed", g.token)
		}
	}
	if l.queue == nil {
		return nil
	}
	for _, c := range cow.All(&l.queue.lockDelays) {
		if item, found := cow.Get(&e.deadlines, deadlineKey{c.ExpiresAt, c.startPosition}); !found ||
			item.kind != deadlineLockDelay || item.token != c.Token {
			return violationf("the lock delay of token %d is not indexed", c.Token)
		}
	}
	return nil
}

func (l *lock) deadlineCount() int {
	n := 0
	for g := range l.holders.all() {
		if g.extras().expiresAt != 0 {
			n++
		}
	}
	if l.queue == nil {
		return n
	}
	return n + cow.Len(&l.queue.lockDelays)
}

// checkIndexes checks that the indexes match what Restore would build.
func checkIndexes(e *Engine) error {
	if used := e.countUsedLocks(); used != e.usedLockCount {
		return violationf("%d locks are in use, but %d are counted", used, e.usedLockCount)
	}
	var grants, waiters uint64
	deadlines, ending := 0, 0
	for _, l := range cow.All(&e.locks) {
		grants += uint64(l.holders.len())
		deadlines += l.deadlineCount()
	}
	for _, w := range cow.All(&e.waitersByID) {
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
		if s.lease != nil && s.lease.claimDeadline != 0 {
			deadlines++
		}
		if s.isKey() {
			keys++
		} else if e.secretIndexFor(s)[s.secretHash] != s.id {
			return violationf("session %d is missing from the secret index", s.id)
		}
	}
	if grants != e.grantCount || waiters != e.waiterCount || deadlines != cow.Len(&e.deadlines) ||
		ending != cow.Len(&e.endingSessions) || len(e.sessionsBySecret)+e.leaseCount != cow.Len(&e.sessions) ||
		len(e.leasesBySecret)+keys != e.leaseCount {
		return violationf("grants %d/%d, waiters %d/%d, deadlines %d/%d, ending sessions %d/%d, secrets %d/%d",
			grants, e.grantCount, waiters, e.waiterCount, deadlines, cow.Len(&e.deadlines),
			ending, cow.Len(&e.endingSessions), cow.Len(&e.sessions), len(e.sessionsBySecret))
	}
	return nil
}

// checkDigest checks that the incrementally updated digest equals one computed from scratch.
func checkDigest(e *Engine) error {
	var buf []byte
	buf = appendSnapshotHeader(buf[:0], &e.state)
	sum := fingerprint.Of(hashSeedHeader, buf)
	for _, s := range cow.All(&e.sessions) {
		buf = appendSession(buf[:0], s)
		sum += fingerprint.Of(hashSeedSession, buf)
	}
	for _, l := range cow.All(&e.locks) {
		sum += lockFingerprint(&buf, l, l.rehashGrantsAndDelays())
	}
	for _, w := range cow.All(&e.waitersByID) {
		buf = appendWaiter(buf[:0], w)
		sum += fingerprint.Of(hashSeedWaiter, buf)
	}
	for l, principal := range cow.All(&e.orphanCreators) {
		sum += fingerprint.Of(hashSeedOrphan, appendOrphan(buf[:0], l, principal))
	}
	for d, r := range cow.All(&e.deadlockChecks) {
		sum += fingerprint.Of(hashSeedDeadlockCheck, appendDeadlockCheck(buf[:0], d, r))
	}
	for _, r := range e.requestReceipts.All() {
		sum += e.receiptStore.receiptFingerprint(r)
	}
	for _, r := range cow.All(&e.keyedRecords) {
		sum += fingerprint.Of(hashSeedKeyedRecord, newEncoder(buf[:0]).keyedRecord(r).data)
	}
	for _, r := range e.rateReceipts.All() {
		sum += e.rateLimiter.rateReceiptFingerprint(r)
	}
	if e.storesRestoreTime() {
		sum += fingerprint.Of(hashSeedRestoreTime, appendRestoreTime(buf[:0], &e.state))
	}
	if e.acl != nil {
		sum += fingerprint.Of(hashSeedACL, appendACL(buf[:0], e.acl))
	}
	if stored := e.Digest(); stored != sum {
		return violationf("stored digest %016x, recomputed %016x", stored, sum)
	}
	return nil
}

func (l *lock) rehashGrantsAndDelays() (sum uint64) {
	for g := range l.holders.all() {
		sum += g.fingerprint()
	}
	if l.queue != nil {
		for _, c := range cow.All(&l.queue.lockDelays) {
			sum += c.fingerprint()
		}
	}
	return sum
}
