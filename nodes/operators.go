package nodes

import (
	"context"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
)

// IsOperator reports whether a principal can make cluster-wide changes. If ACL rules exist, this
// requires the admin permission on "/". Otherwise the principal must match Config.OperatorPrincipals.
func (n *Node) IsOperator(principal string) bool {
	if list := n.server.ACL(); list != nil && len(list.Rules) > 0 {
		return list.PermissionsOf(principal).IsOperator()
	}
	return slices.ContainsFunc(n.cfg.OperatorPrincipals, func(pattern string) bool { return authz.MatchesPattern(pattern, principal) })
}

// mayUseOperatorReserve reports whether a principal can use the capacity reserved for operators. It is always
// false if every principal is an operator.
func (n *Node) mayUseOperatorReserve(principal string) bool {
	list := n.server.ACL()
	return (list != nil && len(list.Rules) > 0 || !slices.Contains(n.cfg.OperatorPrincipals, "*")) && n.IsOperator(principal)
}

const capabilitiesTimeout = time.Second

// fetchCapabilities returns nil on timeout.
func (n *Node) fetchCapabilities(ctx context.Context, node string) *lockstepv1.CapabilitiesReply {
	replies := make(chan *lockstepv1.CapabilitiesReply, 1)
	n.peerRPC.SendRequest(node, &lockstepv1.PeerRequest{
		Body: &lockstepv1.PeerRequest_Capabilities{Capabilities: &lockstepv1.CapabilitiesRequest{}},
	},
		func(reply *lockstepv1.PeerReply) { replies <- reply.GetCapabilities() })
	timer := n.deps.Clocks.Mono.NewTimer(capabilitiesTimeout)
	defer timer.Stop()
	select {
	case capabilities := <-replies:
		return capabilities
	case <-timer.Chan():
		return nil
	case <-ctx.Done():
		return nil
	}
}

// Capabilities implements peerrpc.RequestHandler.
func (h peerRequestHandler) Capabilities() *lockstepv1.CapabilitiesReply {
	return &lockstepv1.CapabilitiesReply{
		MaxClusterVersion: h.node.maxClusterVersion.Load(), Certificates: h.node.certificates(), Digests: h.node.splitBrainMonitor.Digests(),
		HasLocalFailure: h.node.hasLocalFailure(),
	}
}

// certificates returns the node's current certificates, or nil.
func (n *Node) certificates() *lockstepv1.Certificates {
	if n.deps.Certificates == nil {
		return nil
	}
	return n.deps.Certificates()
}
