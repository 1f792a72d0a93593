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
	// byPassword is the Serial prefix for peers that authenticated with a password. It cannot collide
	// with a certificate serial.
	byPassword = "password:"
	// proofPause is the minimum interval between ReadIndex rounds triggered by failed logins.
	proofPause = 50 * time.Millisecond
	// expiryCheckInterval is how often password expiry is rechecked, in case the wall clock jumps.
	expiryCheckInterval = time.Minute

	wrongPassword = "the password is wrong, revoked, or belongs to another user; ask an operator for a new one (`lockstep passwords issue`)"
	// unchecked is the error message used when the node cannot check passwords. It omits node names
	// because it is sent to unauthenticated clients.
	unchecked = "this node cannot check passwords and permissions because it cannot reach a leader: the cluster has no quorum, is electing " +
		"a leader, or is unreachable from this node; try again or use another node; with a client certificate, `lockstep status` and " +
		"`lockstep ui` show which nodes are down"
)

// Authenticate returns the peer that a password identifies. See nodes.Node.Authenticate for the contract.
func (s *Server) Authenticate(ctx context.Context, user, text, address string) (transport.Peer, error) {
	id, ok := password.ID(text)
	if !ok {
		return transport.Peer{}, notPermitted(wrongPassword)
	}
	presented := credentials{user: user, id: id, address: address, hash: password.Hash(text)}
	// Until the node has caught up once, its ACL may come from an old snapshot and include revoked passwords.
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

// credentials describes a login attempt.
type credentials struct {
	user, id, address string
	hash              [32]byte
}

// verifyPassword checks credentials against the local ACL. Its error only mentions expiry or address
// restrictions if the password is correct.
func (s *Server) verifyPassword(presented credentials) (transport.Peer, error) {
	list := s.ACL()
	p := list.FindPassword(presented.id)
	if p == nil {
		p = new(authz.Password) // no password has this hash
	}
	if subtle.ConstantTimeCompare(p.Hash[:], presented.hash[:]) != 1 || presented.user != "" && presented.user != p.Principal {
		return transport.Peer{}, notPermitted(wrongPassword)
	}
	peer := transport.Peer{
		Principal: p.Principal, Address: presented.address, Transport: transport.TCP, Serial: byPassword + p.ID, Issued: time.Unix(p.Issued, 0),
	}
	if err := s.unusable(list, p.ID, peer); err != nil {
		return transport.Peer{}, notPermitted(err.Error())
	}
	return peer, nil
}

func notPermitted(why string) error {
	return &ProblemError{protoconv.Problem(lockstepv1.Code_CODE_NOT_PERMITTED, "%s", why)}
}

// refreshACL waits until this node has applied every change acknowledged before the call. Concurrent
// callers share a ReadIndex round, so unauthenticated clients cannot overload the leader.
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
	_ = s.prove()
	if since, _ := s.fresh.last(); since.mono.Before(began) {
		return &ProblemError{&lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER, RetryAfterNs: int64(proofPause), Detail: unchecked}}
	}
	return nil
}

// passwordOf returns the ID of the password that a peer authenticated with, if any.
func passwordOf(peer transport.Peer) (id string, presented bool) {
	return strings.CutPrefix(peer.Serial, byPassword)
}

// unusable returns an error if a peer cannot use its password.
func (s *Server) unusable(list *authz.ACL, id string, peer transport.Peer) error {
	var why string
	switch p := list.FindPassword(id); {
	case p == nil || p.Principal != peer.Principal:
		why = "is revoked"
	case p.Expired(s.clocks.Wall().Unix()):
		why = "expired at " + time.Unix(p.Expires, 0).UTC().Format(time.RFC3339)
	case !p.UsableFrom(peer.Address):
		why = "is not allowed from " + peer.Address
	default:
		return nil
	}
	return fmt.Errorf("password %s for %q %s; ask an operator for a new one", id, peer.Principal, why)
}

// endWithPassword closes a caller as soon as its password becomes invalid. It blocks until the caller is closed.
func (s *Server) endWithPassword(in *inbox, id string) {
	for in.ctx.Err() == nil {
		known := s.acl.Load()
		if err := s.unusable(&known.ACL, id, in.peer); err != nil {
			in.end(err)
			return
		}
		wait := expiryCheckInterval
		if expires := known.FindPassword(id).Expires; expires != 0 {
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
