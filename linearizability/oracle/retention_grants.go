package oracle

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// retainedGrant is a grant that clients must consider valid.
type retainedGrant struct {
	// endedAt is when the grant ended and revokedAt is when its revocation started, or 0 if that has
	// not happened.
	endedAt, revokedAt time.Duration
	hasHoldLimit       bool
	// session, owner and path identify the holder and the lock.
	session, owner uint64
	path           string
	// revocationID identifies the latest revocation. revocationAckedAt is when the client acknowledged
	// it, or 0 if it has not.
	revocationID      uint64
	revocationAckedAt time.Duration
	// holdLimits lists the hold limit deadlines reported to each client. A client uses whichever is
	// earliest on its clock, which may jump between responses.
	holdLimits map[string][]holdLimitValidity
	// extendedAt is when a client last received a successful extension. mayHaveExpired is set if the
	// hold limit may already have expired on the client's clock.
	extendedAt     time.Duration
	mayHaveExpired bool
	// These maps are keyed by worker. They record when each worker received the grant, whether it has
	// started releasing the grant, and how long it waits before releasing after a revocation.
	workerReceivedAt map[string]time.Duration
	releasingWorkers map[string]bool
	yieldDelays      map[string]time.Duration
}

// holdLimitValidity pairs a grant's client-side validity period with the log time at which its hold limit expires.
type holdLimitValidity struct {
	validityPeriod
	logDeadline time.Duration
}

// originalToken returns the token that a grant had before any conversions.
func (rc *retentionChecker) originalToken(token uint64) uint64 {
	return cmp.Or(rc.originalTokens[token], token)
}

func (rc *retentionChecker) ensureGrant(token uint64) *retainedGrant {
	token = rc.originalToken(token)
	g := rc.grants[token]
	if g == nil {
		g = &retainedGrant{
			holdLimits: map[string][]holdLimitValidity{}, workerReceivedAt: map[string]time.Duration{},
			releasingWorkers: map[string]bool{}, yieldDelays: map[string]time.Duration{},
		}
		rc.grants[token] = g
	}
	return g
}

// baseWorkerName strips the per-lock suffix that is added to a worker's name in a multi-lock release.
func baseWorkerName(worker string) string {
	if i := strings.LastIndexByte(worker, '.'); i >= 0 {
		return worker[:i]
	}
	return worker
}

// isSameWorker reports whether a release by releaser belongs to an acquisition by holder.
func isSameWorker(holder, releaser string) bool {
	return holder == releaser || holder == baseWorkerName(releaser)
}

func (rc *retentionChecker) recordHoldLimits(l history.Line, e history.Response) {
	request := rc.firstAttempts[clientRequestID{e.Client, e.Call}]
	record := func(g history.Grant, remaining time.Duration) {
		if g.ExpiresAt == 0 {
			return
		}
		period := validityPeriod{
			seq: request.seq, receivedAt: l.At, sentAt: request.sentAt, duration: time.Duration(float64(remaining) * rc.validHoldFraction),
		}
		retained := rc.ensureGrant(g.Token)
		if request.kind == history.CommandExtend {
			rc.dropSupersededHoldLimits(retained, e.Client, period, g.ExpiresAt)
		}
		retained.holdLimits[e.Client] = append(retained.holdLimits[e.Client], holdLimitValidity{period, g.ExpiresAt})
	}
	if r := e.Result; r.Kind == history.ResultOpened {
		s := rc.ensureServerSession(r.Session)
		s.minValidity, s.workStopMargin = r.TTL-r.Grace, r.Grace
	}
	if e.Result.Kind == history.ResultGranted {
		for _, g := range e.Result.Grants() {
			record(g, e.Result.HoldRemaining)
		}
	}
	if request.kind == history.CommandGetSession || request.isHoldTimeQuery {
		for i, g := range e.View.Grants {
			record(g, e.View.Remaining[i])
		}
	}
}

func (rc *retentionChecker) dropSupersededHoldLimits(g *retainedGrant, client string, period validityPeriod, deadline time.Duration) {
	g.holdLimits[client] = slices.DeleteFunc(g.holdLimits[client], func(old holdLimitValidity) bool {
		if old.logDeadline < deadline {
			g.extendedAt = period.receivedAt
			g.mayHaveExpired = g.mayHaveExpired || rc.minValidityLeft(client, old.validityPeriod, period.receivedAt) <= rc.maxRecordingLag
		}
		return old.logDeadline < deadline
	})
}

func (rc *retentionChecker) checkReportedValidity(l history.Line, e history.ValidityCheck) {
	s := rc.clientSessions[clientSessionKey{e.Client, e.Session}]
	g := rc.ensureGrant(e.Token)
	worker := e.Worker
	if s == nil || !s.isReturnedToApp || g.endedAt != 0 || g.releasingWorkers[worker] {
		return
	}
	if _, known := g.workerReceivedAt[worker]; !known {
		if !e.Held {
			return // no call has returned the grant to this worker
		}
		g.workerReceivedAt[worker] = l.At
	}
	period, remaining := rc.guaranteedValidity(e.Client, s.grantValidity, l.At)
	if g.hasHoldLimit {
		if len(g.holdLimits[e.Client]) == 0 || g.extendedAt != 0 && l.At <= g.extendedAt+rc.maxRecordingLag {
			return // the client may not have processed the response yet
		}
		for _, hold := range g.holdLimits[e.Client] {
			if holdRemaining := rc.minValidityLeft(e.Client, hold.validityPeriod, l.At); holdRemaining < remaining {
				period, remaining = hold.validityPeriod, holdRemaining
			}
		}
	}
	if remaining <= rc.maxRecordingLag || !e.Held && rc.mayTreatGrantAsLost(l, e, s, g, worker) {
		return
	}
	rc.countCheck()
	switch {
	case e.Ended:
		rc.reportViolation([]uint64{period.seq, l.Seq},
			"%s: the context for token %d was canceled in %s, but the grant never lapsed and is valid for another %v",
			e.Path, e.Token, e.Worker, remaining)
	case e.ValidFor < remaining-rc.maxRecordingLag:
		rc.reportViolation([]uint64{period.seq, l.Seq},
			"%s: %s considers token %d valid for %v at %v, expected %v (request sent at %v, valid for %v)",
			e.Path, e.Worker, e.Token, e.ValidFor, l.At, remaining, period.sentAt, period.duration)
	}
}

// mayTreatGrantAsLost reports whether a client may treat a grant as lost while its session is
// valid. This is allowed if the grant was revoked, or if its validity lapsed earlier and the
// application is only being notified now.
func (rc *retentionChecker) mayTreatGrantAsLost(
	l history.Line, e history.ValidityCheck, s *retainedSession, g *retainedGrant, worker string,
) bool {
	if e.Ended && (g.mayHaveExpired || s.lastPossiblyInvalidAt >= g.workerReceivedAt[worker]-rc.maxRecordingLag) {
		return true
	}
	if g.revokedAt == 0 {
		return false
	}
	yieldDelay := time.Duration(float64(g.yieldDelays[worker]) / rc.maxClockRate)
	return l.At >= g.revokedAt+yieldDelay-rc.maxRecordingLag || s.lastPossiblyInvalidAt >= g.revokedAt
}
