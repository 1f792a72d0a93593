package model

import (
	"time"

	"lockstep/linearizability/history"
)

// trackDeadline lowers earliestDeadline to the given log time. It does nothing if the time is 0.
func (s *Service) trackDeadline(at time.Duration) {
	if at != 0 && (s.earliestDeadline == 0 || at < s.earliestDeadline) {
		s.earliestDeadline = at
	}
}

// pendingDeadline is a pending deadline. Exactly one of the pointer fields is set.
type pendingDeadline struct {
	dueAt           time.Duration
	createdPosition history.Position
	grant           *grant
	waiter          *waiter
	lockDelay       *lockDelay
	unclaimedLease  *session
}

// fireDueDeadlines processes expired deadlines in order, up to the per-entry limits. Equal deadlines are
// processed in the order in which they were created.
func (s *Service) fireDueDeadlines() {
	for n := uint32(0); s.earliestDeadline != 0 && s.earliestDeadline <= s.now && n < s.limits.DeadlinesPerEntry && s.workBudget > 0; n++ {
		d := s.nextDeadline()
		s.earliestDeadline = d.dueAt
		switch {
		case d.dueAt == 0, d.dueAt > s.now:
		case d.grant != nil:
			s.chargeWork(d.grant.lock.pathDepth())
			s.endGrant(d.grant, history.EndHoldExpired)
		case d.waiter != nil:
			s.evictWaiter(d.waiter, history.EndWaitTimedOut)
		case d.unclaimedLease != nil:
			s.expireUnclaimedLease(d.unclaimedLease)
		default:
			s.chargeWork(d.lockDelay.lock.pathDepth())
			s.endLockDelay(d.lockDelay)
			s.grantUnblockedWaiters()
		}
	}
}

// nextDeadline returns the earliest deadline, or the zero value if there is none.
func (s *Service) nextDeadline() (next pendingDeadline) {
	consider := func(d pendingDeadline) {
		if d.dueAt != 0 && (next.dueAt == 0 || d.dueAt < next.dueAt ||
			d.dueAt == next.dueAt && d.createdPosition.Compare(next.createdPosition) < 0) {
			next = d
		}
	}
	for _, l := range s.locks {
		for _, g := range l.holders {
			consider(pendingDeadline{dueAt: g.expiresAt, createdPosition: g.grantPosition, grant: g})
		}
		for _, w := range l.queue {
			consider(pendingDeadline{dueAt: w.deadline, createdPosition: w.queuedPosition, waiter: w})
		}
		for _, delay := range l.lockDelays {
			consider(pendingDeadline{dueAt: delay.expiresAt, createdPosition: delay.startPosition, lockDelay: delay})
		}
	}
	for _, sess := range s.leases { // lease deadlines fire last in a tie
		if at := sess.lease.claimDeadline; at != 0 && (next.dueAt == 0 || at < next.dueAt) {
			next = pendingDeadline{dueAt: at, unclaimedLease: sess}
		}
	}
	return next
}

// remainingHoldTime returns the time left until a hold limit expires, or 0 if it is unset or expired.
func (s *Service) remainingHoldTime(expiresAt time.Duration) time.Duration {
	return max(expiresAt-s.now, 0)
}
