package admin

import (
	"cmp"
	"context"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
)

// Revocation is the result of a request to revoke a grant.
type Revocation struct {
	// Ended is true if the grant ended immediately. Otherwise it lasts until the holder releases it or
	// its session ends.
	Ended bool
	// RevocationNumber identifies the pending revocation. It is 0 if the grant has ended.
	RevocationNumber uint64
}

// RevokeOption configures [Client.Revoke] and [Client.Break].
type RevokeOption func(*lockstepv1.Revoke)

// RevokeReason sets a reason of up to 256 bytes, which is sent to the holder and recorded in the audit log.
func RevokeReason(reason string) RevokeOption {
	return func(m *lockstepv1.Revoke) { m.Reason = reason }
}

// RevokeForMove tells the holder that the lock is moving to another cluster, so that a group member
// rejoins instead of leaving. Range moves set this option.
func RevokeForMove() RevokeOption {
	return func(m *lockstepv1.Revoke) { m.ForMove = true }
}

// Revoke asks the holder of the grant with the given token to release it. The holder may finish its
// work first (see [client.WithYield]), and its grant becomes invalid before another client can acquire
// the lock. A persistent grant whose session has ended is released immediately.
//
// Errors:
//   - [client.ErrLost] with [client.ReasonNotHeld]: no such grant exists.
//   - [client.ErrNotPermitted]: the caller does not have [PermissionForce] on path.
//   - [client.ErrInvalid]: the path or the reason is invalid.
//   - [client.ErrUnavailable]: no leader responded in time.
//   - [client.ErrOutcomeUnknown]: the call timed out or was canceled. The request continues in the background.
//   - [client.ErrSessionExpired]: the session has ended.
func (a *Client) Revoke(ctx context.Context, path string, token client.Token, opts ...RevokeOption) (Revocation, error) {
	return a.revoke(ctx, "revoke", &lockstepv1.Revoke{Path: path, Token: uint64(token)}, opts)
}

// Break immediately releases the grant with the given token, without waiting for the holder. The
// holder may run until its work ends or its process is stopped, so only resources that check fencing
// tokens are protected. Use Break only in emergencies. It returns the same errors as Revoke.
func (a *Client) Break(ctx context.Context, path string, token client.Token, opts ...RevokeOption) error {
	_, err := a.revoke(ctx, "break", &lockstepv1.Revoke{Path: path, Token: uint64(token), Immediate: true}, opts)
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
	f, err := a.backend.WriteRouted(ctx, op, m.GetPath(), false /* withdraw */, build)
	response, err := expectResponse(op, f.GetRevoked(), err)
	return Revocation{Ended: err == nil && response.GetRevocationNumber() == 0, RevocationNumber: response.GetRevocationNumber()}, err
}
