package monitors

// The rules of elections.
var (
	voteIsDurable         = newRule("VoteIsDurable")
	voteNeedsTheLog       = newRule("VoteNeedsTheLog")
	campaignNeedsAMandate = newRule("CampaignNeedsAMandate")
	oneLeaderPerTerm      = newRule("OneLeaderPerTerm")
)

// ballot is a node in a term: the candidate of a vote that was cast, or the voter of one that was received.
type ballot struct {
	term uint64
	node string
}

// termStart is a node's log when it entered a term.
type termStart struct {
	end     place
	members *memberList
}

// elections is what a process has done and heard in elections.
type elections struct {
	entered map[uint64]termStart
	// cast has the durable votes, each with the end of the log at that moment.
	cast map[ballot]place
	// votes and preVotes were granted to this process. missing has the nodes that told it that they miss the leader of a term.
	votes, preVotes, missing map[ballot]bool
	// mandates counts the elections that the process may still start without a pre-vote. campaigns has those that it has started.
	mandates  int
	campaigns map[uint64]bool
}

func (e *elections) init() {
	*e = elections{
		entered: map[uint64]termStart{}, cast: map[ballot]place{}, campaigns: map[uint64]bool{},
		votes: map[ballot]bool{}, preVotes: map[ballot]bool{}, missing: map[ballot]bool{},
	}
}

// backed reports whether this node and those with a ballot in a term are a majority.
func (n *raftNode) backed(members *memberList, ballots map[ballot]bool, term uint64) bool {
	return members.majority(func(node string) bool { return node == n.name || ballots[ballot{term, node}] })
}

func (i *Checker) voteStored(n *raftNode, vote ballot) {
	i.require(voteIsDurable, vote == n.vote || vote.term > n.vote.term,
		"%s stores a vote for %s in term %d over one for %s in term %d", n.name, vote.node, vote.term, n.vote.node, n.vote.term)
	n.vote = vote
	n.cast[vote] = n.end()
}

func (i *Checker) grantsVote(n *raftNode, candidate string, request raftMessage) {
	end, durable := n.cast[ballot{request.term, candidate}]
	i.require(voteIsDurable, durable, "%s grants %s a vote in term %d that is not on its disk", n.name, candidate, request.term)
	i.require(voteNeedsTheLog, !request.last.before(end), "%s has %v, and votes for %s, which has only %v",
		n.name, end, candidate, request.last)
	i.checkAbstention(n, request.term)
	i.checkCandidate(n, candidate, request.last)
}

// asksForVote checks a candidate. Without a mandate, it would depose a leader that works.
func (i *Checker) asksForVote(n *raftNode, request raftMessage) {
	term := request.term
	start, entered := n.entered[term]
	if !entered || n.campaigns[term] {
		return
	}
	n.campaigns[term] = true
	i.require(voteNeedsTheLog, request.last == start.end, "%s asks for votes with %v, but has %v", n.name, request.last, start.end)
	i.checkAbstention(n, term)
	preVoted := n.backed(start.members, n.preVotes, term)
	if !start.members.find(n.name).voter { // it asks beside Raft's main loop, so its term may have risen since (rule U14)
		preVoted = preVoted || len(n.preVotes) > 0
	}
	i.require(campaignNeedsAMandate, preVoted || n.mandates > 0,
		"%s asks for votes in term %d without a pre-vote, a transfer, or a majority that misses the leader", n.name, term)
	if !preVoted {
		n.mandates--
	}
}

// leaderIsMissed records that another node misses the leader of a term.
func (n *raftNode) leaderIsMissed(by ballot) {
	n.missing[by] = true
	own := ballot{by.term, n.name}
	if !n.missing[own] && (n.backed(n.members(), n.missing, by.term) || n.backed(n.members().previous, n.missing, by.term)) {
		n.missing[own] = true
		n.mandates++
	}
}

// claimsTerm checks a process that acts as the leader of a term.
func (i *Checker) claimsTerm(n *raftNode, term uint64) *raftTerm {
	c := n.cluster
	if t := c.terms[term]; t != nil {
		if t.leader != n {
			i.require(oneLeaderPerTerm, false, "%s leads in term %d, after another process of %s", n.name, term, t.leader.name)
		}
		return t
	}
	_, own := n.cast[ballot{term, n.name}]
	elected := n.members().majority(func(node string) bool { return node == n.name && own || n.votes[ballot{term, node}] })
	i.require(oneLeaderPerTerm, elected, "%s leads in term %d without durable votes of a majority", n.name, term)
	if last := c.committed[c.commit]; last != nil && last.committedIn < term {
		i.require(committedStays, n.holds(last.place), "%s leads in term %d without the committed %v", n.name, term, last.place)
	}
	n.led = true
	c.terms[term] = &raftTerm{leader: n, elected: n.members(), confirmed: map[string]uint64{}}
	return c.terms[term]
}

// LeaderBegan records that the first node, witness, has applied the BecomeLeader of a leader.
func (i *Checker) LeaderBegan(witness, leader string, term uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	n := i.raft.nodes[witness]
	if n == nil {
		return
	}
	t := n.cluster.terms[term]
	if i.require(oneLeaderPerTerm, t != nil && t.leader.name == leader, "%s serves in term %d, which it has not won", leader, term) {
		t.serving = true
	}
	i.checkRestoredMajority(n.cluster, leader)
}
