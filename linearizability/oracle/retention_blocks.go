package oracle

import (
	"slices"

	"lockstep/linearizability/history"
)

// openBlock is a running Do function, or the code between Acquire and Release. Its client must keep the
// grant and the session until it ends, even if the grant is lost or revoked. A Do function also outlasts
// Close and End.
type openBlock struct {
	clientSessionKey
	worker string
	grant  *retainedGrant
	// isBare is set if the grant came from Acquire.
	isBare bool
	// seq is the event at which the application received the grant.
	seq uint64
}

// requiresGrant reports whether the block still obliges its client to keep the grant.
func (b openBlock) requiresGrant() bool { return b.grant.endedAt == 0 }

// String describes why the client must keep the grant.
func (b openBlock) String() string {
	if b.isBare {
		return b.worker + " had not released it"
	}
	return "the Do function of " + b.worker + " was still running"
}

// recordBlockStart tracks a block, unless its session is already gone.
func (rc *retentionChecker) recordBlockStart(l history.Line, c history.Call, session uint64, g *retainedGrant) {
	if s := rc.ensureServerSession(session); !s.ended && !s.isAbandoned && (c.IsBlock || !s.isClosing) {
		rc.openBlocks = append(rc.openBlocks, openBlock{clientSessionKey{c.Client, session}, c.Worker, g, !c.IsBlock, l.Seq})
	}
}

// recordBlockEnd handles a release. A worker can have several acquisitions of one grant, and releases each.
func (rc *retentionChecker) recordBlockEnd(c history.Call, g *retainedGrant) {
	i := slices.IndexFunc(rc.openBlocks, func(b openBlock) bool { return b.grant == g && isSameWorker(b.worker, c.Worker) })
	if i >= 0 {
		rc.openBlocks = slices.Delete(rc.openBlocks, i, i+1)
	}
}

func (rc *retentionChecker) dropBlocks(matches func(openBlock) bool) {
	rc.openBlocks = slices.DeleteFunc(rc.openBlocks, matches)
}

func (rc *retentionChecker) hasOpenBlock(key clientSessionKey) bool {
	return slices.ContainsFunc(rc.openBlocks, func(b openBlock) bool { return b.clientSessionKey == key && b.requiresGrant() })
}

// checkGrantEnd checks that the client did not end the grant of an open block or let it expire. It examines
// the log instead of the requests, because another caller may release its own acquisition of a reentrant grant.
func (rc *retentionChecker) checkGrantEnd(l history.Line, c history.Change) {
	isEndedByServer := c.Reason == history.EndSessionExpired || c.Reason == history.EndHoldExpired || c.Reason == history.EndBroken
	for _, b := range rc.openBlocks {
		if b.grant != rc.ensureGrant(c.Token) || !b.requiresGrant() {
			continue
		}
		rc.countCheck()
		if !isEndedByServer {
			rc.reportViolation([]uint64{b.seq, l.Seq}, "%s: %s gave up token %d while %v: %v",
				c.Path, b.client, c.Token, b, c.Reason)
		}
		s := rc.ensureServerSession(b.session)
		window, isExpected := rc.expectsHeartbeats(b.client, l.At, s.minValidity+s.workStopMargin, s.workStopMargin)
		if c.Reason == history.EndSessionExpired && isExpected {
			rc.reportViolation([]uint64{b.seq, l.Seq},
				"%s: %s let session %d expire after more than %v without faults, while %v",
				c.Path, b.client, b.session, window, b)
		}
	}
	rc.dropBlocks(func(b openBlock) bool { return b.grant == rc.ensureGrant(c.Token) })
}
