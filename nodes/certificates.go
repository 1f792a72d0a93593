package nodes

import (
	"context"
	"fmt"
	"time"

	"lockstep/engine/authz"
	"lockstep/nodes/audit"
	"lockstep/nodes/serve"
	"lockstep/transport"
)

// The state revokes certificates of clients and of nodes. A revoked node is cut off from the others until it has another
// certificate, and a cluster whose nodes are all cut off cannot take the revocation back.

// Revoked returns why a certificate is not accepted any more, or "".
func (n *Node) Revoked(peer transport.Peer) string { return n.server.Revoked(peer) }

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

// WouldCutOff implements serve.Operators. Members that do not answer have nothing to lose now.
func (n *Node) WouldCutOff(ctx context.Context, list *authz.List) string {
	concerned := false
	for _, r := range list.Revoked {
		concerned = concerned || r.OfNode() || r.Principal == ""
		if at := time.Unix(r.Before, 0); r.OfNode() && at.After(n.deps.Clocks.Wall().Add(clockError)) {
			return fmt.Sprintf("%s could not return before %s, because all certificates issued until then are revoked: use an earlier time",
				r.Principal, at.UTC().Format(time.RFC3339))
		}
	}
	for _, m := range n.Members() {
		if !concerned {
			break
		}
		used := n.certificateOf(ctx, m.Node)
		if used.Serial == "" {
			continue
		}
		if _, revoked := serve.Revocation(list, used); revoked {
			return fmt.Sprintf("%s uses a certificate that this revokes, and would be cut off: "+
				"first give it a new one, with `lockstepd certs renew`, or confirm that you want this", m.Node)
		}
	}
	return ""
}

// clockError is how far the clocks of nodes and operators may differ before a time counts as the future.
const clockError = 5 * time.Minute

// certificateOf returns the certificate that a member uses for new connections, or nothing if it does not say.
func (n *Node) certificateOf(ctx context.Context, node string) transport.Peer {
	own := n.certificates()
	if node != n.cfg.Node {
		if !n.connected(node) {
			return transport.Peer{}
		}
		reply := n.abilitiesOf(ctx, node)
		own = reply.GetCertificates()
	}
	return transport.Peer{Principal: "node/" + node, Node: node, Serial: own.GetSerial(), Issued: time.Unix(own.GetIssuedS(), 0)}
}
