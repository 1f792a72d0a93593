package model

import (
	"time"

	"lockstep/linearizability/history"
)

// deadline records that something ends at a log time; 0 means never.
func (s *Service) deadline(at time.Duration) {
	if at != 0 && (s.soonest == 0 || at < s.soonest) {
		s.soonest = at
	}
}

// due is what ends at a deadline: exactly one of the four.
type due struct {
	at        time.Duration
	since     history.Position
	grant     *grant
	waiter    *waiter
	lockDelay *lockDelay
	unclaimed *session
}

// fireDue ends what is due, ordered by deadline and then by age, up to the limits of an entry.
func (s *Service) fireDue() {
	for n := uint32(0); s.soonest != 0 && s.soonest <= s.now && n < s.limits.DuePerEntry && s.moves > 0; n++ {
		d := s.nextDue()
		s.soonest = d.at
		switch {
		case d.at == 0, d.at > s.now:
		case d.grant != nil:
			s.spend(d.grant.lock.depth())
			s.endGrant(d.grant, history.EndHoldExpired)
		case d.waiter != nil:
			s.dismiss(d.waiter, history.EndWaitTimedOut)
		case d.unclaimed != nil:
			s.abandon(d.unclaimed)
		default:
			s.spend(d.lockDelay.lock.depth())
			s.reopen(d.lockDelay)
			s.settle()
		}
	}
}

// nextDue searches everything that has a deadline. It returns zero if nothing has one.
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
	for _, x := range s.leases { // they follow the other deadlines of the same time
		if at := x.lease.claimBy; at != 0 && (next.at == 0 || at < next.at) {
			next = due{at: at, unclaimed: x}
		}
	}
	return next
}

// remaining returns what is left of a hold, or 0 if there is no hold or it is over.
func (s *Service) remaining(until time.Duration) time.Duration { return max(until-s.now, 0) }
