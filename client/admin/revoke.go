package admin

import (
	"cmp"
	"context"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
)

// Revocation is the result of a request to revoke a grant.
type Revocation struct {
	// Ended is set if the grant has ended. Otherwise the holder has been asked to release it, and
	// the grant ends with the release or with its session.
	Ended bool
	// Number identifies the pending revocation. It is 0 if the grant has ended.
	Number uint64
}

// RevokeOption is an option of Client.Revoke and Client.Break.
type RevokeOption func(*lockstepv1.Revoke)

// RevokeReason says why the lock is taken away. The holder is told, and the audit log keeps it. It has at most
// 256 bytes.
func RevokeReason(reason string) RevokeOption {
	return func(m *lockstepv1.Revoke) { m.Reason = reason }
}

// Revoke asks the holder of the grant with this token to release it. The holder may finish its work first (see
// WithYield), and the grant is no longer valid for the holder before anybody else is granted the lock. A persistent
// grant whose session is over has no holder and ends at once.
//
// Errors:
//   - [client.ErrLost] with [client.ReasonNotHeld]: no such grant exists.
//   - [client.ErrNotPermitted]: the caller lacks [PermissionForce] at path.
//   - [client.ErrInvalid]: the path or the reason is invalid.
//   - [client.ErrUnavailable]: no leader answered in time.
//   - [client.ErrOutcomeUnknown]: ctx or the request timeout ended first. The request continues in the background.
//   - [client.ErrSessionExpired]: the session has ended.
func (a *Client) Revoke(ctx context.Context, path string, token client.Token, opts ...RevokeOption) (Revocation, error) {
	return a.revoke(ctx, "revoke", &lockstepv1.Revoke{Path: path, Token: uint64(token)}, opts)
}

// Break ends the grant with this token at once, without asking its holder. The holder may act on
// the grant until it learns of its end, so only resources that check tokens are protected. Use it
// in emergencies only. It returns the same errors as Revoke.
func (a *Client) Break(ctx context.Context, path string, token client.Token, opts ...RevokeOption) error {
	_, err := a.revoke(ctx, "break", &lockstepv1.Revoke{Path: path, Token: uint64(token), Now: true}, opts)
	return err
}

func (a *Client) revoke(ctx context.Context, op string, m *lockstepv1.Revoke, opts []RevokeOption) (Revocation, error) {
	for _, set := range opts {
		set(m)
	}
	err := cmp.Or(a.backend.CheckString(op, "the path", m.GetPath()), a.backend.CheckString(op, "the reason", m.GetReason()))
	if err != nil {
		return Revocation{}, err
	}
	build := func(h *lockstepv1.RequestHeader) *lockstepv1.ClientFrame {
		m.Header = h
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Revoke{Revoke: m}}
	}
	f, err := a.backend.WriteAtOwner(ctx, op, m.GetPath(), false /* withdraw */, build)
	response, err := expect(op, f.GetRevoked(), err)
	return Revocation{Ended: err == nil && response.GetNumber() == 0, Number: response.GetNumber()}, err
}
