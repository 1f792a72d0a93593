package serve

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/rights"
	"lockstep/nodes/wire"
	"lockstep/transport"
)

// Operators decides what depends on this node's configuration and on the other nodes. *nodes.Node
// implements it.
type Operators interface {
	// Operator reports whether a principal may change members, rights and quotas.
	Operator(principal string) bool
	// Understood returns an error that names a member whose program may not know a command.
	Understood(ctx context.Context, kind engine.CommandKind) error
	// CertificatesRevoked is called when the access control list revokes certificates. It must return
	// quickly.
	CertificatesRevoked()
	// CutsOff returns why members would lose contact to the cluster if these certificates were revoked, or "".
	CutsOff(ctx context.Context, list *rights.List) string
}

// noteACL remembers the access control list, so that nobody has to lock the replica for it.
func (s *Server) noteACL(e *engine.Engine) {
	list, version := e.ACL()
	if known := s.acl.Load(); version != 0 && (known == nil || known.version != version) {
		s.acl.Store(&knownACL{list, version})
		if len(list.Revoked) > 0 {
			s.operators.CertificatesRevoked()
		}
	}
}

// knownACL is an access control list with its version.
type knownACL struct {
	rights.List
	version uint64
}

// ACL returns the access control list that this node has applied. It returns the same pointer until
// the list changes, and nil if no list was ever set.
func (s *Server) ACL() *rights.List {
	if known := s.acl.Load(); known != nil {
		return &known.List
	}
	return nil
}

// Revoked returns why a certificate is not accepted any more, or "".
func (s *Server) Revoked(peer transport.Peer) string {
	list := s.ACL()
	if list == nil || len(list.Revoked) == 0 {
		return ""
	}
	by, revoked := list.Revokes(peer.Principal, peer.Serial, peer.Issued.Unix())
	next := "ask an operator for a new one"
	if peer.Node != "" {
		next = "give the node a new one, with `lockstepd certs renew`"
	}
	switch {
	case !revoked:
		return ""
	case by.Serial != "":
		return fmt.Sprintf("the certificate of %q with the serial number %s is revoked: %s", peer.Principal, peer.Serial, next)
	default:
		return fmt.Sprintf("certificates of %q issued before %s are revoked: %s",
			peer.Principal, time.Unix(by.Before, 0).UTC().Format(time.RFC3339), next)
	}
}

// knownRights holds the rights and the quota that a principal has according to a list.
type knownRights struct {
	list  *rights.List
	of    *rights.Of
	quota rights.Quota
}

// lookUp returns the present rights and the quota of the client's principal.
func (c *conn) lookUp(s *Server) knownRights {
	list := s.ACL()
	if list == nil {
		return knownRights{}
	}
	known := c.known.Load()
	if known == nil || known.list != list {
		known = &knownRights{list, list.Of(c.key.principal), quotaOf(list, c.key.principal)}
		c.known.Store(known)
	}
	return *known
}

// quotaOf returns the quota of a principal, with the default for requests.
func quotaOf(list *rights.List, principal string) rights.Quota {
	quota := list.QuotaOf(principal)
	if quota.Requests == 0 && len(list.Rules) > 0 && !list.Of(principal).Operator() {
		quota.Requests = requestsPerSecond
	}
	return quota
}

// rights returns the present rights of the client's principal.
func (c *conn) rights(s *Server) *rights.Of { return c.lookUp(s).of }

// view returns the state as the client's principal may see it. All answers about locks and sessions of
// others come from it.
func (o *opsStream) view() *engine.Sight {
	return o.server.replica.View().For(o.conn.key.principal)
}

// barred returns why the client may not make a request that this node serves as leader, or nil. The
// engine checks most requests itself, and a Sight shows only what the client may read.
func (o *opsStream) barred(gate wire.Gate, f *lockstepv1.ClientFrame) *engine.Refused {
	s, principal := o.server, o.conn.key.principal
	switch gate {
	case wire.Logged:
		// Without a right, a client can fill no log with its attempts to open a session. The engine alone
		// refuses the requests of sessions, because it remembers its answers.
		if f.GetOpenSession() != nil && !o.conn.rights(s).Some() {
			return forbid("%q has no rights anywhere, so a session would be of no use to it: ask an operator for rights", principal)
		}
		return nil
	case wire.Free, wire.Own, wire.Sight:
		return nil
	case wire.Power:
		if list := s.ACL(); list != nil && len(list.Rules) > 0 || s.operators.Operator(principal) {
			return nil
		}
	case wire.Operators:
		if s.operators.Operator(principal) {
			return nil
		}
	case wire.Closed:
	}
	return forbid("%q is no operator of this cluster: ask one, or use an operator's certificate", principal)
}

// hidden returns why a principal gets no answer about the path that a read asks for, or nil. The reason
// does not depend on whether anything is there.
func hidden(view *engine.Sight, f *lockstepv1.ClientFrame) *engine.Refused {
	path := wire.Of(f).Path
	if path == "" || view.Meets(path) && (f.GetExplain() == nil || view.Reads(path)) {
		return nil
	}
	return forbid("%q may not read %s: ask an operator for the right", view.Principal(), path)
}

func forbid(format string, args ...any) *engine.Refused {
	return &engine.Refused{Reason: engine.ReasonForbidden, Detail: fmt.Sprintf(format, args...)}
}

// shown removes from a refusal what the client's principal may not read.
func (o *opsStream) shown(result engine.Result) engine.Result {
	r, refused := result.(*engine.Refused)
	if !refused || r.Holder == nil && len(r.Links) == 0 {
		return result
	}
	of := o.conn.rights(o.server)
	if of.May(rights.Read, "/") {
		return result
	}
	less := *r
	if r.Holder != nil && !of.May(rights.Read, r.Holder.Path) {
		less.Holder = nil
	}
	for i := range r.Links {
		if !of.May(rights.Read, r.Links[i].Path) {
			less.Links = nil
			less.Detail += ": others hold locks in it that you may not see"
			break
		}
	}
	return &less
}

// onceUnderstood proposes an access control list or a revocation with a reason, if all members are known to
// understand them, and if none would be cut off. Members that have applied a list understand both.
func (o *opsStream) onceUnderstood(f *lockstepv1.ClientFrame, command engine.Command, propose func()) {
	kind, understood := engine.KindSetACL, o.server.ACL() != nil
	if slices.ContainsFunc(f.GetSetAcl().GetAcl().GetQuotas(), func(q *lockstepv1.Quota) bool { return q.GetPriorityBelow() != 0 }) {
		// Programs that know this kind also know bounds on priorities.
		kind, understood = engine.KindRaiseLevel, o.server.replica.View().Level() >= engine.LevelShares
	}
	if !understood {
		if err := o.server.operators.Understood(o.ctx, kind); err != nil {
			_, detail, _ := strings.Cut(err.Error(), ": ") // without the package's name
			if f.GetRevoke() != nil {
				detail += "; or repeat the command without a reason"
			}
			o.problem(f.GetId(), &lockstepv1.Problem{Code: lockstepv1.Code_CODE_VERSION, Detail: detail})
			return
		}
	}
	if c, is := command.(*engine.SetACL); is && !c.Sure && len(c.List.Revoked) > 0 {
		if why := o.server.operators.CutsOff(o.ctx, &c.List); why != "" {
			o.send(wire.Answer(f.GetId(), &engine.Refused{Reason: engine.ReasonLockout, Detail: why}))
			return
		}
	}
	propose()
}
