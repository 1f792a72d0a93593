package oracle

import (
	"time"

	"lockstep/linearizability/history"
)

// maxValidityTracker tracks the longest validity that each holder could have been given. A restore must keep
// grants that long, because they may have been renewed after the backup. This needs an explicit check
// because simulated restores do not lose entries.
type maxValidityTracker struct {
	logTime     time.Duration
	sessionTTLs map[uint64]time.Duration
	// holdersByToken contains session or lease IDs. maxHoldLimits is the longest hold limit that each
	// lease has had.
	holdersByToken map[uint64]uint64
	maxHoldLimits  map[uint64]time.Duration
}

func newMaxValidityTracker() *maxValidityTracker {
	return &maxValidityTracker{
		sessionTTLs: map[uint64]time.Duration{}, holdersByToken: map[uint64]uint64{}, maxHoldLimits: map[uint64]time.Duration{},
	}
}

func (t *maxValidityTracker) applyEntry(e history.Entry) {
	t.logTime = max(t.logTime, e.Time)
	for _, r := range e.Results {
		if r.Kind == history.ResultOpened {
			t.sessionTTLs[r.Session] = r.TTL
		}
	}
	for _, c := range e.Changes {
		switch c.Kind { //nolint:exhaustive // other changes do not affect holds
		case history.ChangeGranted, history.ChangeExtended, history.ChangeConverted:
			delete(t.holdersByToken, c.PreviousToken)
			t.holdersByToken[c.Token] = c.Session
			t.maxHoldLimits[c.Session] = max(t.maxHoldLimits[c.Session], c.ExpiresAt-t.logTime)
		case history.ChangeGrantEnded, history.ChangeOrphaned:
			delete(t.holdersByToken, c.Token)
		}
	}
}

// minDeadlinesAfterRestore returns the earliest time at which each grant may expire after a
// restore, keyed by token.
func (t *maxValidityTracker) minDeadlinesAfterRestore(e history.Epoch) map[uint64]time.Duration {
	deadlines := map[uint64]time.Duration{}
	for token, holder := range t.holdersByToken {
		if ttl, isSession := t.sessionTTLs[holder]; isSession {
			deadlines[token] = t.logTime + ttl
		} else {
			deadlines[token] = t.logTime + max(t.maxHoldLimits[holder], e.MinLeaseHold)
		}
	}
	return deadlines
}

// applyRestore updates the deadlines after a restore. It assumes the worst case, in which every session and
// hold limit was renewed just before the old cluster stopped.
func (ec *earlyExpiryChecker) applyRestore(l history.Line, ttls, minDeadlines map[uint64]time.Duration) {
	for session, ttl := range ttls {
		if ec.acksBySession[session].expirySeq == 0 {
			ec.acksBySession[session] = sessionHeartbeatAck{seq: l.Seq, sentAt: l.At, ttl: ttl}
		}
	}
	for token, minDeadline := range minDeadlines {
		if current, hasHoldLimit := ec.holdDeadlines[token]; hasHoldLimit && current.at < minDeadline {
			ec.holdDeadlines[token] = recordedTime{l.Seq, minDeadline}
		}
	}
}
