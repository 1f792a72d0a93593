package client

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
)

// Lease is a handle for locks whose holder is identified by a secret instead of a session. A lease
// does not need heartbeats and can outlive the client that acquired it. It lasts until it is released
// or its TTL expires. A Lease is safe for concurrent use.
//
// A handle is not notified when another handle releases or adopts the lease, even in the same process,
// and either can end the lease before HeldUntil. To hand off a lease, stop working before passing on
// the secret, and have the receiver call [Client.AdoptLease].
type Lease struct {
	// client is used to locate the lease's cluster. It is nil if the cluster was known up front.
	client *Client
	now    func() validity.Reading
	secret string
	// adopter is a random ID for handles created by AdoptLease, and 0 otherwise.
	adopter uint64
	// cluster is the lease's cluster, or nil if it is not yet known.
	cluster atomic.Pointer[Cluster]
	// stray is set if the request was rejected because its path was moving, but a delayed earlier
	// attempt could still create the lease.
	stray bool
	// onQueued is LeaseRequest.OnQueued.
	onQueued func(SessionID)

	mu     sync.Mutex
	grants []GrantInfo
	span   validity.Span
	// over is set once the handle has sent a release or found that the lease has ended or was adopted.
	over bool
	// lapsed is set once the handle has reported the lease as expired.
	lapsed bool
}

// unlimitedValidity is the validity of a lease without a TTL.
const unlimitedValidity = 100 * 365 * 24 * time.Hour

// Lease returns a handle for the lease with the given secret, which may have been acquired by another
// process. It does not contact the server, so the handle has no grants and is not held until Extend
// succeeds. In a federation, the first request is sent to every cluster.
func (c *Client) Lease(secret string) *Lease {
	return &Lease{client: c, now: c.home.now, secret: secret}
}

// Lease is like [Client.Lease], for a lease that is known to be in this cluster.
func (c *Cluster) Lease(secret string) *Lease {
	l := &Lease{now: c.now, secret: secret}
	l.cluster.Store(c)
	return l
}

// AdoptLease takes over the lease with the given secret. A lease can only be adopted once, so a job
// that is delivered twice is processed by only one worker. After adoption, only the returned handle can
// extend or release the lease.
//
// The lease then expires in ttl, even if it had more time left, and is not extended automatically. The
// ttl must be between 1ms and 30 days, or 0 for the TTL that the lease was acquired with.
//
// Errors:
//   - [ErrHeld] with [ReasonAdopted]: the lease was already adopted.
//   - [ErrInvalid]: the lease has no TTL, so it would outlive its adopter.
//   - Any other error from [Lease.Extend]. After [ErrOutcomeUnknown], the lease may be unusable until
//     it expires.
func (c *Client) AdoptLease(ctx context.Context, secret string, ttl time.Duration) (*Lease, error) {
	var random [8]byte
	c.home.rng.fill(random[:])
	l := c.Lease(secret)
	l.adopter = max(binary.BigEndian.Uint64(random[:]), 1)
	if err := l.extend(ctx, "adopt", ttl); err != nil {
		return nil, err
	}
	return l, nil
}

// Secret returns the lease's secret. Until the lease is adopted, any process that has the secret can
// adopt, extend or release it, including through the HTTP API.
func (l *Lease) Secret() string { return l.secret }

// String returns the first lock's path and token. It omits the secret, so it is safe to log.
func (l *Lease) String() string {
	return fmt.Sprintf("lease of %s with token %v", l.first().Path, l.Token())
}

// Grants returns the lease's grants, starting with LeaseRequest.Path and followed by the rest in path
// order. Their Session field is the lease ID shown in listings.
func (l *Lease) Grants() []GrantInfo {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.grants)
}

func (l *Lease) first() GrantInfo {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.grants) == 0 {
		return GrantInfo{}
	}
	return l.grants[0]
}

// Token returns the fencing token of the first grant; see Grant.Token.
func (l *Lease) Token() Token { return l.first().Token }

// Floor returns the floor of the first grant; see Grant.Floor.
func (l *Lease) Floor() Token { return l.first().Floor }

