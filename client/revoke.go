package client

import (
	"cmp"
	"context"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Revocation is the result of a request to revoke a grant.
type Revocation struct {
	// Ended is set if the grant has ended. Otherwise the holder has been asked to release it, and
	// the grant ends with the release or with its session.
	Ended bool
	// Number identifies the pending revocation. It is 0 if the grant has ended.
	Number uint64
}

// Revoker is the operator who revoked a grant.
type Revoker struct {
	// Principal comes from the operator's certificate. Label is what the operator's client says about itself,
	// such as user and host.
	Principal string `json:"principal"`
	Label     string `json:"label,omitempty"`
	// Reason is the operator's reason. It may be empty.
	Reason string `json:"reason,omitempty"`
}

// String names the operator and the reason for people.
func (r Revoker) String() string {
	s := r.Principal
	if r.Label != "" {
		s += " (" + r.Label + ")"
	}
	if r.Reason != "" {
		s += ": " + r.Reason
	}
	return s
}

// Revoker returns the operator who revoked the grant. It returns nil if no operator did, or if this client
// does not know who it was, as after an interrupted connection.
func (g *Grant) Revoker() *Revoker {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	return g.held.revoker
}

// RevokeOption is an option of Admin.Revoke and Admin.Break.
type RevokeOption func(*lockstepv1.Revoke)

// RevokeReason says why the lock is taken away. The holder is told, and the audit log keeps it. It has at most
// 256 bytes.
func RevokeReason(reason string) RevokeOption {
	return func(m *lockstepv1.Revoke) { m.Reason = reason }
}

// Revoke asks the holder of the grant with this token to release it. The holder may finish its work
// first (see WithYield), and the grant is no longer valid for the holder before anybody else is granted
// the lock. A persistent grant whose session is over has no holder and ends at once.
//
// Errors are ReasonNotHeld if there is no such grant, ErrUnavailable, ErrOutcomeUnknown if the request
// continues in the background, ErrSessionExpired, ReasonTakenOver and ErrInvalid.
func (a *Admin) Revoke(ctx context.Context, path string, token Token, opts ...RevokeOption) (Revocation, error) {
	return a.revoke(ctx, "revoke", &lockstepv1.Revoke{Path: path, Token: uint64(token)}, opts)
}

// Break ends the grant with this token at once, without asking its holder. The holder may act on
// the grant until it learns of its end, so only resources that check tokens are protected. Use it
// in emergencies only. Errors are those of Revoke.
func (a *Admin) Break(ctx context.Context, path string, token Token, opts ...RevokeOption) error {
	_, err := a.revoke(ctx, "break", &lockstepv1.Revoke{Path: path, Token: uint64(token), Now: true}, opts)
	return err
}

func (a *Admin) revoke(ctx context.Context, op string, m *lockstepv1.Revoke, opts []RevokeOption) (Revocation, error) {
	s, err := a.session(ctx)
	if err != nil {
		return Revocation{}, err
	}
	for _, set := range opts {
		set(m)
	}
	if wrong := cmp.Or(wrongText("the path", m.GetPath()), wrongText("the reason", m.GetReason())); wrong != "" {
		return Revocation{}, &Error{Op: op, Err: ErrInvalid, Detail: wrong}
	}
	r := s.newRequest(op, m.GetPath(), nil)
	m.Header, r.frame.Body = &r.header, &lockstepv1.ClientFrame_Revoke{Revoke: m}
	answer, err := change(ctx, r, (*lockstepv1.NodeFrame).GetRevoked)
	return Revocation{Ended: err == nil && answer.GetNumber() == 0, Number: answer.GetNumber()}, err
}
