package oracle

import (
	"slices"

	"lockstep/linearizability/history"
)

// openBlock is a running Do function. Its client must keep the grant and the session until the
// function returns, even if the grant is lost or revoked, or the application has called Close or End.
type openBlock struct {
	clientSessionKey
	worker string
	grant  *retainedGrant
	// seq is the event at which the function received the grant.
	seq uint64
}

// requiresGrant reports whether the block still obliges its client to keep the grant.
func (b openBlock) requiresGrant() bool { return b.grant.endedAt == 0 }

// recordBlockStart tracks a block, unless its session is already gone.
func (rc *retentionChecker) recordBlockStart(l history.Line, c history.Call, e history.Return) {
	if s := rc.ensureServerSession(e.Session); !s.ended && !s.isAbandoned {
		rc.openBlocks = append(rc.openBlocks, openBlock{clientSessionKey{c.Client, e.Session}, c.Worker, rc.ensureGrant(e.Token), l.Seq})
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
			rc.reportViolation([]uint64{b.seq, l.Seq}, "%s: %s gave up token %d while the Do function of %s was still running: %v",
				c.Path, b.client, c.Token, b.worker, c.Reason)
		}
		s := rc.ensureServerSession(b.session)
		window, isExpected := rc.expectsHeartbeats(b.client, l.At, s.minValidity+s.workStopMargin, s.workStopMargin)
		if c.Reason == history.EndSessionExpired && isExpected {
			rc.reportViolation([]uint64{b.seq, l.Seq},
				"%s: %s let session %d expire after more than %v without faults, while the Do function of %s was still running",
				c.Path, b.client, b.session, window, b.worker)
		}
	}
}