// Held reports whether the lease is currently valid.
func (l *Lease) Held() bool { return !l.HeldUntil().IsZero() }

// HeldUntil returns the local time at which the lease stops being valid, or the zero time if it is not
// valid. For a lease without a TTL, the result is far in the future. Once a handle has reported that
// the lease expired, it never becomes valid again.
func (l *Lease) HeldUntil() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	end := l.heldUntilLocked()
	l.lapsed = end.IsZero() && len(l.grants) > 0
	return end
}

// valid is like Held, but does not permanently mark an expired handle as lapsed.
func (l *Lease) valid() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.heldUntilLocked().IsZero()
}

func (l *Lease) heldUntilLocked() time.Time {
	if l.over || l.lapsed {
		return time.Time{}
	}
	now := l.now()
	return until(now, l.span.Remaining(now))
}

// Extend renews the lease for at least ttl from now. If ttl is 0, it uses the TTL that the lease was
// acquired or adopted with. Extend never shortens a lease or revives an expired one. HeldUntil remains
// accurate if Extend fails.
//
// Errors:
//   - [ErrLost]: the lease has ended, or this handle has already reported it as expired.
//   - [ErrHeld] with [ReasonRevoked]: the lease is being revoked and must be released.
//   - [ErrHeld] with [ReasonAdopted]: another handle adopted the lease, so this handle is no longer valid.
//   - [ErrUnavailable]: no leader responded in time. If the error also matches [ErrOutcomeUnknown],
//     the lease may have been extended.
//   - [ErrNotPermitted]: the client does not have the acquire permission.
//   - [ErrInvalid]: ttl or the secret is invalid.
func (l *Lease) Extend(ctx context.Context, ttl time.Duration) error {
	return l.extend(ctx, "extend", ttl)
}

func (l *Lease) extend(ctx context.Context, op string, ttl time.Duration) error {
	q := leaseQuery(op, l.first().Path)
	l.mu.Lock()
	lapsed := l.lapsed && !l.over // otherwise the server returns a more specific error
	l.mu.Unlock()
	if lapsed {
		return &Error{Op: op, Path: q.path, Err: ErrLost, Detail: "the lease was not extended in time"}
	}
	q.frame.Body = &lockstepv1.ClientFrame_ExtendLease{ExtendLease: &lockstepv1.ExtendLease{
		// The token keeps us from extending a different lease that a delayed duplicate request created
		// with the same secret.
		Secret: []byte(l.secret), Token: uint64(l.Token()), HoldNs: int64(ttl), Adopter: l.adopter,
	}}
	_, err := l.learn(ctx, q)
	if err == nil && op == "adopt" && !l.valid() { // validity counts from the first send, which an outage may have delayed
		again := leaseQuery(op, q.path)
		again.frame.Body = q.frame.GetBody()
		_, _ = l.learn(ctx, again) // on failure, the lease is not held
	}
	if err == nil && !l.Held() {
		return &Error{Op: q.op, Path: q.path, Err: ErrLost, Detail: "the lease was extended but expired before the response arrived"}
	}
	return err
}

// Release releases the lease's locks. The handle becomes invalid before the request is sent.
//
// Errors:
//   - [ErrUnavailable]: no leader responded in time. It is safe to retry, and a duplicate release
//     within 30 seconds succeeds.
//   - [ErrLost]: the lease had already ended, other than by a recent release.
//   - [ErrHeld] with [ReasonAdopted]: another handle adopted the lease and still holds it.
func (l *Lease) Release(ctx context.Context) error {
	if checkString("the secret", l.secret) != nil {
		return errSecret("release")
	}
	_, err := askLease(ctx, l, l.beginRelease(), (*lockstepv1.NodeFrame).GetDone)
	return err
}

// beginRelease invalidates the handle and returns the release request.
func (l *Lease) beginRelease() *query {
	q := leaseQuery("release", l.first().Path)
	q.frame.Body = &lockstepv1.ClientFrame_ReleaseLease{ReleaseLease: &lockstepv1.ReleaseLease{Secret: []byte(l.secret), Adopter: l.adopter}}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.over = true
	return q
}

