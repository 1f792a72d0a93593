package serve

import (
	"context"
	"fmt"
	"time"

	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/transport"
)

// Operators makes the access decisions that depend on this node's configuration and on the other nodes. *nodes.Node
// implements it.
type Operators interface {
	// Operator reports whether a principal may change members, permissions and quotas.
	Operator(principal string) bool
	// CertificatesRevoked is called when the access control list revokes certificates. It must return
	// quickly.
	CertificatesRevoked()
	// CheckRevokedMembers rejects certificate revocations that would disconnect cluster members. If
	// confirmed is true, it allows them as long as a quorum remains.
	CheckRevokedMembers(ctx context.Context, list *authz.ACL, confirmed bool) *engine.Rejected
}

// noteACL caches the access control list, so that readers need not lock the replica.
func (s *Server) noteACL(e *engine.Engine) {
	list, version := e.ACL()
	if known := s.acl.Load(); version != 0 && (known == nil || known.version != version) {
		s.acl.Store(&knownACL{list, authz.NewRevocationIndex(list.Revoked), version, make(chan struct{})})
		if known != nil {
			close(known.replaced)
		}
		if len(list.Revoked) > 0 {
			s.operators.CertificatesRevoked()
		}
	}
}

// knownACL is an access control list with its version.
type knownACL struct {
	authz.ACL
	revoked authz.RevocationIndex
	version uint64
	// replaced is closed when a newer ACL is applied.
	replaced chan struct{}
}

// ACL returns the access control list that this node has applied. It returns the same pointer until
// the list changes, and nil if no list was ever set.
func (s *Server) ACL() *authz.ACL {
	if known := s.acl.Load(); known != nil {
		return &known.ACL
	}
	return nil
}

// ACLVersion returns the version of the current ACL, or 0 if there is none.
func (s *Server) ACLVersion() uint64 {
	if known := s.acl.Load(); known != nil {
		return known.version
	}
	return 0
}

// Revoked returns an error if a peer's certificate or password is no longer valid.
func (s *Server) Revoked(peer transport.Peer) error {
	list := s.ACL()
	if id, presented := passwordOf(peer); presented {
		return s.unusable(list, id, peer)
	}
	if list == nil {
		return nil
	}
	by, revoked := s.acl.Load().revoked.FindRevocation(credentialOf(peer))
	next := "ask an operator for a new one"
	if peer.Node != "" {
		next = "issue a new one with `lockstepd certs renew`"
	}
	switch {
	case !revoked:
		return nil
	case by.Serial != "":
		return fmt.Errorf("the certificate for %q (serial %s) is revoked; %s", peer.Principal, peer.Serial, next)
	default:
		return fmt.Errorf("certificates for %q issued before %s are revoked; %s (this one was issued %s)",
			peer.Principal, time.Unix(by.IssuedBefore, 0).UTC().Format(time.RFC3339), next, peer.Issued.UTC().Format(time.RFC3339))
	}
}

// knownPermissions caches a client's permissions, quota and revocation status for one version of the ACL.
type knownPermissions struct {
	list    *authz.ACL
	of      *authz.PrincipalAccess
	quota   authz.Quota
	revoked error
}

// lookUp returns the current permissions and the quota of the client's principal.
func (c *conn) lookUp(s *Server) knownPermissions {
	list := s.ACL()
	if list == nil {
		return knownPermissions{}
	}
	known := c.known.Load()
	if known == nil || known.list != list {
		known = &knownPermissions{list: list, of: list.PermissionsOf(c.key.principal), quota: quotaOf(list, c.key.principal)}
		known.revoked = s.Revoked(c.client)
		c.known.Store(known)
	}
	return *known
}

// quotaOf returns a principal's quota, applying the default request rate if none is set.
func quotaOf(list *authz.ACL, principal string) authz.Quota {
	quota := list.PrincipalQuota(principal)
	if quota.Requests == 0 && len(list.Rules) > 0 && !list.PermissionsOf(principal).IsOperator() {
		quota.Requests = requestsPerSecond
	}
	return quota
}

// permissions returns the current permissions of the client's principal.
func (c *conn) permissions(s *Server) *authz.PrincipalAccess { return c.lookUp(s).of }

