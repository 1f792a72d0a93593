package monitors

// Election rules.
var (
	ruleVoteIsDurable           = newRule("VoteIsDurable")
	ruleVoteRequiresUpToDateLog = newRule("VoteRequiresUpToDateLog")
	ruleNoDisruptiveElections   = newRule("NoDisruptiveElections")
	ruleOneLeaderPerTerm        = newRule("OneLeaderPerTerm")
)

// voteKey identifies a vote by term and peer. The peer is the candidate for votes cast and the voter
// for votes received.
type voteKey struct {
	term uint64
	node string
}

// termStartState records a node's last log entry and configuration at the time it entered a term.
type termStartState struct {
	lastEntry entryID
	config    *raftConfig
}

type electionState struct {
	termStartStates map[uint64]termStartState
	// votesCast maps each persisted vote to the voter's last log position when it voted.
	votesCast                                          map[voteKey]entryID
	votesReceived, preVotesReceived, leaderLossReports map[voteKey]bool
	// preVoteExemptions is the number of elections the process may start without a pre-vote.
	preVoteExemptions int
	campaignTerms     map[uint64]bool
}

func (e *electionState) init() {
	*e = electionState{
		termStartStates: map[uint64]termStartState{}, votesCast: map[voteKey]entryID{}, campaignTerms: map[uint64]bool{},
		votesReceived: map[voteKey]bool{}, preVotesReceived: map[voteKey]bool{}, leaderLossReports: map[voteKey]bool{},
	}
}

// hasMajority reports whether the votes for term, plus this node, form a majority.
func (n *raftNode) hasMajority(members *raftConfig, votes map[voteKey]bool, term uint64) bool {
	return members.majoritySatisfies(func(node string) bool { return node == n.name || votes[voteKey{term, node}] })
}

func (chk *Checker) observeVoteStored(n *raftNode, vote voteKey) {
	chk.require(ruleVoteIsDurable, vote == n.vote || vote.term > n.vote.term,
		"%s stored a vote for %s in term %d, overwriting its vote for %s in term %d", n.name, vote.node, vote.term, n.vote.node, n.vote.term)
	n.vote = vote
	n.votesCast[vote] = n.lastEntry()
}

func (chk *Checker) checkVoteGranted(n *raftNode, candidate string, request raftMessage) {
	lastEntry, durable := n.votesCast[voteKey{request.term, candidate}]
	chk.require(ruleVoteIsDurable, durable, "%s voted for %s in term %d without persisting the vote", n.name, candidate, request.term)
	chk.require(ruleVoteRequiresUpToDateLog, !request.lastEntry.isOlderThan(lastEntry),
		"%s, whose log ends at %v, voted for %s, whose log ends at %v",
		n.name, lastEntry, candidate, request.lastEntry)
	chk.checkVoteTermAfterRestart(n, request.term)
	chk.checkVoteLogAfterRestart(n, candidate, request.lastEntry)
}

// checkVoteRequest checks that a candidate was allowed to start an election, which could disrupt a healthy leader.
func (chk *Checker) checkVoteRequest(n *raftNode, request raftMessage) {
	term := request.term
	start, entered := n.termStartStates[term]
	if !entered || n.campaignTerms[term] {
		return
	}
	n.campaignTerms[term] = true
	chk.require(ruleVoteRequiresUpToDateLog, request.lastEntry == start.lastEntry,
		"%s requested votes with %v, but its log ends at %v", n.name, request.lastEntry, start.lastEntry)
	chk.checkVoteTermAfterRestart(n, term)
	preVoted := n.hasMajority(start.config, n.preVotesReceived, term)
	if !start.config.findMember(n.name).isVoter { // sent outside Raft's main loop, so the term may have advanced (rule U14)
		preVoted = preVoted || len(n.preVotesReceived) > 0
	}
	chk.require(ruleNoDisruptiveElections, preVoted || n.preVoteExemptions > 0,
		"%s requested votes in term %d without a pre-vote, a transfer, or a majority reporting leader loss", n.name, term)
	if !preVoted {
		n.preVoteExemptions--
	}
}

func (n *raftNode) recordLeaderLossReport(report voteKey) {
	n.leaderLossReports[report] = true
	own := voteKey{report.term, n.name}
	if !n.leaderLossReports[own] && (n.hasMajority(n.latestConfig(), n.leaderLossReports, report.term) ||
		n.hasMajority(n.latestConfig().previous, n.leaderLossReports, report.term)) {
		n.leaderLossReports[own] = true
		n.preVoteExemptions++
	}
}

// checkLeaderClaim checks that a process acting as leader won that term's election and has all committed entries.
func (chk *Checker) checkLeaderClaim(n *raftNode, term uint64) *leaderTerm {
	c := n.cluster
	if t := c.leaderTerms[term]; t != nil {
		if t.leader != n {
			chk.require(ruleOneLeaderPerTerm, false,
				"%s is acting as leader in term %d, which another process on %s already won", n.name, term, t.leader.name)
		}
		return t
	}
	_, votedForSelf := n.votesCast[voteKey{term, n.name}]
	elected := n.latestConfig().majoritySatisfies(func(node string) bool {
		return node == n.name && votedForSelf || n.votesReceived[voteKey{term, node}]
	})
	chk.require(ruleOneLeaderPerTerm, elected, "%s became leader in term %d without durable votes from a majority", n.name, term)
	if last := c.committedEntries[c.commitIndex]; last != nil && last.commitTerm < term {
		chk.require(ruleCommittedEntriesSurvive, n.hasEntry(last.entryID),
			"%s became leader in term %d without the committed %v", n.name, term, last.entryID)
	}
	n.hasBeenLeader = true
	c.leaderTerms[term] = &leaderTerm{
		leader: n, configAtElection: n.latestConfig(), matchIndex: map[string]uint64{}, snapshotsSinceAppend: map[string]int{},
	}
	return c.leaderTerms[term]
}

// RecordBecomeLeader records that applier was the first node to apply a leader's BecomeLeader entry.
func (chk *Checker) RecordBecomeLeader(applier, leader string, term uint64) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	n := chk.raft.nodes[applier]
	if n == nil {
		return
	}
	t := n.cluster.leaderTerms[term]
	if chk.require(ruleOneLeaderPerTerm, t != nil && t.leader.name == leader,
		"%s is serving in term %d without having won the election", leader, term) {
		t.isServing = true
	}
	chk.checkRestoreHasMajority(n.cluster, leader)
}
