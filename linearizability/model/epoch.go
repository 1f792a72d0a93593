package model

import (
	"math"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// StartEpoch starts a new epoch from the current state, as a restore does.
//
// Existing sessions cannot be resumed. They are removed if they hold no locks, and otherwise left to
// expire. Waiters are discarded. Persistent grants, lock delays, values and rules are preserved. New
// grants fence out all earlier tokens.
//
// Hold limits may have been extended after the backup was taken. To be safe, a session's grants are
// kept for at least the session TTL, and a lease is kept for at least the longest TTL that it has had.
// Restored leases can be released but not extended.
func (s *Service) StartEpoch(e history.Epoch) {
	s.lastToken = e.FirstToken - 1
	s.wasRestored = true
	s.clusterVersion, s.restoredAtMs = max(s.clusterVersion, restoreTimeVersion), e.RestoredAtMs
	s.suspendRoutesAfterRestore(e)
	for id, sess := range s.sessions {
		if len(sess.grants) == 0 {
			delete(s.sessions, id)
			s.endedSessions = slices.DeleteFunc(s.endedSessions, func(other *session) bool { return other == sess })
			continue
		}
		if sess.lease == nil {
			sess.enterNewEpoch()
			s.extendHoldLimits(sess, sess.ttl)
		}
	}
	s.leases = filter(s.leases, func(sess *session) bool { return len(sess.grants) > 0 })
	for _, sess := range s.leases {
		sess.recordLeaseLoss(history.EndBroken)
		sess.lease.claimDeadline = 0
		s.extendHoldLimits(sess, max(sess.ttl, sess.lease.longestHoldLimit, e.MinLeaseHold))
	}
	for _, r := range s.limiterAndRunRecords {
		r.waiters = nil
	}
	s.dirtyLocks = nil
	s.requeueScan = waiterScan{}
	s.requeueNeedsDeadlockCheck = false
	clear(s.deadlockChecksByOwner)
	for _, l := range s.locks {
		l.minFencingFloor, l.queue = s.lastToken, nil
		s.deleteLockIfUnused(l)
	}
}

// enterNewEpoch detaches a session from its client and restarts its TTL, because heartbeats may have
// continued until the restore.
func (sess *session) enterNewEpoch() {
	if sess.state == history.SessionJeopardy {
		sess.state = history.SessionAlive
	}
	sess.unresponsiveTime = 0
	sess.secretHash = "" // prevents any client from resuming the session
	sess.ackedSequence = sess.lastSequence
	clear(sess.cachedResponses)
	sess.waitOutcomes, sess.waiters = nil, nil
}

// extendHoldLimits extends the hold limits of the session's grants so that none expires sooner than d from now.
func (s *Service) extendHoldLimits(sess *session, d time.Duration) {
	for _, g := range sess.grants {
		if g.expiresAt != 0 {
			g.expiresAt = max(g.expiresAt, s.deadlineAfter(d))
		}
	}
}

// restoreTimeVersion is the first cluster version that has a restore time.
const restoreTimeVersion = 2

func isInvalidRaiseRestoreTime(c *history.Command) bool { return c.RestoredAtMs > math.MaxUint32*1000 }

func (s *Service) raiseRestoreTime(_ *session, c *history.Command) history.Result {
	if s.clusterVersion < restoreTimeVersion {
		return s.reject(history.ReasonRouteConflict)
	}
	s.restoredAtMs = max(s.restoredAtMs, c.RestoredAtMs)
	return s.doneResult()
}

// MayPrecedeRestore reports whether a run ID is a scheduled time that could have started before a restore
// at the given time, which is 0 if there was none. Jobs may start a minute early.
func MayPrecedeRestore(id string, restoredAtMs uint64) bool {
	return restoredAtMs != 0 && isScheduledRun(id) && ParseScheduledTime(id).Sub(time.UnixMilli(int64(restoredAtMs))) <= time.Minute
}
