package model

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// Renew starts a new epoch from the current state, as a restore does.
//
// Existing sessions cannot be resumed. They are removed if they hold no locks, and otherwise left to
// expire. Waiters are discarded. Persistent grants, lock delays, values and rules are preserved. New
// grants fence out all earlier tokens.
//
// Hold limits may have been extended after the backup was taken. To be safe, a session's grants are
// kept for at least the session TTL, and a lease is kept for at least the longest TTL that it has had.
// Restored leases can be released but not extended.
func (s *Service) Renew(e history.Epoch) {
	s.lastToken = e.FirstToken - 1
	s.restored = true
	s.unconfirm(e)
	for id, x := range s.sessions {
		if len(x.grants) == 0 {
			delete(s.sessions, id)
			s.ending = slices.DeleteFunc(s.ending, func(o *session) bool { return o == x })
			continue
		}
		if x.lease == nil {
			x.enterNewEpoch()
			s.keepHolds(x, x.ttl)
		}
	}
	s.leases = those(s.leases, func(x *session) bool { return len(x.grants) > 0 })
	for _, x := range s.leases {
		x.loses(history.EndBroken)
		x.lease.claimBy = 0
		s.keepHolds(x, max(x.ttl, x.lease.longest, e.MinLeaseHold))
	}
	for _, r := range s.records {
		r.pollers = nil
	}
	s.touched = nil
	s.requeueing = pass{}
	s.reordered = false
	clear(s.pendingChecks)
	for _, l := range s.locks {
		l.base, l.queue = s.lastToken, nil
		s.collect(l)
	}
}

// enterNewEpoch detaches a session from its client and restarts its TTL, because heartbeats may have
// continued until the restore.
func (x *session) enterNewEpoch() {
	if x.state == history.SessionJeopardy {
		x.state = history.SessionAlive
	}
	x.silence = 0
	x.secretHash = "" // prevents any client from resuming the session
	x.acked = x.lastSequence
	clear(x.responses)
	x.outcomes, x.waits = nil, nil
}

// keepHolds extends the hold limits of the session's grants so that none expires sooner than d from now.
func (s *Service) keepHolds(x *session, d time.Duration) {
	for _, g := range x.grants {
		if g.until != 0 {
			g.until = max(g.until, s.endOf(d))
		}
	}
}
