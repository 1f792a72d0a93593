package nodes

import (
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/detector"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/serve"
)

type peerRequestHandler struct {
	*serve.Server
	node *Node
}

// LeaderView implements peerrpc.RequestHandler.
func (h peerRequestHandler) LeaderView() *lockstepv1.LeaderProbeReply {
	raft := h.node.raft.Load() // if raft is set, the detector has been set too
	if raft == nil {
		return nil
	}
	view := h.node.failureDetector.Load().LeaderView()
	view.SlowWriteNs = int64(raft.EstimatedWriteTime(slowWriteReportWindow))
	return view
}

func (n *Node) newFailureDetector(raft *raftwire.Raft) *detector.Detector {
	return detector.New(n.cfg.Node, n.cfg.detectorConfig(), raft, detector.Deps{
		VoterIDs: raftVoterClient{n}.VoterIDs, Clock: n.deps.Clocks.Mono, Logger: n.deps.Logger,
		RequestLeaderView: n.requestLeaderView,
	})
}

// requestLeaderView requests another node's view of the leader, for failure detection. It calls reply at most
// once, passing nil if the node does not respond.
func (n *Node) requestLeaderView(node string, reply func(*lockstepv1.LeaderProbeReply)) {
	request := &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_LeaderProbe{LeaderProbe: &lockstepv1.LeaderProbeRequest{}}}
	n.peerRPC.SendRequest(node, request, func(r *lockstepv1.PeerReply) { reply(r.GetLeaderProbe()) })
}
