package serve

import (
	"context"
	"fmt"
	"time"

	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/transport"
)

// AccessController makes the access decisions that depend on this node's configuration and on the
// other nodes. *nodes.Node implements it.
type AccessController interface {
	// IsOperator reports whether a principal may change members, permissions and quotas.
	IsOperator(principal string) bool
	// OnCertificatesRevoked is called when the access control list revokes certificates. It must return
	// quickly.
	OnCertificatesRevoked()
	// CheckMemberRevocations rejects certificate revocations that would disconnect cluster members. If
	// confirmed is true, it allows them as long as a quorum remains.
	CheckMemberRevocations(ctx context.Context, list *authz.ACL, confirmed bool) *engine.Rejected
}

// updateACLCache caches the access control list, so that readers need not lock the replica.
func (s *Server) updateACLCache(e *engine.Engine) {
	list, version := e.ACL()
	if cached := s.acl.Load(); version != 0 && (cached == nil || cached.version != version) {
		s.acl.Store(&cachedACL{list, authz.NewRevocationIndex(list.Revoked), version, make(chan struct{})})
		if cached != nil {
			close(cached.replacedCh)
		}
		if len(list.Revoked) > 0 {
			s.accessControl.OnCertificatesRevoked()
		}
	}
}

type cachedACL struct {
	authz.ACL
	revocationIndex authz.RevocationIndex
	version         uint64
	// replacedCh is closed when a newer ACL is applied.
	replacedCh chan struct{}
}

// ACL returns the access control list that this node has applied. It returns the same pointer until
// the list changes, and nil if no list was ever set.
func (s *Server) ACL() *authz.ACL {
	if cached := s.acl.Load(); cached != nil {
		return &cached.ACL
	}
	return nil
}

// ACLVersion returns the version of the current ACL, or 0 if there is none.
func (s *Server) ACLVersion() uint64 {
	if cached := s.acl.Load(); cached != nil {
		return cached.version
	}
	return 0
}

// CheckRevoked returns an error if a peer's certificate or password is no longer valid.
func (s *Server) CheckRevoked(peer transport.Peer) error {
	list := s.ACL()
	if id, usesPassword := passwordIDOf(peer); usesPassword {
		return s.checkPasswordUsable(list, id, peer)
	}
	if list == nil {
		return nil
	}
	revocation, revoked := s.acl.Load().revocationIndex.FindRevocation(credentialOf(peer))
	advice := "ask an operator for a new one"
	if peer.Node != "" {
		advice = "issue a new one with `lockstepd certs renew`"
	}
	switch {
	case !revoked:
		return nil
	case revocation.Serial != "":
		return fmt.Errorf("the certificate for %q (serial %s) is revoked; %s", peer.Principal, peer.Credential, advice)
	default:
		return fmt.Errorf("certificates for %q issued before %s are revoked; %s (this one was issued %s)",
			peer.Principal, time.Unix(revocation.IssuedBefore, 0).UTC().Format(time.RFC3339), advice, peer.IssuedAt.UTC().Format(time.RFC3339))
	}
}

// cachedAccess caches a client's permissions, quota and revocation status for one version of the ACL.
type cachedAccess struct {
	acl           *authz.ACL
	permissions   *authz.PrincipalAccess
	quota         authz.Quota
	revocationErr error
}

func (c *clientConn) currentAccess(s *Server) cachedAccess {
	list := s.ACL()
	if list == nil {
		return cachedAccess{}
	}
	cached := c.accessCache.Load()
	if cached == nil || cached.acl != list {
		cached = &cachedAccess{acl: list, permissions: list.PermissionsOf(c.key.principal), quota: effectiveQuota(list, c.key.principal)}
		cached.revocationErr = s.CheckRevoked(c.peer)
		c.accessCache.Store(cached)
	}
	return *cached
}

// effectiveQuota returns a principal's quota, applying the default request rate if none is set.
func effectiveQuota(list *authz.ACL, principal string) authz.Quota {
	quota := list.PrincipalQuota(principal)
	if quota.Requests == 0 && len(list.Rules) > 0 && !list.PermissionsOf(principal).IsOperator() {
		quota.Requests = defaultRequestsPerSecond
	}
	return quota
}

func (c *clientConn) permissions(s *Server) *authz.PrincipalAccess {
	return c.currentAccess(s).permissions
}

// checkRevoked returns an error if the caller's credentials are revoked, which a relaying node may not
// have seen yet.
func (c *Caller) checkRevoked() error {
	if _, usesPassword := passwordIDOf(c.conn.peer); usesPassword { // a password can expire without an ACL change
		return c.server.CheckRevoked(c.conn.peer)
	}
	return c.conn.currentAccess(c.server).revocationErr
}

