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
	ruleSnapshotIsFollowedByAppends = newRule("SnapshotIsFollowedByAppends")
)

type pendingRaftCall struct {
	raftMessage
	// hasStaleTerm is true if the receiver was already in a later term. followsSnapshot is true if the
	// appended entries directly follow the receiver's snapshot.
	hasStaleTerm, followsSnapshot bool
}

func (chk *Checker) checkSentRaftRequest(n *raftNode, peer string, request raftMessage) {
	switch request.kind {
	case raftMsgAppend:
		chk.checkTermIsDurable(n, request.term)
		t := chk.checkLeaderClaim(n, request.term)
		if request.lastEntry.index > 0 { // not a heartbeat
			delete(t.snapshotsSinceAppend, peer)
		}
		t.sentCommitIndex = max(t.sentCommitIndex, request.commitIndex)
		chk.checkIsCommitted(n, "announces the commit of", request.commitIndex)
		chk.require(ruleCommitIndexWithinAppend, request.commitIndex <= request.lastEntry.index,
			"%s sent commit index %d in an append that ends at %d", n.name, request.commitIndex, request.lastEntry.index)
		chk.require(ruleAppendHasNoLaterTerm, request.lastEntry.term <= request.term, "%s sent %v in term %d",
			n.name, request.lastEntry, request.term)
		if request.lastNonCommandEntry.index != 0 {
			chk.require(ruleOnlyCommandsSentBeforeSync, n.cluster.allEntries[request.lastNonCommandEntry] != nil,
				"%s sent non-command %v before syncing it", n.name, request.lastNonCommandEntry)
		}
	case raftMsgInstallSnapshot:
		chk.checkLeaderClaim(n, request.term)
	case raftMsgVote:
		chk.checkTermIsDurable(n, request.term)
		chk.checkVoteRequest(n, request)
	}
}

func (n *raftNode) recordReceivedRequest(request raftMessage) pendingRaftCall {
	if request.kind == raftMsgTimeoutNow {
		n.preVoteExemptions++
	}
	_, inLog := n.log[request.prevEntry.index]
	notTruncating := n.deletesInFlight == 0 && n.hasEntry(n.lastEntry()) // during a truncation, Raft may look up deleted entries
	return pendingRaftCall{
		request, request.term < n.term, n.snapshotLastEntry.index > 0 && request.prevEntry == n.snapshotLastEntry && !inLog && notTruncating,
	}
}

func (chk *Checker) checkSentRaftResponse(n *raftNode, peer string, call pendingRaftCall, reply raftMessage) {
	if call.followsSnapshot && call.prevEntry == n.snapshotLastEntry && call.term == n.term {
		chk.require(ruleAppendAfterSnapshotSucceeds, reply.success, "%s rejected an append after %v, where its snapshot ends",
			n.name, n.snapshotLastEntry)
	}
	if !reply.success {
		return
	}
	chk.require(ruleOldTermsAreRejected, !call.hasStaleTerm, "%s is in term %d, but accepted a request from %s for term %d",
		n.name, n.term, peer, call.term)
	switch call.kind {
	case raftMsgAppend:
		chk.checkTermIsDurable(n, call.term)
		chk.checkAckIsDurable(n, peer, call)
	case raftMsgInstallSnapshot:
		chk.checkAckIsDurable(n, peer, call)
	case raftMsgVote:
		chk.checkTermIsDurable(n, call.term)
		chk.checkVoteGranted(n, peer, call.raftMessage)
	}
}

// checkAckIsDurable checks that a follower synced the entries that it acknowledges. It skips the check
// if the follower has entered a later term, because a new leader may have overwritten the entries.
func (chk *Checker) checkAckIsDurable(n *raftNode, leader string, call pendingRaftCall) {
	if call.lastEntry.index > 0 && n.term <= call.term {
		chk.require(ruleAckedEntriesAreDurable, n.hasEntry(call.lastEntry), "%s acknowledged %v to %s before syncing it",
			n.name, call.lastEntry, leader)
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

// checkSnapshotWasUseful checks that a leader keeps the entries that follow a snapshot while it sends it (raftwire
// rule U20). It cannot keep those that it deleted just before the transfer began, so it may need more than one.
func (chk *Checker) checkSnapshotWasUseful(n *raftNode, peer string, request raftMessage) {
	const maxConsecutiveSnapshots = 3
	if t := n.cluster.leaderTerms[request.term]; t != nil && request.kind == raftMsgInstallSnapshot {
		t.snapshotsSinceAppend[peer]++
		chk.require(ruleSnapshotIsFollowedByAppends, t.snapshotsSinceAppend[peer] <= maxConsecutiveSnapshots,
			"%s sent %d snapshots in a row to %s, and never had the entries that follow one", n.name, t.snapshotsSinceAppend[peer], peer)
	}
}

// RecordReportedTerm records the term that a running node reports.
func (chk *Checker) RecordReportedTerm(node string, term uint64) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	if n := chk.raft.nodes[node]; n != nil {
		chk.checkReportedTerm(n, term)
	}
}

// checkReportedTerm checks that a node's reported term is durable and has not regressed since startup.
// Term 0 is treated as term 1, in which no votes are cast.
func (chk *Checker) checkReportedTerm(n *raftNode, term uint64) {
	chk.checkTermIsDurable(n, term)
	chk.require(ruleTermNeverRegresses, max(term, 1) >= n.termAtStartup, "%s is in term %d, but had persisted term %d",
		n.name, term, n.termAtStartup)
}

func (chk *Checker) checkTermIsDurable(n *raftNode, term uint64) {
	chk.require(ruleTermIsDurable, term <= n.term, "%s acted in term %d, but its persisted term is %d", n.name, term, n.term)
}
