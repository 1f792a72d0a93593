package nodes

import (
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/detector"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/serve"
)

// responder handles requests from other nodes.
type responder struct {
	*serve.Server
	node *Node
}

// View implements peerrpc.Responder.
func (a responder) View() *lockstepv1.LeaderProbeReply {
	raft := a.node.raft.Load() // if raft is set, the detector has been set too
	if raft == nil {
		return nil
	}
	view := a.node.detector.Load().View()
	view.SlowWriteNs = int64(raft.WriteTime(slowFor))
	return view
}

// detectorOf returns this node's failure detector.
func (n *Node) detectorOf(raft *raftwire.Raft) *detector.Detector {
	return detector.New(n.cfg.Node, n.cfg.detector(), raft, detector.Deps{
		Voters: voters{n}.Voters, Clock: n.deps.Clocks.Mono, Logger: n.deps.Logger,
		Ask: n.askForView,
	})
}

// askForView requests another node's view of the leader, for failure detection. It calls reply at most
// once, passing nil if the node does not respond.
func (n *Node) askForView(node string, reply func(*lockstepv1.LeaderProbeReply)) {
	view := &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_LeaderProbe{LeaderProbe: &lockstepv1.LeaderProbeRequest{}}}
	n.asker.Ask(node, view, func(r *lockstepv1.PeerReply) { reply(r.GetLeaderProbe()) })
}
