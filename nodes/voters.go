package nodes

import (
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/quorum"
)

// raftVoterClient implements quorum.VoterClient on top of this node's Raft. It is only used by a
// leader, so Raft is always open.
type raftVoterClient struct{ node *Node }

var _ quorum.VoterClient = raftVoterClient{}

// Term implements quorum.VoterClient.
func (c raftVoterClient) Term() uint64 { return c.node.raft.Load().Term() }

// CommitIndex implements quorum.VoterClient.
func (c raftVoterClient) CommitIndex() uint64 { return c.node.raft.Load().CommitIndex() }

// VoterIDs implements quorum.VoterClient.
func (c raftVoterClient) VoterIDs() []string {
	servers := c.node.raft.Load().Voters()
	ids := make([]string, len(servers))
	for i, s := range servers {
		ids[i] = s.Node
	}
	return ids
}

// RequestTerm implements quorum.VoterClient. Replies are only delivered to the Leadership that sent the request,
// because each Leadership restarts its nonce sequence.
func (c raftVoterClient) RequestTerm(node string, term, nonce uint64) {
	request := &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_QuorumCheck{
		QuorumCheck: &lockstepv1.QuorumCheckRequest{Term: term, Nonce: nonce},
	}}
	c.node.peerRPC.SendRequest(node, request, func(reply *lockstepv1.PeerReply) {
		response := reply.GetQuorumCheck()
		if response == nil || response.GetNonce() != nonce {
			return
		}
		if current := c.node.leaderTracker.Current(); current != nil && current.Term() == term {
			current.RecordVoterResponse(node, response.GetTerm(), nonce)
		}
	})
}
