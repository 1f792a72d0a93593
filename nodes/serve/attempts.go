package serve

import (
	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/nodes/group/replica"
)

// tryLockStats returns the recent try-lock counts for a path, or nil if there are none. The caller must
// have checked that the principal can read the lock.
func (req *request) tryLockStats(path string) *lockstepv1.Attempts {
	if req.leadership == nil {
		return nil
	}
	c := req.server.tryLockTracker.PathCounts(path, req.readView.logTime)
	if c.Rejected == 0 && c.RejectionStreakStart == 0 {
		return nil
	}
	return &lockstepv1.Attempts{Granted: c.Granted, Rejected: c.Rejected, RejectedSinceNs: uint64(c.RejectionStreakStart)}
}

func (s *Server) countTryLocks(e *engine.Engine, a *replica.AppliedEntry) {
	s.tryLockTracker.RecordEvents(a.Outcome.Events)
	for i, result := range a.Outcome.Results {
		r, rejected := result.(*engine.Rejected)
		if !rejected || r.Reason != engine.ReasonHeld || s.leaderTracker.Current() == nil {
			continue
		}
		switch c := a.Entry.Commands[i].(type) {
		case *engine.Acquire:
			session, _ := e.Session(c.Session)
			first := engine.LockRequest{Path: c.Path, Mode: c.Mode, Permits: c.Permits, TotalPermits: c.TotalPermits}
			s.recordFailedTryLock(session.Principal, findContestedLock(first, c.AdditionalLocks, r.Holder), e.Time())
		case *engine.AcquireLease:
			first := engine.LockRequest{Path: c.Path, Mode: c.Mode, Permits: c.Permits, TotalPermits: c.TotalPermits}
			s.recordFailedTryLock(c.Principal, findContestedLock(first, c.AdditionalLocks, r.Holder), e.Time())
		}
	}
}

// findContestedLock returns the requested lock that conflicts with holder, or the first lock if
// there is no holder.
func findContestedLock(first engine.LockRequest, others []engine.LockRequest, holder *engine.Grant) engine.LockRequest {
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

type keyBitmap [engine.MaxKeysPerRequest / 8]byte

func (b *keyBitmap) set(i int)      { b[i/8] |= 1 << (i % 8) }
func (b *keyBitmap) has(i int) bool { return b[i/8]&(1<<(i%8)) != 0 }

func attemptedKeys(m *lockstepv1.ChangeKeys) (bits keyBitmap) {
	for i, k := range m.GetKeys() {
		if k.GetIsAcquireAttempt() && i < engine.MaxKeysPerRequest { // the request may be invalid
			bits.set(i)
		}
	}
	return bits
}

// countFailedTryLocks counts the keys that the caller failed to acquire. Most of these requests
// never reach the log.
func (c *keyChangeRequest) countFailedTryLocks(response *engine.Keys) {
	for i := range response.Keys {
		state, change := &response.Keys[i], &c.keysCommand.Keys[i]
		acquired := response.Changed && change.Action != 0
		if !c.attemptedKeys.has(i) || acquired || state.Token == 0 && !state.Blocked {
			continue
		}
		if c.conn.currentAccess(c.server).permissions.Allows(authz.Acquire, change.Path) { // read-only clients must not be able to trigger alerts
			c.server.recordFailedTryLock(c.Principal(), engine.LockRequest{Path: change.Path, Mode: engine.Exclusive}, response.Time)
		}
	}
}

func (s *Server) recordFailedTryLock(principal string, want engine.LockRequest, now engine.LogTime) {
	s.tryLockTracker.RecordRejection(principal, want, now)
	if s.requestMeter != nil {
		s.requestMeter.RecordFailedTryLock(want.Path)
	}
}
