package nodes

import (
	"context"
	"slices"

	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/nodes/audit"
	"lockstep/transport"
)

// CheckCertificateRevoked returns an error if a peer's certificate was revoked.
func (n *Node) CheckCertificateRevoked(peer transport.Peer) error { return n.server.CheckRevoked(peer) }

// OnCertificatesRevoked implements serve.AccessController.
func (n *Node) OnCertificatesRevoked() { go n.peers.DisconnectRevoked() }

func (n *Node) auditNonMemberRejection(peer transport.Peer, reason string) {
	if n.deps.AuditLog != nil {
		n.deps.AuditLog.AddRecord(audit.Record{
			Action: audit.ActionConnectionRejected, Principal: peer.Principal, Host: peer.Address, Reason: reason,
			Address: peer.Address, Credential: peer.Credential,
		})
	}
}

// CheckMemberRevocations implements serve.AccessController. An unresponsive member does not count toward the
// remaining quorum, because its certificate is unknown.
func (n *Node) CheckMemberRevocations(ctx context.Context, list *authz.ACL, confirmed bool) *engine.Rejected {
	if !slices.ContainsFunc(list.Revoked, func(r authz.Revocation) bool { return r.AppliesToNodes() || r.Serial != "" }) {
		return nil
	}
	var affected string
	var voters, remaining int
	for _, m := range n.Members() {
		if m.IsVoter {
			voters++
		}
		certificate := n.fetchMemberCertificate(ctx, m.Node)
		if certificate.Serial == "" {
			continue
		}
		if _, revoked := list.FindRevocation(certificate); revoked {
			affected = m.Node
		} else if m.IsVoter {
			remaining++
		}
	}
	const renewAdvice = "renew its certificate first with `lockstepd certs renew`"
	switch {
	case affected != "" && remaining <= voters/2:
		reason := "the cluster would lose its quorum because " + affected + " is using a certificate that would be revoked; " + renewAdvice
		return &engine.Rejected{Reason: engine.ReasonInvalid, Detail: reason}
	case affected != "" && !confirmed:
		reason := affected + " is using a certificate that would be revoked, and would be disconnected; " +
			renewAdvice + ", or confirm the change"
		return &engine.Rejected{Reason: engine.ReasonLockout, Detail: reason}
	}
	return nil
}

// fetchMemberCertificate returns the certificate that a member uses for new connections. The serial is empty if
// the member does not respond.
func (n *Node) fetchMemberCertificate(ctx context.Context, node string) authz.Credential {
	own := n.certificates()
	if node != n.cfg.Node {
		if !n.isConnectedTo(node) {
			return authz.Credential{}
		}
		reply := n.fetchCapabilities(ctx, node)
		own = reply.GetCertificates()
	}
	return authz.Credential{Principal: "node/" + node, Serial: own.GetSerial(), IssuedAt: own.GetIssuedS()}
}
