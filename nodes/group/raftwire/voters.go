package raftwire

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/testprobe"
)

// voteFilter works around two cases in which Raft could permanently deny its vote to a candidate
// with a longer log.
//
// Rule U12: Raft votes only for candidates that are voters in its own latest configuration. That
// configuration may never be committed, while the candidate's configuration, which needs this vote,
// may be. The logs must decide the election (Ongaro, Consensus: Bridging Theory and Practice,
// section 4.2.2).
//
// Rule U13: Raft denies votes while it has a known leader. A candidate normally has none, but if it
// starts receiving a snapshot, it records the sender as leader and never clears it.
type voteFilter struct {
	raft atomic.Pointer[raft.Raft] // nil until Raft runs
	// isLeaderSuspected is set while this node considers its leader dead; see Raft.SetLeaderSuspected.
	isLeaderSuspected atomic.Bool
	voteRestrictions  atomic.Pointer[VoteRestrictions]
	self              atomic.Pointer[Server] // nil until SetDiskID is called
}

// VoteRestrictions is an upper bound on this node's earlier Raft activity, as reported by its peers. It matters if
// the disk was restored from an old copy: the node may have voted in any term up to MaxTerm, and
// acknowledged any entry up to the last one its peers have.
type VoteRestrictions struct {
	MaxTerm           uint64
	requiredLastEntry logPosition
	// requiredEntryExpiresAt is when the node stops requiring candidates to have requiredLastEntry. The requirement has
	// to expire, because every node with that entry may be permanently lost.
	requiredEntryExpiresAt time.Time
}

// WithPeerState returns r updated with a peer's term and last log position.
func (r VoteRestrictions) WithPeerState(term, lastTerm, lastIndex uint64) VoteRestrictions {
	r.MaxTerm = max(r.MaxTerm, term)
	if last := (logPosition{lastIndex, lastTerm}); r.requiredLastEntry.isOlderThan(last) {
		r.requiredLastEntry = last
	}
	return r
}

// AbstainFromVoting prevents this node from granting or requesting votes in terms up to
// bounds.MaxTerm. The node also rejects candidates whose logs end before the position recorded in
// bounds, until it has that entry itself or the given duration has elapsed.
func (r *Raft) AbstainFromVoting(bounds VoteRestrictions, within time.Duration) {
	bounds.requiredEntryExpiresAt = r.deps.Clocks.Mono.Now().Add(within)
	r.transport.dispatcher.voteFilter.voteRestrictions.Store(&bounds)
}

// SetDiskID prevents this node from granting or requesting votes while its configuration lists it with
// another disk (rule U21). It must be called before peers can connect.
func (r *Raft) SetDiskID(disk string) {
	r.transport.dispatcher.voteFilter.self.Store(&Server{Node: r.cfg.Node, DiskID: disk})
}

// isListedWithOtherDisk reports whether the latest configuration predates the replacement of this node's disk.
func (f *voteFilter) isListedWithOtherDisk() bool {
	running, self := f.raft.Load(), f.self.Load()
	return running != nil && self != nil &&
		slices.ContainsFunc(decodeServers(running.GetConfiguration().Configuration()), func(s Server) bool {
			return s.Node == self.Node && s.DiskID != "" && s.DiskID != self.DiskID
		})
}

// rejectIfAbstaining returns a rejection if AbstainFromVoting or SetDiskID forbids an incoming or outgoing vote
// request, and nil otherwise. Pre-votes are allowed in any term, because they are not binding and
// help a lagging candidate advance its term.
func (d *rpcDispatcher) rejectIfAbstaining(request any) any {
	if d.voteFilter.isListedWithOtherDisk() {
		switch r := request.(type) {
		case *raft.RequestVoteRequest:
			return &raft.RequestVoteResponse{Term: r.Term}
		case *raft.RequestPreVoteRequest:
			return &raft.RequestPreVoteResponse{Term: r.Term}
		}
	}
	bounds := d.voteFilter.voteRestrictions.Load()
	if bounds == nil {
		return nil
	}
	switch r := request.(type) {
	case *raft.RequestVoteRequest:
		if r.Term <= bounds.MaxTerm || d.mayLackAckedEntries(bounds, logPosition{r.LastLogIndex, r.LastLogTerm}) {
			testprobe.Reached(testprobe.RaftAbstainedFromVote)
			return &raft.RequestVoteResponse{Term: r.Term}
		}
	case *raft.RequestPreVoteRequest:
		if d.mayLackAckedEntries(bounds, logPosition{r.LastLogIndex, r.LastLogTerm}) {
			return &raft.RequestPreVoteResponse{Term: r.Term}
		}
	}
	return nil
}

// mayLackAckedEntries reports whether a log ending at last may be missing entries that this node
// once acknowledged.
func (d *rpcDispatcher) mayLackAckedEntries(bounds *VoteRestrictions, last logPosition) bool {
	return last.isOlderThan(bounds.requiredLastEntry) && !d.hasEntriesThrough(bounds.requiredLastEntry) &&
		d.clock.Now().Before(bounds.requiredEntryExpiresAt)
}

// rewriteVoteRequest rewrites a vote request's header so that Raft decides by comparing logs. The vote still goes
// to the real candidate.
func (f *voteFilter) rewriteVoteRequest(request any) {
	running := f.raft.Load()
	if running == nil {
		return
	}
	switch r := request.(type) {
	case *raft.RequestVoteRequest:
		substituteKnownVoterID(running, &r.RPCHeader)
		r.LeadershipTransfer = r.LeadershipTransfer || f.staleLeader(running) != ""
	case *raft.RequestPreVoteRequest:
		substituteKnownVoterID(running, &r.RPCHeader)
		if leader := f.staleLeader(running); leader != "" {
			r.Addr = []byte(leader) // changing the sender is safe because pre-votes are not recorded
		}
	}
}

// substituteKnownVoterID replaces the sender's ID with a known voter's ID if the sender is not a
// voter in the local configuration. Raft would otherwise reject the vote request (rule U12).
func substituteKnownVoterID(running *raft.Raft, sender *raft.RPCHeader) {
	servers := running.GetConfiguration().Configuration().Servers
	isVoter := func(s raft.Server) bool { return s.Suffrage == raft.Voter }
	if slices.ContainsFunc(servers, func(s raft.Server) bool { return isVoter(s) && string(s.ID) == string(sender.ID) }) {
		return
	}
	if i := slices.IndexFunc(servers, isVoter); i >= 0 {
		testprobe.Reached(testprobe.RaftVoteRequestFromUnknownVoter)
		sender.ID = []byte(servers[i].ID)
	}
}

// staleLeader returns Raft's recorded leader if it is stale (rule U13) or suspected dead, and "" otherwise.
func (f *voteFilter) staleLeader(running *raft.Raft) raft.ServerAddress {
	leader, _ := running.LeaderWithID()
	if leader == "" || running.State() != raft.Candidate && !f.isLeaderSuspected.Load() {
		return ""
	}
	return leader
}

// SetLeaderSuspected marks the leader as dead or alive. While it is marked dead, this node grants votes and
// pre-votes as if there were no leader.
func (r *Raft) SetLeaderSuspected(dead bool) {
	r.transport.dispatcher.voteFilter.isLeaderSuspected.Store(dead)
}
