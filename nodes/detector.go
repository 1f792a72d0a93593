package nodes

import (
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/detector"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/serve"
)

// answers answers the requests of other nodes.
type answers struct {
	*serve.Server
	node *Node
}

// View implements peerrpc.Answers.
func (a answers) View() *lockstepv1.ViewReply {
	if d := a.node.detector.Load(); d != nil {
		return d.View()
	}
	return nil
}

// detectorOf returns this node's failure detector.
func (n *Node) detectorOf(raft *raftwire.Raft) *detector.Detector {
	return detector.New(n.cfg.Node, n.cfg.detector(), raft, detector.Deps{
		Voters: voters{n}.Voters, Clock: n.deps.Clocks.Mono, Logger: n.deps.Logger,
		Ask: func(node string, reply func(*lockstepv1.ViewReply)) {
			view := &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_View{View: &lockstepv1.ViewRequest{}}}
			n.asker.Ask(node, view, func(r *lockstepv1.PeerReply) { reply(r.GetView()) })
		},
	})
}
