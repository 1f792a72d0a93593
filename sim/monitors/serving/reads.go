package serving

import (
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

var (
	// A node serves a linearizable read or read index only after a quorum check that started after the
	// request arrived.
	ruleCurrentLeaderServesReads = newRule("CurrentLeaderServesReads")
	// A linearizable response reflects every entry applied on any node before the request arrived.
	ruleReadsAreLinearizable = newRule("ReadsAreLinearizable")
	// Before reporting its staleness or confirming a watch, a node must request and apply a sufficiently
	// recent read index.
	ruleReadsReflectReadIndex = newRule("ReadsReflectReadIndex")
	// After a restart, a node serves stale reads only once it has observed a commit.
	ruleStaleReadsWaitForRecovery = newRule("StaleReadsWaitForRecovery")
	// A voter never responds to a quorum check with a term lower than the highest term in its log.
	ruleVotersReportLatestTerm = newRule("VotersReportLatestTerm")
	// When a node reports the time remaining on a hold limit, lease or key, it must measure that time
	// after the request arrives.
	ruleRemainingTimeIsCurrent = newRule("RemainingTimeIsCurrent")
)

type readIndexResult struct {
	requestedAt, receivedAt bootTime
	index                   uint64
}

func (n *nodeMonitor) newPeerClientObserver(peer string) *streamObserver {
	type call struct {
		sentAt bootTime
		term   uint64
	}
	pending := map[uint64]call{}
	request := func(q *lockstepv1.PeerRequest) {
		term := q.GetQuorumCheck().GetTerm()
		pending[q.GetId()] = call{n.now(), term}
		if term != 0 {
			l := n.findLeaderTerm(term)
			n.require(ruleLeaderWaitsForFirstCommit, l != nil && l.isServing,
				"%s checked quorum before applying an entry from term %d", n.name, term)
		}
	}
	reply := func(r *lockstepv1.PeerReply) {
		q := pending[r.GetId()]
		delete(pending, r.GetId())
		if l := n.findLeaderTerm(q.term); l != nil && r.GetQuorumCheck().GetTerm() == q.term {
			l.ackedSendTimeByPeer[peer] = max(l.ackedSendTimeByPeer[peer], q.sentAt)
		}
		if r.GetReadIndex() != nil {
			n.readIndexes = append(n.readIndexes, readIndexResult{q.sentAt, n.now(), r.GetReadIndex().GetIndex()})
		}
	}
	return &streamObserver{decodeAndObserve(request), decodeAndObserve(reply)}
}

func (n *nodeMonitor) newPeerServerObserver() *streamObserver {
	pending := map[uint64]requestArrival{}
	request := func(q *lockstepv1.PeerRequest) { pending[q.GetId()] = n.newRequestArrival() }
	reply := func(r *lockstepv1.PeerReply) {
		a := pending[r.GetId()]
		delete(pending, r.GetId())
		if c := r.GetQuorumCheck(); c != nil {
			n.require(ruleVotersReportLatestTerm, c.GetTerm() >= a.term,
				"%s confirmed term %d, but has entries from term %d", n.name, c.GetTerm(), a.term)
		}
		if index := r.GetReadIndex(); index != nil {
			n.checkLinearizable(a, index, index.GetIndex())
		}
	}
	return &streamObserver{decodeAndObserve(request), decodeAndObserve(reply)}
}

// checkRead checks a response that this node generated for a request with no sequence number.
func (n *nodeMonitor) checkRead(q *pendingRequest, f *lockstepv1.NodeFrame) {
	switch body := frameBody(f).(type) {
	case readInfoGetter:
		if query, ok := frameBody(q.frame).(consistencyGetter); !ok || query.GetConsistency() == nil ||
			query.GetConsistency().MaxStalenessNs == nil {
			n.checkLinearizable(q.requestArrival, body, responsePosition(f).Index)
		} else if age := time.Duration(body.GetReadInfo().GetStalenessNs()); age >= 0 {
			n.checkStaleness(q.requestArrival, age, responsePosition(f).Index)
		} else {
			n.require(ruleStaleReadsWaitForRecovery, n.hasLeaderCommitIndex || len(n.leaderTerms) > 0,
				"%s served a read at index %d without having seen a commit since startup", n.name, responsePosition(f).Index)
		}
	case *lockstepv1.Validated, *lockstepv1.SessionState, *lockstepv1.Keys, *lockstepv1.Leased, *lockstepv1.SessionOpened:
		n.checkLinearizable(q.requestArrival, body, responsePosition(f).Index)
		n.checkRemainingTime(q.requestArrival, f)
	case *lockstepv1.Rejection:
		if body.GetReason() == lockstepv1.Reason_REASON_SESSION_UNKNOWN {
			n.checkLinearizable(q.requestArrival, body, n.appliedIndex)
		}
	}
}

func (n *nodeMonitor) checkLinearizable(a requestArrival, response any, index uint64) {
	n.require(ruleCurrentLeaderServesReads, n.isLeaderConfirmedSince(a.arrivedAt),
		"%s sent a %T without a quorum check after the request arrived", n.name, response)
	n.require(ruleReadsAreLinearizable, index >= a.commitIndex,
		"%s sent a %T at index %d, but entry %d was committed when the request arrived",
		n.name, response, index, a.commitIndex)
}

// checkStaleness checks the reported staleness, which the node measures after receiving both the request and
// the read index.
func (n *nodeMonitor) checkStaleness(a requestArrival, age time.Duration, index uint64) {
	isRecentEnough := func(r readIndexResult) bool {
		return r.index <= index && max(a.arrivedAt, r.receivedAt)-r.requestedAt <= age
	}
	n.require(ruleReadsReflectReadIndex, n.isLeaderConfirmedSince(a.arrivedAt-age) || slices.ContainsFunc(n.readIndexes, isRecentEnough),
		"%s has no proof that its state at index %d is at most %v old", n.name, index, age)
}

func (n *nodeMonitor) checkRemainingTime(a requestArrival, f *lockstepv1.NodeFrame) {
	if a.term != n.lastLogTerm {
		return // log time does not advance without a leader
	}
	check := func(measured time.Duration) {
		n.require(ruleRemainingTimeIsCurrent, measured >= a.minLogTime,
			"%s reported time remaining at log time %v for a request that arrived at %v",
			n.name, measured, a.minLogTime)
	}
	checkHold := func(g *lockstepv1.Grant, remaining int64) {
		if remaining > 1 { // 1 means that the hold limit has expired
			check(time.Duration(g.GetExpiresAtNs()) - time.Duration(remaining))
		}
	}
	checkHold(f.GetValidated().GetGrant(), f.GetValidated().GetHoldRemainingNs())
	checkHold(f.GetLeased().GetGrant(), f.GetLeased().GetHoldRemainingNs())
	for _, g := range f.GetSessionState().GetGrants() {
		checkHold(g.GetGrant(), g.GetHoldRemainingNs())
	}
	if keys := f.GetKeys(); keys != nil {
		check(time.Duration(keys.GetTimeNs()))
	}
}