func leaseQuery(op, path string) *query {
	q := newQuery(op, path)
	q.timed, q.changes = true, true
	return q
}

// errSecret returns the error for an invalid secret. It omits the secret, because errors end up in logs.
func errSecret(op string) error { return invalid(op, "the secret must be a string of 16 to 256 bytes") }

// learn sends q, updates the lease from the response, and reports whether the lease is still queued. Validity is
// measured from the first send, which is safe because the server computed the remaining time after that.
func (l *Lease) learn(ctx context.Context, q *query) (waits bool, err error) {
	if checkString("the secret", l.secret) != nil {
		return false, errSecret(q.op)
	}
	response, err := askLease(ctx, l, q, (*lockstepv1.NodeFrame).GetLeased)
	if response.GetWaiter() != 0 && l.onQueued != nil {
		l.onQueued(SessionID(response.GetSession()))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil || response.GetWaiter() != 0 {
		l.over = l.over || errors.Is(err, ReasonAdopted) || errors.Is(err, ErrLost) && len(l.grants) > 0
		return err == nil, err
	}
	l.grants = append(l.grants[:0], grantInfo(response.GetGrant()))
	for _, g := range response.GetAdditionalGrants() {
		l.grants = append(l.grants, grantInfo(g))
	}
	forEach(l.grants, l.origin().grant)
	remaining := cmp.Or(time.Duration(response.GetHoldRemainingNs()), unlimitedValidity)
	l.span = validity.Later(l.span, validity.Since(q.first, validity.HoldLength(remaining)), l.now())
	return false, nil
}

// Cluster returns the name of the lease's cluster. It returns "" outside a federation or if the
// cluster is not yet known.
func (l *Lease) Cluster() string { return l.origin().Cluster }

func (l *Lease) origin() origin {
	if cluster := l.cluster.Load(); cluster != nil {
		return cluster.origin()
	}
	return origin{}
}

// askLease sends a request to the lease's cluster. The secret does not identify the cluster, so the
// request goes to every cluster if it is not yet known.
func askLease[A any](ctx context.Context, l *Lease, q *query, get func(*lockstepv1.NodeFrame) *A) (*A, error) {
	cluster := l.cluster.Load()
	if cluster != nil {
		response, err := ask(ctx, cluster.links[0], q, get)
		return response, cluster.annotateError(err)
	}
	if !l.client.Federated() {
		response, err := ask(ctx, l.client.home.links[0], q, get)
		if err == nil {
			l.cluster.Store(l.client.home)
		}
		if !errors.Is(err, ErrLost) || !l.client.Federated() { // the rejection may have just revealed a federation
			return response, err
		}
	}
	clusters, err := l.client.Clusters(ctx)
	if err != nil {
		return nil, err
	}
	q.first = l.now() // before any of the requests is sent
	responses := make([]*A, len(clusters))
	first, errs := l.client.router.race(ctx, clusters, func(ctx context.Context, i int) (err error) {
		again := leaseQuery(q.op, q.path)
		again.frame.Body = q.frame.GetBody()
		responses[i], err = ask(ctx, clusters[i].links[0], again, get)
		return err
	})
	if first < 0 {
		return nil, slices.MaxFunc(errs, func(a, b error) int { return leaseErrorRank(a) - leaseErrorRank(b) })
	}
	l.cluster.Store(clusters[first])
	return responses[first], nil
}

// leaseErrorRank ranks errors by how informative they are. A lease is only reported as lost if every
// cluster agrees.
func leaseErrorRank(err error) int {
	e, _ := errors.AsType[*Error](err)
	switch {
	case errors.Is(err, ReasonMoved):
		return 0
	case errors.Is(err, ErrLost) && !e.leaseEnded:
		return 1
	case errors.Is(err, ErrLost):
		return 2
	case errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrOutcomeUnknown):
		return 3
	case errors.Is(err, ErrUnavailable):
		return 4
	}
	return 5
}