// disconnectIfRevoked disconnects the caller if its credentials are revoked. Rejecting the request would be
// wrong, because an earlier attempt may have succeeded and the client can retry with a new certificate.
func (c *Caller) disconnectIfRevoked() (disconnected bool) {
	err := c.checkRevoked()
	if err != nil {
		c.frameSink.disconnect(err)
	}
	return err != nil
}

// checkAccess performs the authorization checks that do not depend on the path. It returns nil if they pass.
func (req *request) checkAccess() *engine.Rejected {
	switch req.spec.accessPolicy {
	case accessAnyClient, accessBySecret, accessBoundSession, accessEachBoundSession, accessReadPrefix, accessReadLock, accessReadHistory:
		// Session requests are authorized by the engine, which caches responses for retries. Reads are
		// authorized by checkReadAccess.
		return nil
	case accessAnyPermission, accessSecretAndPermission:
		// This keeps a client without permissions from filling the log with attempts.
		if req.conn.permissions(req.server).HasAnyPermission() || req.spec.accessPolicy == accessSecretAndPermission && req.refersToOwnLease() {
			return nil
		}
		return forbiddenRejection("%q has no permissions; ask an operator for access", req.Principal())
	case accessPrivileged:
		if req.mayAttemptPrivilegedOp() {
			return nil
		}
	case accessPrivilegedNoSession:
		if req.mayAttemptPrivilegedOp() && req.conn.permissions(req.server).HasAnyPermission() {
			return nil
		}
	case accessOperatorOnly:
		if req.isOperator() {
			return nil
		}
	}
	if list := req.server.ACL(); list == nil || len(list.Rules) == 0 {
		return forbiddenRejection("%q is not an operator of this cluster; ask an operator, or add it to the operators setting on every node",
			req.Principal())
	}
	return forbiddenRejection("%q is not an operator of this cluster; use an operator's certificate", req.Principal())
}

// mayAttemptPrivilegedOp reports whether a request that affects other clients, such as a
// revocation, can be passed to the engine for authorization. If there are no ACL rules for the
// engine to check, only operators are allowed.
func (req *request) mayAttemptPrivilegedOp() bool {
	list := req.server.ACL()
	return list != nil && len(list.Rules) > 0 || req.isOperator()
}

// refersToOwnLease reports whether the command refers to a lease that the principal acquired before
// losing its permissions.
func (req *request) refersToOwnLease() (isOwn bool) {
	req.server.replica.WithReadLock(func(e *engine.Engine) {
		isOwn = e.HasLease(req.Principal(), req.leaseSecretHash())
	})
	return isOwn
}

// checkReadAccess returns a rejection if the principal may not read the requested path. The rejection
// does not reveal whether the path exists.
func (req *request) checkReadAccess() *engine.Rejected {
	switch access := req.spec.accessPolicy; {
	case access == accessReadPrefix && req.readPath != "" && !req.readView.CanReadAnyBelow(req.readPath),
		access == accessReadLock && !req.readView.CanRead(req.readPath):
		return req.forbiddenReadRejection("%q needs the read permission on %s; ask an operator for access")
	case access == accessReadHistory && !req.conn.permissions(req.server).Allows(authz.Read, req.readPath): // other nodes rely on this check
		return req.forbiddenReadRejection(
			"%q needs the read permission on %s to view its history; use a narrower path or ask an operator for access")
	}
	return nil
}

// forbiddenReadRejection passes the principal and the path to format.
func (req *request) forbiddenReadRejection(format string) *engine.Rejected {
	rejected := forbiddenRejection(format, req.Principal(), req.readPath)
	rejected.Cause = engine.Cause{Permission: authz.Read, Path: req.readPath}
	return rejected
}

func forbiddenRejection(format string, args ...any) *engine.Rejected {
	return &engine.Rejected{Reason: engine.ReasonForbidden, Detail: fmt.Sprintf(format, args...)}
}

// redactRejection strips any details that the client is not allowed to read from a rejection.
func (c *Caller) redactRejection(r *engine.Rejected) *engine.Rejected {
	if r.Holder == nil && len(r.Links) == 0 {
		return r
	}
	permissions := c.conn.permissions(c.server)
	if permissions.Allows(authz.Read, "/") {
		return r
	}
	redacted := *r
	if r.Holder != nil && !permissions.Allows(authz.Read, r.Holder.Path) {
		redacted.Holder = nil
	}
	for i := range r.Links {
		if !permissions.Allows(authz.Read, r.Links[i].Path) {
			redacted.Links = nil
			redacted.Detail += ": the cycle includes locks that you do not have permission to see"
			break
		}
	}
	return &redacted
}
