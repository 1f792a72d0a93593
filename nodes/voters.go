package nodes

import (
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/quorum"
)

// voters implements quorum.Voters on top of this node's Raft. It is only used by a leader, so Raft is
// always open.
type voters struct{ node *Node }

var _ quorum.Voters = voters{}

// Term implements quorum.Voters.
func (e voters) Term() uint64 { return e.node.raft.Load().Term() }

// CommitIndex implements quorum.Voters.
func (e voters) CommitIndex() uint64 { return e.node.raft.Load().CommitIndex() }

// Voters implements quorum.Voters.
func (e voters) Voters() []string {
	servers := e.node.raft.Load().Voters()
	voters := make([]string, len(servers))
	for i, s := range servers {
		voters[i] = s.Node
	}
	return voters
}

// Ask implements quorum.Voters. Replies are only delivered to the Leadership that sent the request,
// because each Leadership restarts its nonce sequence.
func (e voters) Ask(node string, term, nonce uint64) {
	call := &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_QuorumCheck{
		QuorumCheck: &lockstepv1.QuorumCheckRequest{Term: term, Nonce: nonce},
	}}
	e.node.asker.Ask(node, call, func(reply *lockstepv1.PeerReply) {
		response := reply.GetQuorumCheck()
		if response == nil || response.GetNonce() != nonce {
			return
		}
		if t := e.node.tracker.Current(); t != nil && t.Term() == term {
			t.Responded(node, response.GetTerm(), nonce)
		}
	})
}
