package oracle

import (
	"time"

	"lockstep/linearizability/history"
)

func (rc *retentionChecker) recordRevocationAck(l history.Line, e history.Request) {
	for _, g := range rc.grants {
		if g.session == e.Command.Session && g.revocationID == e.Command.RevocationNumber && g.revocationAckedAt == 0 {
			g.revocationAckedAt = l.At
			rc.checkRevocationAck(l, g)
		}
	}
}

// checkRevocationAck checks that the application had released a grant when its client acknowledged the
// revocation. The request may never reach the log, where checkGrantEnd would see it.
func (rc *retentionChecker) checkRevocationAck(l history.Line, g *retainedGrant) {
	rc.countCheck()
	for _, b := range rc.openBlocks {
		if b.grant == g && b.requiresGrant() {
			rc.reportViolation([]uint64{b.seq, l.Seq}, "%s: %s acknowledged a revocation while %v", g.path, b.client, b)
		}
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
