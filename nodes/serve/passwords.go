package serve

import (
	"context"
	"crypto/subtle"
	"fmt"
	"strings"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
	"lockstep/nodes/protoconv"
	"lockstep/transport"
	"lockstep/transport/password"
)

const (
	// byPassword prefixes the password's ID in the Serial of a peer that used a password. No certificate has such a serial number.
	byPassword = "password:"
	// proofPause is the minimum time between two freshness proofs that wrong passwords can cause.
	proofPause = 50 * time.Millisecond
	// expiryCheckInterval limits how late a caller ends if the wall clock jumps past its password's expiry.
	expiryCheckInterval = time.Minute

	wrongPassword = "the password is wrong, revoked, or belongs to another user: ask an operator for one (`lockstep passwords issue`)"
	// unchecked names no node, because its reader is not authenticated.
	unchecked = "this node cannot check passwords and permissions, because it cannot reach a leader: the cluster has no quorum, is electing " +
		"a leader, or is cut off from this node; try again, or use another node; with a client certificate, `lockstep status` and " +
		"`lockstep ui` show which nodes are missing"
)

// Authenticate returns the peer that a password identifies. See nodes.Node.Authenticate for the contract.
func (s *Server) Authenticate(ctx context.Context, user, text, address string) (transport.Peer, error) {
	id, ok := password.ID(text)
	if !ok {
		return transport.Peer{}, notPermitted(wrongPassword)
	}
	presented := credentials{user: user, id: id, address: address, hash: password.Hash(text)}
	// Before its first proof, a node may have the list of an old snapshot, with passwords that were revoked long ago.
	if since, _ := s.fresh.last(); !since.mono.IsZero() {
		if peer, err := s.verifyPassword(presented); err == nil {
			return peer, nil
		}
	}
	if err := s.refreshACL(ctx); err != nil {
		return transport.Peer{}, err
	}
	return s.verifyPassword(presented)
}

// credentials is what a client has presented, and its address.
type credentials struct {
	user, id, address string
	hash              [32]byte
}

// verifyPassword checks credentials against this node's list. Only a client that knows the password is told about its restrictions.
func (s *Server) verifyPassword(presented credentials) (transport.Peer, error) {
	list := s.ACL()
	p := list.Password(presented.id)
	if p == nil {
		p = new(authz.Password) // no password has this hash
	}
	if subtle.ConstantTimeCompare(p.Hash[:], presented.hash[:]) != 1 || presented.user != "" && presented.user != p.Principal {
		return transport.Peer{}, notPermitted(wrongPassword)
	}
	peer := transport.Peer{
		Principal: p.Principal, Address: presented.address, Transport: transport.TCP, Serial: byPassword + p.ID, Issued: time.Unix(p.Issued, 0),
	}
	if why := s.unusable(list, p.ID, peer); why != "" {
		return transport.Peer{}, notPermitted(why)
	}
	return peer, nil
}

func notPermitted(why string) error {
	return &ProblemError{protoconv.Problem(lockstepv1.Code_CODE_NOT_PERMITTED, "%s", why)}
}

// refreshACL returns nil when this node has every change that was acknowledged before the call. Callers share their proofs,
// so the leader's work does not grow with the number of unauthenticated peers.
func (s *Server) refreshACL(ctx context.Context) error {
	began := s.clocks.Mono.Now()
	if since, _ := s.fresh.last(); began.Sub(since.mono) < proofPause {
		s.sleep(ctx, proofPause-began.Sub(since.mono))
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if since, _ := s.fresh.last(); since.mono.After(began) {
		return nil
	}
	s.prove()
	if since, _ := s.fresh.last(); since.mono.Before(began) {
		return &ProblemError{&lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER, RetryAfterNs: int64(proofPause), Detail: unchecked}}
	}
	return nil
}

// passwordOf returns the ID of the password that a peer authenticated with, if any.
func passwordOf(peer transport.Peer) (id string, presented bool) {
	return strings.CutPrefix(peer.Serial, byPassword)
}

// unusable returns why a peer may not use its password, or "".
func (s *Server) unusable(list *authz.List, id string, peer transport.Peer) string {
	var why string
	switch p := list.Password(id); {
	case p == nil || p.Principal != peer.Principal:
		why = "is revoked"
	case p.Expired(s.clocks.Wall().Unix()):
		why = "expired at " + time.Unix(p.Expires, 0).UTC().Format(time.RFC3339)
	case !p.UsableFrom(peer.Address):
		why = "may not be used from " + peer.Address
	default:
		return ""
	}
	return fmt.Sprintf("the password %s of %q %s: ask an operator for another one", id, peer.Principal, why)
}

// endWithPassword ends an admitted caller as soon as it may no longer use its password. It returns when the caller has ended.
func (s *Server) endWithPassword(in *inbox, id string) {
	for in.ctx.Err() == nil {
		known := s.acl.Load()
		if why := s.unusable(&known.List, id, in.peer); why != "" {
			in.Close(why)
			return
		}
		wait := expiryCheckInterval
		if expires := known.Password(id).Expires; expires != 0 {
			wait = min(wait, time.Unix(expires, 0).Sub(s.clocks.Wall()))
		}
		timer := s.clocks.Mono.NewTimer(wait)
		select {
		case <-timer.Chan():
		case <-known.replaced:
		case <-in.ctx.Done():
		}
		timer.Stop()
	}
}
