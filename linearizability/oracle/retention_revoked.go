package oracle

import (
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

func (rc *retentionChecker) recordRevocationAck(l history.Line, e history.Request) {
	for _, g := range rc.grants {
		if g.session == e.Command.Session && g.revocationID == e.Command.RevocationNumber && g.revocationAckedAt == 0 {
			g.revocationAckedAt = l.At
			rc.checkWorkStopMargin(l, e.Client, g)
		}
	}
}

// checkWorkStopMargin checks a revocation that the client acknowledges before the application has released
// the grant. The application may still be working, so a full stop margin must have elapsed.
func (rc *retentionChecker) checkWorkStopMargin(l history.Line, client string, g *retainedGrant) {
	s := rc.clientSessions[clientSessionKey{client, g.session}]
	if s == nil || !s.isReturnedToApp || len(g.workerReceivedAt) == 0 || len(g.releasingWorkers) > 0 {
		return
	}
	marginStart := g.lastValidAt
	_, remaining := rc.guaranteedValidity(client, s.grantValidity, l.At)
	hasLapsed := remaining <= rc.maxRecordingLag || s.lastPossiblyInvalidAt > slices.Min(slices.Collect(maps.Values(g.workerReceivedAt)))
	if !g.hasHoldLimit && !hasLapsed { // otherwise an earlier loss may have started the margin
		marginStart = max(marginStart, g.revokedAt)
	}
	rc.countCheck()
	margin := rc.ensureServerSession(g.session).workStopMargin
	if waited := l.At - marginStart; time.Duration(float64(waited)*rc.maxClockRate) < margin-rc.maxRecordingLag {
		rc.reportViolation([]uint64{l.Seq}, "%s: %s acknowledged a revocation after %v, but its work may run for the stop margin of %v",
			g.path, client, waited, margin)
	}
}

// checkRevokedAcquire checks an acquire that failed with ErrRevoked. The error is valid only if the client held
// the revoked grant at some point during the call. If it had already released the grant, it must retry
// until the server processes the release.
func (rc *retentionChecker) checkRevokedAcquire(callLine, l history.Line, c history.Call) {
	var ackedAt time.Duration
	for _, g := range rc.grants {
		switch {
		case g.session != c.Session || g.owner != c.Owner || g.path != c.Path:
		case g.revocationAckedAt != 0 && g.revocationAckedAt+rc.maxRecordingLag < callLine.At:
			ackedAt = max(ackedAt, g.revocationAckedAt)
		case g.endedAt == 0 || g.endedAt+rc.maxRecordingLag >= callLine.At:
			return
		}
	}
	rc.countCheck()
	if ackedAt != 0 {
		rc.reportViolation([]uint64{callLine.Seq, l.Seq},
			"%s got ErrRevoked for %s, but had already released the revoked grant at %v", c.Worker, c.Path, ackedAt)
	}
}
