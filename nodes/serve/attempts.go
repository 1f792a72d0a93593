package serve

import (
	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/nodes/group/replica"
)

// attemptsAt returns the recent try-lock counts for a path, or nil if there are none. The caller must
// have checked that the principal can read the lock.
func (q *request) attemptsAt(path string) *lockstepv1.Attempts {
	if q.leadership == nil {
		return nil
	}
	c := q.server.attempts.Of(path, q.view.now)
	if c.Rejected == 0 && c.RejectedSince == 0 {
		return nil
	}
	return &lockstepv1.Attempts{Granted: c.Granted, Rejected: c.Rejected, RejectedSinceNs: uint64(c.RejectedSince)}
}

// countAttempts counts the grants and failed try-lock requests in a log entry.
func (s *Server) countAttempts(e *engine.Engine, a *replica.Applied) {
	s.attempts.Follow(a.Outcome.Events)
	for i, result := range a.Outcome.Results {
		r, rejected := result.(*engine.Rejected)
		if !rejected || r.Reason != engine.ReasonHeld || s.tracker.Current() == nil {
			continue
		}
		switch c := a.Entry.Commands[i].(type) {
		case *engine.Acquire:
			session, _ := e.Session(c.Session)
			first := engine.LockRequest{Path: c.Path, Mode: c.Mode, Permits: c.Permits, TotalPermits: c.TotalPermits}
			s.countRejection(session.Principal, contested(first, c.AdditionalLocks, r.Holder), e.Time())
		case *engine.AcquireLease:
			first := engine.LockRequest{Path: c.Path, Mode: c.Mode, Permits: c.Permits, TotalPermits: c.TotalPermits}
			s.countRejection(c.Principal, contested(first, c.AdditionalLocks, r.Holder), e.Time())
		}
	}
}

// contested returns the requested lock that conflicts with holder, or the first lock if there is no holder.
func contested(first engine.LockRequest, others []engine.LockRequest, holder *engine.Grant) engine.LockRequest {
	if holder == nil || holder.Path == first.Path {
		return first
	}
	for _, want := range others {
		if lockpath.Overlaps(want.Path, holder.Path) {
			return want
		}
	}
	return first
}

// keyBits is a bitmap indexed by a key's position in the request.
type keyBits [engine.MaxKeysPerRequest / 8]byte

func (b *keyBits) set(i int)      { b[i/8] |= 1 << (i % 8) }
func (b *keyBits) has(i int) bool { return b[i/8]&(1<<(i%8)) != 0 }

// attemptedKeys returns the set of keys that the request is trying to acquire.
func attemptedKeys(m *lockstepv1.ChangeKeys) (bits keyBits) {
	for i, k := range m.GetKeys() {
		if k.GetIsAcquireAttempt() && i < engine.MaxKeysPerRequest { // the request may be invalid
			bits.set(i)
		}
	}
	return bits
}

// countAttempts counts the keys that the caller failed to acquire. Most of these requests never reach the log.
func (c *keyChange) countAttempts(response *engine.Keys) {
	for i := range response.Keys {
		state, change := &response.Keys[i], &c.keys.Keys[i]
		got := response.Changed && change.Action != 0
		if !c.attempted.has(i) || got || state.Token == 0 && !state.Blocked {
			continue
		}
		if c.conn.lookUp(c.server).of.Allows(authz.Acquire, change.Path) { // read-only clients must not be able to trigger alerts
			c.server.countRejection(c.Principal(), engine.LockRequest{Path: change.Path, Mode: engine.Exclusive}, response.Time)
		}
	}
}

func (s *Server) countRejection(principal string, want engine.LockRequest, now engine.LogTime) {
	s.attempts.Reject(principal, want, now)
	if s.meter != nil {
		s.meter.AttemptRejected(want.Path)
	}
}