// checkRevoked returns an error if the caller's credentials are revoked, which a relaying node may not
// have seen yet.
func (c *Caller) checkRevoked() error {
	if _, presented := passwordOf(c.conn.client); presented { // a password can expire without an ACL change
		return c.server.Revoked(c.conn.client)
	}
	return c.conn.lookUp(c.server).revoked
}

// endIfRevoked disconnects the caller if its credentials are revoked. Rejecting the request would be
// wrong, because an earlier attempt may have succeeded and the client can retry with a new certificate.
func (c *Caller) endIfRevoked() (ended bool) {
	err := c.checkRevoked()
	if err != nil {
		c.out.end(err)
	}
	return err != nil
}

// checkAccess performs the authorization checks that do not depend on the path. It returns nil if they pass.
func (q *request) checkAccess() *engine.Rejected {
	switch q.row.who {
	case anybody, knowsSecret, ownSession, eachSession, readsBelow, readsLock, readsHistory:
		// Session requests are authorized by the engine, which caches responses for retries. Reads are
		// authorized by checkReadAccess.
		return nil
	case anyPermission, secretAndPermission:
		// This keeps a client without permissions from filling the log with attempts.
		if q.conn.permissions(q.server).HasAnyPermission() || q.row.who == secretAndPermission && q.usesOwnSecret() {
			return nil
		}
		return forbid("%q has no permissions; ask an operator for access", q.Principal())
	case affectsOthers:
		if q.mayAffectOthers() {
			return nil
		}
	case forcesRecord:
		if q.mayAffectOthers() && q.conn.permissions(q.server).HasAnyPermission() {
			return nil
		}
	case operatorsOnly:
		if q.operator() {
			return nil
		}
	}
	if list := q.server.ACL(); list == nil || len(list.Rules) == 0 {
		return forbid("%q is not an operator of this cluster; ask an operator, or add it to the operators setting on every node", q.Principal())
	}
	return forbid("%q is not an operator of this cluster; use an operator's certificate", q.Principal())
}

// mayAffectOthers reports whether a request that affects other clients, such as a revocation, can be passed to
// the engine for authorization. If there are no ACL rules for the engine to check, only operators are allowed.
func (q *request) mayAffectOthers() bool {
	list := q.server.ACL()
	return list != nil && len(list.Rules) > 0 || q.operator()
}

// usesOwnSecret reports whether the command refers to a lease that the principal acquired before
// losing its permissions.
func (q *request) usesOwnSecret() (uses bool) {
	q.server.replica.Read(func(e *engine.Engine) {
		uses = e.HasLease(q.Principal(), q.leaseHash())
	})
	return uses
}

// checkReadAccess returns a rejection if the principal may not read the requested path. The rejection
// does not reveal whether the path exists.
func (q *request) checkReadAccess() *engine.Rejected {
	switch who := q.row.who; {
	case who == readsBelow && q.path != "" && !q.view.CanReadAnyBelow(q.path), who == readsLock && !q.view.CanRead(q.path):
		return q.forbidRead("%q needs the read permission on %s; ask an operator for access")
	case who == readsHistory && !q.conn.permissions(q.server).Allows(authz.Read, q.path): // the other nodes rely on this check
		return q.forbidRead("%q needs the read permission on %s to view its history; use a narrower path or ask an operator for access")
	}
	return nil
}

// forbidRead denies a read. format takes the principal and the path.
func (q *request) forbidRead(format string) *engine.Rejected {
	rejected := forbid(format, q.Principal(), q.path)
	rejected.Cause = engine.Cause{Permission: authz.Read, Path: q.path}
	return rejected
}

func forbid(format string, args ...any) *engine.Rejected {
	return &engine.Rejected{Reason: engine.ReasonForbidden, Detail: fmt.Sprintf(format, args...)}
}

// redact strips any details that the client is not allowed to read from a rejection.
func (c *Caller) redact(r *engine.Rejected) *engine.Rejected {
	if r.Holder == nil && len(r.Links) == 0 {
		return r
	}
	of := c.conn.permissions(c.server)
	if of.Allows(authz.Read, "/") {
		return r
	}
	redacted := *r
	if r.Holder != nil && !of.Allows(authz.Read, r.Holder.Path) {
		redacted.Holder = nil
	}
	for i := range r.Links {
		if !of.Allows(authz.Read, r.Links[i].Path) {
			redacted.Links = nil
			redacted.Detail += ": the cycle includes locks that you do not have permission to see"
			break
		}
	}
	return &redacted
}
