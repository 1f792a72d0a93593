package nodes

import (
	"context"
	"slices"

	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/nodes/audit"
	"lockstep/transport"
)

// Revoked returns an error if a peer's certificate was revoked.
func (n *Node) Revoked(peer transport.Peer) error { return n.server.Revoked(peer) }

// CertificatesRevoked implements serve.Operators.
func (n *Node) CertificatesRevoked() { go n.peers.DropRevoked() }

// outsider records that a peer presented the certificate of a revoked or unknown node.
func (n *Node) outsider(peer transport.Peer, why string) {
	if n.deps.Audit != nil {
		n.deps.Audit.Note(audit.Record{
			Action: audit.ConnectionRejected, Principal: peer.Principal, Host: peer.Address, Reason: why,
			Address: peer.Address, Credential: peer.Serial,
		})
	}
}

// CheckRevokedMembers implements serve.Operators. An unresponsive member does not count toward the
// remaining quorum, because its certificate is unknown.
func (n *Node) CheckRevokedMembers(ctx context.Context, list *authz.ACL, confirmed bool) *engine.Rejected {
	if !slices.ContainsFunc(list.Revoked, func(r authz.Revocation) bool { return r.AppliesToNodes() || r.Serial != "" }) {
		return nil
	}
	var affected string
	var voters, remaining int
	for _, m := range n.Members() {
		if m.Voter {
			voters++
		}
		used := n.certificateOf(ctx, m.Node)
		if used.Serial == "" {
			continue
		}
		if _, revoked := list.FindRevocation(used); revoked {
			affected = m.Node
		} else if m.Voter {
			remaining++
		}
	}
	const renew = "renew its certificate first with `lockstepd certs renew`"
	switch {
	case affected != "" && remaining <= voters/2:
		why := "the cluster would lose its quorum because " + affected + " is using a certificate that would be revoked; " + renew
		return &engine.Rejected{Reason: engine.ReasonInvalid, Detail: why}
	case affected != "" && !confirmed:
		why := affected + " is using a certificate that would be revoked, and would be disconnected; " + renew + ", or confirm the change"
		return &engine.Rejected{Reason: engine.ReasonLockout, Detail: why}
	}
	return nil
}

// certificateOf returns the certificate that a member uses for new connections. The serial is empty if
// the member does not respond.
func (n *Node) certificateOf(ctx context.Context, node string) authz.Credential {
	own := n.certificates()
	if node != n.cfg.Node {
		if !n.connected(node) {
			return authz.Credential{}
		}
		reply := n.abilitiesOf(ctx, node)
		own = reply.GetCertificates()
	}
	return authz.Credential{Principal: "node/" + node, Serial: own.GetSerial(), IssuedAt: own.GetIssuedS()}
}
