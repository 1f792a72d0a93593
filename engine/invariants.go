package engine

import (
	"fmt"
	"iter"
	"slices"

	"lockstep/engine/cow"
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
	if e.leadership.Began > e.time {
		return violated("leadership began at %d, now %d", e.leadership.Began, e.time)
	}
	if e.leadership.Term > e.term {
		return violated("leadership of term %d in term %d", e.leadership.Term, e.term)
	}
	return nil
}
