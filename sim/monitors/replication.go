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

func (ch *Checker) checkSentRaftRequest(n *raftNode, peer string, request raftMessage) {
	switch request.kind {
	case raftMsgAppend:
		ch.checkTermIsDurable(n, request.term)
		t := ch.checkLeaderClaim(n, request.term)
		if request.lastEntry.index > 0 { // not a heartbeat
			delete(t.snapshotsSinceAppend, peer)
		}
		t.sentCommitIndex = max(t.sentCommitIndex, request.commitIndex)
		ch.checkIsCommitted(n, "announces the commit of", request.commitIndex)
		ch.require(ruleCommitIndexWithinAppend, request.commitIndex <= request.lastEntry.index,
			"%s sent commit index %d in an append that ends at %d", n.name, request.commitIndex, request.lastEntry.index)
		ch.require(ruleAppendHasNoLaterTerm, request.lastEntry.term <= request.term, "%s sent %v in term %d",
			n.name, request.lastEntry, request.term)
		if request.lastNonCommandEntry.index != 0 {
			ch.require(ruleOnlyCommandsSentBeforeSync, n.cluster.allEntries[request.lastNonCommandEntry] != nil,
				"%s sent non-command %v before syncing it", n.name, request.lastNonCommandEntry)
		}
	case raftMsgInstallSnapshot:
		ch.checkLeaderClaim(n, request.term)
	case raftMsgVote:
		ch.checkTermIsDurable(n, request.term)
		ch.checkVoteRequest(n, request)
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
	return pendingRaftCall{
		request, request.term < n.term, n.snapshotLastEntry.index > 0 && request.prevEntry == n.snapshotLastEntry && !inLog && notTruncating,
	}
}

func (ch *Checker) checkSentRaftResponse(n *raftNode, peer string, call pendingRaftCall, reply raftMessage) {
	if call.followsSnapshot && call.prevEntry == n.snapshotLastEntry && call.term == n.term {
		ch.require(ruleAppendAfterSnapshotSucceeds, reply.success, "%s rejected an append after %v, where its snapshot ends",
			n.name, n.snapshotLastEntry)
	}
	if !reply.success {
		return
	}
	ch.require(ruleOldTermsAreRejected, !call.hasStaleTerm, "%s is in term %d, but accepted a request from %s for term %d",
		n.name, n.term, peer, call.term)
	switch call.kind {
	case raftMsgAppend:
		ch.checkTermIsDurable(n, call.term)
		ch.checkAckIsDurable(n, peer, call)
	case raftMsgInstallSnapshot:
		ch.checkAckIsDurable(n, peer, call)
	case raftMsgVote:
		ch.checkTermIsDurable(n, call.term)
		ch.checkVoteGranted(n, peer, call.raftMessage)
	}
}

// checkAckIsDurable checks that a follower synced the entries that it acknowledges. It skips the check
// if the follower has entered a later term, because a new leader may have overwritten the entries.
func (ch *Checker) checkAckIsDurable(n *raftNode, leader string, call pendingRaftCall) {
	if call.lastEntry.index > 0 && n.term <= call.term {
		ch.require(ruleAckedEntriesAreDurable, n.hasEntry(call.lastEntry), "%s acknowledged %v to %s before syncing it",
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
func (ch *Checker) checkSnapshotWasUseful(n *raftNode, peer string, request raftMessage) {
	const maxConsecutiveSnapshots = 3
	if t := n.cluster.leaderTerms[request.term]; t != nil && request.kind == raftMsgInstallSnapshot {
		t.snapshotsSinceAppend[peer]++
		ch.require(ruleSnapshotIsFollowedByAppends, t.snapshotsSinceAppend[peer] <= maxConsecutiveSnapshots,
			"%s sent %d snapshots in a row to %s, and never had the entries that follow one", n.name, t.snapshotsSinceAppend[peer], peer)
	}
}

// RecordReportedTerm records the term that a running node reports.
func (ch *Checker) RecordReportedTerm(node string, term uint64) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if n := ch.raft.nodes[node]; n != nil {
		ch.checkReportedTerm(n, term)
	}
}

// checkReportedTerm checks that a node's reported term is durable and has not regressed since startup.
// Term 0 is treated as term 1, in which no votes are cast.
func (ch *Checker) checkReportedTerm(n *raftNode, term uint64) {
	ch.checkTermIsDurable(n, term)
	ch.require(ruleTermNeverRegresses, max(term, 1) >= n.termAtStartup, "%s is in term %d, but had persisted term %d",
		n.name, term, n.termAtStartup)
}

func (ch *Checker) checkTermIsDurable(n *raftNode, term uint64) {
	ch.require(ruleTermIsDurable, term <= n.term, "%s acted in term %d, but its persisted term is %d", n.name, term, n.term)
}
