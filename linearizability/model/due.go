package model

import (
	"time"

	"lockstep/linearizability/history"
)

// deadline notes that a deadline expires at the given log time. It does nothing if the time is 0.
func (s *Service) deadline(at time.Duration) {
	if at != 0 && (s.soonest == 0 || at < s.soonest) {
		s.soonest = at
	}
}

// due is a pending deadline. Exactly one of the pointer fields is set.
type due struct {
	at        time.Duration
	since     history.Position
	grant     *grant
	waiter    *waiter
	lockDelay *lockDelay
	unclaimed *session
}

// fireDue processes expired deadlines in order, up to the per-entry limits. Equal deadlines are
// processed in the order in which they were created.
func (s *Service) fireDue() {
	for n := uint32(0); s.soonest != 0 && s.soonest <= s.now && n < s.limits.DeadlinesPerEntry && s.moves > 0; n++ {
		d := s.nextDue()
		s.soonest = d.at
		switch {
		case d.at == 0, d.at > s.now:
		case d.grant != nil:
			s.spend(d.grant.lock.depth())
			s.endGrant(d.grant, history.EndHoldExpired)
		case d.waiter != nil:
			s.evictWaiter(d.waiter, history.EndWaitTimedOut)
		case d.unclaimed != nil:
			s.abandon(d.unclaimed)
		default:
			s.spend(d.lockDelay.lock.depth())
			s.reopen(d.lockDelay)
			s.settle()
		}
	}
}

// nextDue returns the earliest deadline, or the zero value if there is none.
func (s *Service) nextDue() (next due) {
	consider := func(d due) {
		if d.at != 0 && (next.at == 0 || d.at < next.at || d.at == next.at && d.since.Compare(next.since) < 0) {
			next = d
		}
	}
	for _, l := range s.locks {
		for _, g := range l.holders {
			consider(due{at: g.until, since: g.since, grant: g})
		}
		for _, w := range l.queue {
			consider(due{at: w.deadline, since: w.since, waiter: w})
		}
		for _, c := range l.lockDelays {
			consider(due{at: c.until, since: c.since, lockDelay: c})
		}
	}
	for _, x := range s.leases { // lease deadlines fire last in a tie
		if at := x.lease.claimBy; at != 0 && (next.at == 0 || at < next.at) {
			next = due{at: at, unclaimed: x}
		}
	}
	return next
}

// remaining returns the time left until a hold limit expires, or 0 if it is unset or expired.
func (s *Service) remaining(until time.Duration) time.Duration { return max(until-s.now, 0) }
