package model

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// Renew begins a new epoch with the state after the last entry.
//
// Nobody can continue a session of an earlier epoch. Sessions that hold nothing are gone, and those that
// hold locks stay until they expire. Waiting requests are gone. Persistent grants, lock delays, values and
// rules stay. Later tokens are above all earlier ones, and later grants exclude all earlier tokens.
// A lease may have been claimed and extended since, so it stays for its longest hold. It can be released, but not extended.
// A session's holds may have been extended, so they last for at least its TTL.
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
		s.keepHolds(x, max(x.ttl, x.lease.longest, e.Hold))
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

// enterNewEpoch leaves a session to its expiry. Its client may have sent heartbeats until the end of the epoch.
func (x *session) enterNewEpoch() {
	if x.state == history.SessionJeopardy {
		x.state = history.SessionAlive
	}
	x.silence = 0
	x.secretHash = "" // no client has such a secret
	x.acked = x.lastSequence
	clear(x.responses)
	x.outcomes, x.waits = nil, nil
}

// keepHolds lets no hold of a session or a lease end within d.
func (s *Service) keepHolds(x *session, d time.Duration) {
	for _, g := range x.grants {
		if g.until != 0 {
			g.until = max(g.until, s.endOf(d))
		}
	}
}
