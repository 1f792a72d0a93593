package engine

import "fmt"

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
	{name: "LocksOfTheLiving", lock: locksOfTheLiving},
	{name: "LocksOfTheLiving", waiter: waitersOfTheLiving},
	{name: "RevocationsNameGrants", lock: revocationsNameGrants},
	{name: "NobodysArePersistent", lock: ownerlessArePersistent},
	{name: "RevocationsAreAnswerable", session: revocationsAreAnswerable},
	{name: "SessionsOwnWhatTheyHold", session: sessionsOwnWhatTheyHold},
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
	{name: "DeadlinesIndexed", lock: deadlinesIndexed},
	{name: "DeadlinesIndexed", waiter: waitDeadlineIndexed},
	{name: "IndexesMatchTheState", whole: indexesMatchTheState},
	{name: "RecordsWellFormed", whole: recordsWellFormed},
	{name: "RunsHoldTheirLock", whole: runsHoldTheirLock},
	{name: "ReceiptsWellFormed", whole: rateReceiptsWellFormed},
	{name: "UsersAreCharged", whole: usersAreCharged},
	{name: "RoutesWellFormed", whole: routesWellFormed},
	{name: "DigestIsTheSum", whole: digestIsTheSum},
}

// CheckInvariants returns ErrInvariant, wrapped with the name of the rule and the offending values,
// for a state that no sequence of entries can produce. Its cost is proportional to the size of the
// state. It is meant for tests, simulations, Restore and diagnosis.
func (e *Engine) CheckInvariants() error {
	for _, inv := range invariants {
		if err := inv.check(e); err != nil {
			return fmt.Errorf("%w: %s: %w", ErrInvariant, inv.name, err)
		}
	}
	return nil
}

func (inv *invariant) check(e *Engine) error {
	switch {
	case inv.session != nil:
		for _, s := range e.sessions.All() {
			if err := inv.session(e, s); err != nil {
				return fmt.Errorf("session %d: %w", s.id, err)
			}
		}
	case inv.lock != nil:
		for _, l := range e.locks.All() {
			if err := inv.lock(e, l); err != nil {
				return fmt.Errorf("lock %q: %w", l.path, err)
			}
		}
	case inv.waiter != nil:
		for _, w := range e.waiting.All() {
			if err := inv.waiter(e, w); err != nil {
				return fmt.Errorf("waiter %d for %q: %w", w.id, w.path(), err)
			}
		}
	case inv.whole != nil:
		return inv.whole(e)
	}
	return nil
}

// violated returns an error with the values that violate an invariant.
func violated(format string, args ...any) error { return fmt.Errorf(format, args...) }

func wholeWithinLimits(e *Engine) error {
	if e.sessions.Len()-e.leases > int(e.limits.Sessions) || e.locks.Len() > int(e.limits.Locks) {
		return violated("%d sessions, %d locks", e.sessions.Len(), e.locks.Len())
	}
	return nil
}

// leadershipNotFromTheFuture: the leadership began no later than the last entry.
func leadershipNotFromTheFuture(e *Engine) error {
	if e.leadership.Began > e.time {
		return violated("leadership began at %d, now %d", e.leadership.Began, e.time)
	}
	if e.leadership.Term > e.term {
		return violated("leadership of term %d in term %d", e.leadership.Term, e.term)
	}
	return nil
}
