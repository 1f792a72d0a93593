package nodes

import (
	"lockstep/nodes/serve"
	"lockstep/transport"
)

// Admit returns the caller with which serve.Handle answers the requests of a client of another protocol. It returns ErrStopping
// if the node does not run, and otherwise what serve.Server.Admit does.
func (n *Node) Admit(peer transport.Peer) (*serve.Caller, error) {
	if err := n.Healthy(); err != nil {
		return nil, err
	}
	return n.server.Admit(peer)
}
