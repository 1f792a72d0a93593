package raftwire

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/testprobe"
)

// voters lets Raft vote for the candidate with the longer log in two cases in which it could
// otherwise reject forever.
//
// Rule U12: Raft votes only for candidates that are voters in its own latest configuration. That
// configuration may never be committed, while the candidate's configuration, which needs this vote,
// may be. The logs must decide the election (Ongaro, Consensus: Bridging Theory and Practice,
// section 4.2.2).
//
// Rule U13: Raft rejects its vote while it knows a leader. A candidate knows no leader. But if a
// snapshot begins to arrive while a node is a candidate, the node remembers the sender as its
// leader forever.
type voters struct {
	raft atomic.Pointer[raft.Raft] // nil until Raft runs
	// suspects is set while this node considers its leader dead. It then votes as if it knew no leader.
	suspects atomic.Bool
	past     atomic.Pointer[Past]
}

// Past is what other nodes remember about this node. If this node's disk is an old copy, the disk
// may have forgotten it. The node may have voted in any term up to Term, and may have acknowledged
// any log up to the last entry known to the others.
type Past struct {
	Term uint64
	last position
	// until is when the last entry stops counting, because all nodes that have this entry may be
	// gone forever.
	until time.Time
}

// With returns the past extended by another node's report: its term, and the last entry of its log.
func (p Past) With(term, lastTerm, lastIndex uint64) Past {
	p.Term = max(p.Term, term)
	if last := (position{lastIndex, lastTerm}); p.last.before(last) {
		p.last = last
	}
	return p
}

// Abstain keeps this node from granting or requesting votes in the terms of past. It also excludes
// candidates whose log ends before the last entry of past, until this node has that entry or the
// duration within has elapsed.
func (r *Raft) Abstain(past Past, within time.Duration) {
	past.until = r.deps.Clocks.Mono.Now().Add(within)
	r.transport.dispatcher.voters.past.Store(&past)
}

// abstains returns the rejection for a vote request in which this node must not take part, as voter
// or as candidate. It returns nil if the node may take part. Pre-votes are allowed in any term:
// they are not binding, and lead a candidate that lags to a later term.
func (g *dispatcher) abstains(request any) any {
	past := g.voters.past.Load()
	if past == nil {
		return nil
	}
	switch r := request.(type) {
	case *raft.RequestVoteRequest:
		if r.Term <= past.Term || g.lacks(past, position{r.LastLogIndex, r.LastLogTerm}) {
			testprobe.Reached(testprobe.RaftAbstained)
			return &raft.RequestVoteResponse{Term: r.Term}
		}
	case *raft.RequestPreVoteRequest:
		if g.lacks(past, position{r.LastLogIndex, r.LastLogTerm}) {
			return &raft.RequestPreVoteResponse{Term: r.Term}
		}
	}
	return nil
}

// lacks reports whether a log that ends at last may lack entries that this node has acknowledged in
// the past.
func (g *dispatcher) lacks(past *Past, last position) bool {
	return last.before(past.last) && !g.holds(past.last) && g.clock.Now().Before(past.until)
}

// admit changes the sender that a vote request names, so that Raft compares the logs. It does not
// change which candidate gets the vote.
func (e *voters) admit(request any) {
	running := e.raft.Load()
	if running == nil {
		return
	}
	switch r := request.(type) {
	case *raft.RequestVoteRequest:
		know(running, &r.RPCHeader)
		r.LeadershipTransfer = r.LeadershipTransfer || e.misled(running) != ""
	case *raft.RequestPreVoteRequest:
		know(running, &r.RPCHeader)
		if leader := e.misled(running); leader != "" {
			r.Addr = []byte(leader) // a pre-vote is not recorded, so the name does not matter
		}
	}
}

// know replaces an unknown sender with a voter that Raft knows.
func know(running *raft.Raft, sender *raft.RPCHeader) {
	servers := running.GetConfiguration().Configuration().Servers
	votes := func(s raft.Server) bool { return s.Suffrage == raft.Voter }
	if slices.ContainsFunc(servers, func(s raft.Server) bool { return votes(s) && string(s.ID) == string(sender.ID) }) {
		return
	}
	if i := slices.IndexFunc(servers, votes); i >= 0 {
		testprobe.Reached(testprobe.RaftCandidateUnknown)
		sender.ID = []byte(servers[i].ID)
	}
}

// misled returns the leader that a candidate wrongly remembers, or that this node considers dead. It returns ""
// if there is neither.
func (e *voters) misled(running *raft.Raft) raft.ServerAddress {
	leader, _ := running.LeaderWithID()
	if leader == "" || running.State() != raft.Candidate && !e.suspects.Load() {
		return ""
	}
	return leader
}

// Suspect says whether this node considers its leader dead. While it does, it grants votes and pre-votes as if it
// knew no leader.
func (r *Raft) Suspect(dead bool) { r.transport.dispatcher.voters.suspects.Store(dead) }
