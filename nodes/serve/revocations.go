package serve

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/transport"
)

const (
	// maxClockSkew is how far in the future a revocation time can be, to allow for clock skew.
	maxClockSkew = 5 * time.Minute
	// maxCredentialsReplyBytes limits the size of a node's response, because the response shares a
	// stream with quorum checks.
	maxCredentialsReplyBytes = 32 << 10
)

func credentialOf(peer transport.Peer) authz.Credential {
	if id, usesPassword := passwordIDOf(peer); usesPassword {
		return authz.Credential{Principal: peer.Principal, PasswordID: id, IssuedAt: peer.IssuedAt.Unix()}
	}
	return authz.Credential{Principal: peer.Principal, Serial: peer.Credential, IssuedAt: peer.IssuedAt.Unix()}
}

// setACL proposes an access control list, unless its revocations would lock out operators or nodes.
func setACL(req *request) {
	req.runAsync(func() {
		if rejected := req.checkRevocations(req.command.(*engine.SetACL)); rejected != nil {
			req.reject(rejected)
			return
		}
		_ = req.proposeCommand()
	})
}

// checkRevocations ensures that an operator and a quorum keep access, and that newly issued
// credentials will work. Revocations are permanent, so AllowLockout does not bypass these checks.
func (req *request) checkRevocations(c *engine.SetACL) *engine.Rejected {
	added := &authz.ACL{Revoked: req.server.ACL().UnlistedRevocations(c.ACL.Revoked)}
	rejectf := func(format string, args ...any) *engine.Rejected {
		return &engine.Rejected{Reason: engine.ReasonInvalid, Detail: fmt.Sprintf(format, args...)}
	}
	for _, r := range added.Revoked {
		if r.IssuedBefore > req.server.clocks.Wall().Add(maxClockSkew).Unix() {
			return rejectf("the revocation of %.256q is dated in the future, so it would also reject new credentials: use an earlier time",
				r.Principal)
		}
	}
	// Clients may revoke the password that they are using, for example after a leak.
	if revocation, revoked := added.FindRevocation(credentialOf(req.conn.peer)); revoked && revocation.Password == "" {
		return rejectf("this would permanently revoke the credential that you are using (%q, issued at %s): "+
			"switch to a new one, and revoke only those issued before it", req.Principal(), req.conn.peer.IssuedAt.UTC().Format(time.RFC3339))
	}
	return req.server.accessControl.CheckMemberRevocations(req.ctx, added, c.AllowLockout)
}

func checkGetACL(f *lockstepv1.ClientFrame) error {
	find := f.GetGetAcl().GetFindCredentials()
	return cmp.Or(checkTextField("principal", find.GetPrincipal(), engine.MaxPrincipalBytes),
		checkTextField("serial number or password ID", find.GetSerial()+find.GetPassword(), engine.MaxPrincipalBytes))
}

// collectCredentials calls FindCredentials on all members, and waits for at most peerStatusTimeout.
func (s *Server) collectCredentials(find *lockstepv1.RevokedCertificate) []*lockstepv1.NodeCredentials {
	members := s.clusterMembers()
	all := make([]*lockstepv1.NodeCredentials, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			all[i] = cmp.Or(s.fetchNodeCredentials(m.GetNode(), find), &lockstepv1.NodeCredentials{Node: m.GetNode()})
		})
	}
	wg.Wait()
	return all
}

// fetchNodeCredentials calls FindCredentials on the given node. It returns nil if the node does not respond.
func (s *Server) fetchNodeCredentials(node string, find *lockstepv1.RevokedCertificate) *lockstepv1.NodeCredentials {
	if node == s.identity.Node {
		return s.FindCredentials(find)
	}
	timer := s.clocks.Mono.NewTimer(s.peerStatusTimeout())
	defer timer.Stop()
	response := make(chan *lockstepv1.NodeCredentials, 1)
	request := &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_FindCredentials{FindCredentials: find}}
	s.peerRPC.SendRequest(node, request, func(r *lockstepv1.PeerReply) { response <- r.GetCredentials() })
	select {
	case found := <-response:
		return found
	case <-timer.Chan():
		return nil
	}
}

// FindCredentials implements peerrpc.RequestHandler.
func (s *Server) FindCredentials(find *lockstepv1.RevokedCertificate) *lockstepv1.NodeCredentials {
	out := &lockstepv1.NodeCredentials{Node: s.identity.Node, Responded: true, AclVersion: s.ACLVersion(), NowNs: s.clocks.Wall().UnixNano()}
	s.peers.DisconnectRevoked() // ensures that all revocations up to the reported ACL version are enforced
	wanted := authz.Revocation{Principal: find.GetPrincipal(), Serial: find.GetSerial(), Password: find.GetPassword()}
	add := func(c authz.Credential, connections int, own bool) {
		if wanted.IsNearMatch(c) {
			out.Credentials = append(out.Credentials, &lockstepv1.Credential{
				Principal: c.Principal, Serial: c.Serial, Password: c.PasswordID, Issued: c.IssuedAt,
				Connections: uint32(connections), IsNodeCertificate: own,
			})
		}
	}
	for c, connections := range s.peers.ConnectionsByCredential() {
		add(credentialOf(transport.Peer{Principal: c.Principal, Credential: c.Serial, IssuedAt: time.Unix(c.IssuedAtUnix, 0)}),
			connections, false /* own */)
	}
	slices.SortFunc(out.GetCredentials(), func(a, b *lockstepv1.Credential) int {
		return cmp.Or(cmp.Compare(b.GetConnections(), a.GetConnections()), cmp.Compare(b.GetIssued(), a.GetIssued()))
	})
	for proto.Size(out) > maxCredentialsReplyBytes {
		out.Credentials = out.GetCredentials()[:len(out.GetCredentials())/2]
		out.Truncated = true
	}
	if s.certificates != nil {
		own := s.certificates()
		add(authz.Credential{Principal: "node/" + s.identity.Node, Serial: own.GetSerial(), IssuedAt: own.GetIssuedS()}, 0, true /* own */)
	}
	return out
}
