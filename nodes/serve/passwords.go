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
	// passwordCredentialPrefix marks the Credential of a peer that used a password. It cannot collide
	// with a certificate serial.
	passwordCredentialPrefix = "password:"
	// minLoginSyncInterval is the minimum interval between ReadIndex rounds triggered by failed logins.
	minLoginSyncInterval = 50 * time.Millisecond
	// passwordRecheckInterval is how often password expiry is rechecked, in case the wall clock jumps.
	passwordRecheckInterval = time.Minute

	wrongPasswordMessage = "the password is wrong, revoked, or belongs to another user; " +
		"ask an operator for a new one (`lockstep passwords issue`)"
	// cannotCheckPasswordMessage is the error message used when the node cannot check passwords. It
	// omits node names because it is sent to unauthenticated clients.
	cannotCheckPasswordMessage = "this node cannot check passwords and permissions because it cannot reach a leader: " +
		"the cluster has no quorum, is electing " +
		"a leader, or is unreachable from this node; try again or use another node; with a client certificate, `lockstep status` and " +
		"`lockstep ui` show which nodes are down"
)

// Authenticate returns the peer that a password identifies. See nodes.Node.Authenticate for the contract.
func (s *Server) Authenticate(ctx context.Context, user, text, address string) (transport.Peer, error) {
	id, ok := password.ParseID(text)
	if !ok {
		return transport.Peer{}, notPermittedError(wrongPasswordMessage)
	}
	attempt := loginAttempt{user: user, passwordID: id, address: address, passwordHash: password.Hash(text)}
	// Until the node has caught up once, its ACL may come from an old snapshot and include revoked passwords.
	if syncedAt, _ := s.freshnessTracker.lastSync(); !syncedAt.monoTime.IsZero() {
		if peer, err := s.verifyPassword(attempt); err == nil {
			return peer, nil
		}
	}
	if err := s.refreshACL(ctx); err != nil {
		return transport.Peer{}, err
	}
	return s.verifyPassword(attempt)
}

type loginAttempt struct {
	user, passwordID, address string
	passwordHash              [32]byte
}

// verifyPassword checks credentials against the local ACL. Its error only mentions expiry or address
// restrictions if the password is correct.
func (s *Server) verifyPassword(attempt loginAttempt) (transport.Peer, error) {
	list := s.ACL()
	p := list.FindPassword(attempt.passwordID)
	if p == nil {
		p = new(authz.Password) // no password has this hash
	}
	if subtle.ConstantTimeCompare(p.Hash[:], attempt.passwordHash[:]) != 1 || attempt.user != "" && attempt.user != p.Principal {
		return transport.Peer{}, notPermittedError(wrongPasswordMessage)
	}
	peer := transport.Peer{
		Principal: p.Principal, Address: attempt.address, Transport: transport.TCP,
		Credential: passwordCredentialPrefix + p.ID, IssuedAt: time.Unix(p.Issued, 0),
	}
	if err := s.checkPasswordUsable(list, p.ID, peer); err != nil {
		return transport.Peer{}, notPermittedError(err.Error())
	}
	return peer, nil
}

func notPermittedError(detail string) error {
	return &ProblemError{protoconv.NewProblem(lockstepv1.Code_CODE_NOT_PERMITTED, "%s", detail)}
}

// refreshACL waits until this node has applied every change acknowledged before the call. Concurrent
// callers share a ReadIndex round, so unauthenticated clients cannot overload the leader.
func (s *Server) refreshACL(ctx context.Context) error {
	began := s.clocks.Mono.Now()
	if syncedAt, _ := s.freshnessTracker.lastSync(); began.Sub(syncedAt.monoTime) < minLoginSyncInterval {
		s.sleep(ctx, minLoginSyncInterval-began.Sub(syncedAt.monoTime))
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if syncedAt, _ := s.freshnessTracker.lastSync(); syncedAt.monoTime.After(began) {
		return nil
	}
	_ = s.syncWithLeader()
	if syncedAt, _ := s.freshnessTracker.lastSync(); syncedAt.monoTime.Before(began) {
		return &ProblemError{&lockstepv1.Problem{
			Code: lockstepv1.Code_CODE_NO_LEADER, RetryAfterNs: int64(minLoginSyncInterval), Detail: cannotCheckPasswordMessage,
		}}
	}
	return nil
}

// passwordIDOf returns the ID of the password that a peer authenticated with, if any.
func passwordIDOf(peer transport.Peer) (id string, usesPassword bool) {
	return strings.CutPrefix(peer.Credential, passwordCredentialPrefix)
}

func (s *Server) checkPasswordUsable(list *authz.ACL, id string, peer transport.Peer) error {
	var reason string
	switch p := list.FindPassword(id); {
	case p == nil || p.Principal != peer.Principal:
		reason = "is revoked"
	case p.Expired(s.clocks.Wall().Unix()):
		reason = "expired at " + time.Unix(p.Expires, 0).UTC().Format(time.RFC3339)
	case !p.UsableFrom(peer.Address):
		reason = "is not allowed from " + peer.Address
	default:
		return nil
	}
	return fmt.Errorf("password %s for %q %s; ask an operator for a new one", id, peer.Principal, reason)
}

// closeWhenPasswordInvalid closes a caller as soon as its password becomes invalid. It blocks until
// the caller is closed.
func (s *Server) closeWhenPasswordInvalid(b *gatewayInbox, id string) {
	for b.ctx.Err() == nil {
		acl := s.acl.Load()
		if err := s.checkPasswordUsable(&acl.ACL, id, b.peer); err != nil {
			b.disconnect(err)
			return
		}
		wait := passwordRecheckInterval
		if expires := acl.FindPassword(id).Expires; expires != 0 {
			wait = min(wait, time.Unix(expires, 0).Sub(s.clocks.Wall()))
		}
		timer := s.clocks.Mono.NewTimer(wait)
		select {
		case <-timer.Chan():
		case <-acl.replacedCh:
		case <-b.ctx.Done():
		}
		timer.Stop()
	}
}
