package monitors

// Replication rules.
var (
	ruleTermIsDurable               = newRule("TermIsDurable")
	ruleOldTermsAreRejected         = newRule("OldTermsAreRejected")
	ruleAckedEntriesAreDurable      = newRule("AckedEntriesAreDurable")
	ruleOnlyCommandsSentBeforeSync  = newRule("OnlyCommandsSentBeforeSync")
	ruleCommitIndexWithinAppend     = newRule("CommitIndexWithinAppend")
	ruleAppendHasNoLaterTerm        = newRule("AppendHasNoLaterTerm")
	ruleAppendAfterSnapshotSucceeds = newRule("AppendAfterSnapshotSucceeds")
)

// pendingRaftCall is a pending Raft request.
type pendingRaftCall struct {
	raftMessage
	// hasStaleTerm is true if the receiver was already in a later term. followsSnapshot is true if the
	// appended entries directly follow the receiver's snapshot.
	hasStaleTerm, followsSnapshot bool
}

func (i *Checker) checkSentRaftRequest(n *raftNode, request raftMessage) {
	switch request.kind {
	case raftMsgAppend:
		i.checkTermIsDurable(n, request.term)
		t := i.checkLeaderClaim(n, request.term)
		t.sentCommitIndex = max(t.sentCommitIndex, request.commitIndex)
		i.checkIsCommitted(n, "announces the commit of", request.commitIndex)
		i.require(ruleCommitIndexWithinAppend, request.commitIndex <= request.lastEntry.index,
			"%s sent commit index %d in an append that ends at %d", n.name, request.commitIndex, request.lastEntry.index)
		i.require(ruleAppendHasNoLaterTerm, request.lastEntry.term <= request.term, "%s sent %v in term %d", n.name, request.lastEntry, request.term)
		if request.lastNonCommandEntry.index != 0 {
			i.require(ruleOnlyCommandsSentBeforeSync, n.cluster.allEntries[request.lastNonCommandEntry] != nil,
				"%s sent non-command %v before syncing it", n.name, request.lastNonCommandEntry)
		}
	case raftMsgInstallSnapshot:
		i.checkLeaderClaim(n, request.term)
	case raftMsgVote:
		i.checkTermIsDurable(n, request.term)
		i.checkVoteRequest(n, request)
	}
}

func (n *raftNode) recordReceivedRequest(request raftMessage) pendingRaftCall {
	if request.kind == raftMsgTimeoutNow {
		n.preVoteExemptions++
	}
	if request.kind == raftMsgInstallSnapshot {
		n.snapshotInstallCounts[request.lastEntry]++
	}
	_, inLog := n.log[request.prevEntry.index]
	notTruncating := n.deletesInFlight == 0 && n.hasEntry(n.lastEntry()) // during a truncation, Raft may look up deleted entries
	return pendingRaftCall{request, request.term < n.term, n.snapshot.index > 0 && request.prevEntry == n.snapshot && !inLog && notTruncating}
}

func (i *Checker) checkSentRaftResponse(n *raftNode, peer string, call pendingRaftCall, reply raftMessage) {
	if call.followsSnapshot && call.prevEntry == n.snapshot && call.term == n.term {
		i.require(ruleAppendAfterSnapshotSucceeds, reply.success, "%s rejected an append after %v, where its snapshot ends", n.name, n.snapshot)
	}
	if !reply.success {
		return
	}
	i.require(ruleOldTermsAreRejected, !call.hasStaleTerm, "%s is in term %d, but accepted a request from %s for term %d", n.name, n.term, peer, call.term)
	switch call.kind {
	case raftMsgAppend:
		i.checkTermIsDurable(n, call.term)
		i.checkAckIsDurable(n, peer, call)
	case raftMsgInstallSnapshot:
		i.checkAckIsDurable(n, peer, call)
	case raftMsgVote:
		i.checkTermIsDurable(n, call.term)
		i.checkVoteGranted(n, peer, call.raftMessage)
	}
}

// checkAckIsDurable checks that a follower synced the entries that it acknowledges. It skips the check
// if the follower has entered a later term, because a new leader may have overwritten the entries.
func (i *Checker) checkAckIsDurable(n *raftNode, leader string, call pendingRaftCall) {
	if call.lastEntry.index > 0 && n.term <= call.term {
		i.require(ruleAckedEntriesAreDurable, n.hasEntry(call.lastEntry), "%s acknowledged %v to %s before syncing it", n.name, call.lastEntry, leader)
	}
}

func (n *raftNode) recordSuccessResponse(peer string, request raftMessage) {
	switch request.kind {
	case raftMsgAppend, raftMsgInstallSnapshot:
		if t := n.cluster.leaderTerms[request.term]; t != nil && request.lastEntry.term == request.term {
			t.matchIndex[peer] = max(t.matchIndex[peer], request.lastEntry.index)
			n.cluster.advanceCommit(t)
		}
	case raftMsgVote:
		n.votesReceived[voteKey{request.term, peer}] = true
	case raftMsgPreVote:
		n.preVotesReceived[voteKey{request.term, peer}] = true
	}
}

// RecordReportedTerm records the term that a running node reports.
func (i *Checker) RecordReportedTerm(node string, term uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if n := i.raft.nodes[node]; n != nil {
		i.checkReportedTerm(n, term)
	}
}

// checkReportedTerm checks that a node's reported term is durable and has not regressed since startup.
// Term 0 is treated as term 1, in which no votes are cast.
func (i *Checker) checkReportedTerm(n *raftNode, term uint64) {
	i.checkTermIsDurable(n, term)
	i.require(ruleTermNeverRegresses, max(term, 1) >= n.termAtStartup, "%s is in term %d, but had persisted term %d", n.name, term, n.termAtStartup)
}

func (i *Checker) checkTermIsDurable(n *raftNode, term uint64) {
	i.require(ruleTermIsDurable, term <= n.term, "%s acted in term %d, but its persisted term is %d", n.name, term, n.term)
}
