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
	client     *Client
	readClocks func() validity.ClockReading
	secret     string
	// adopterID is a random ID for handles created by AdoptLease, and 0 otherwise.
	adopterID uint64
	// cluster is the lease's cluster, or nil if it is not yet known.
	cluster atomic.Pointer[Cluster]
	// mayBeOrphaned is set if the request was rejected because its path was moving, but a delayed earlier
	// attempt could still create the lease.
	mayBeOrphaned bool
	// onQueued is set by clientext.OnLeaseQueued.
	onQueued func(SessionID)

	mu       sync.Mutex
	grants   []GrantInfo
	validity validity.Span
	// ended is set once the handle has sent a release or found that the lease has ended or was adopted.
	ended             bool
	hasReportedExpiry bool
}

// unlimitedValidity is the validity of a lease without a TTL.
const unlimitedValidity = 100 * 365 * 24 * time.Hour

// Lease returns a handle for the lease with the given secret, which may have been acquired by another
// process. It does not contact the server, so the handle has no grants and is not held until Extend
// succeeds. In a federation, the first request is sent to every cluster.
func (c *Client) Lease(secret string) *Lease {
	return &Lease{client: c, readClocks: c.home.readClocks, secret: secret}
}

// Lease is like [Client.Lease], for a lease that is known to be in this cluster.
func (c *Cluster) Lease(secret string) *Lease {
	l := &Lease{readClocks: c.readClocks, secret: secret}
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
	c.home.rng.fillBytes(random[:])
	l := c.Lease(secret)
	l.adopterID = max(binary.BigEndian.Uint64(random[:]), 1)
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
	return fmt.Sprintf("lease of %s with token %v", l.firstGrant().Path, l.Token())
}

// Grants returns the lease's grants, starting with LeaseRequest.Path and followed by the rest in path
// order. Their Session field is the lease ID shown in listings.
func (l *Lease) Grants() []GrantInfo {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.grants)
}

func (l *Lease) firstGrant() GrantInfo {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.grants) == 0 {
		return GrantInfo{}
	}
	return l.grants[0]
}

// Token returns the fencing token of the first grant; see Grant.Token.
func (l *Lease) Token() Token { return l.firstGrant().Token }

// Floor returns the floor of the first grant; see Grant.Floor.
func (l *Lease) Floor() Token { return l.firstGrant().Floor }

// Held reports whether the lease is currently valid.
func (l *Lease) Held() bool { return !l.HeldUntil().IsZero() }

// HeldUntil returns the local time at which the lease stops being valid, or the zero time if it is not
// valid. For a lease without a TTL, the result is far in the future. Once a handle has reported that
// the lease expired, it never becomes valid again.
func (l *Lease) HeldUntil() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	end := l.heldUntilLocked()
	l.hasReportedExpiry = end.IsZero() && len(l.grants) > 0
	return end
}

// isValid is like Held, but does not set hasReportedExpiry.
func (l *Lease) isValid() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.heldUntilLocked().IsZero()
}

func (l *Lease) heldUntilLocked() time.Time {
	if l.ended || l.hasReportedExpiry {
		return time.Time{}
	}
	now := l.readClocks()
	return validUntil(now, l.validity.Remaining(now))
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
	q := newLeaseCall(op, l.firstGrant().Path)
	l.mu.Lock()
	lapsed := l.hasReportedExpiry && !l.ended // otherwise the server returns a more specific error
	l.mu.Unlock()
	if lapsed {
		return &Error{Op: op, Path: q.path, Err: ErrLost, Detail: "the lease was not extended in time"}
	}
	q.frame.Body = &lockstepv1.ClientFrame_ExtendLease{ExtendLease: &lockstepv1.ExtendLease{
		// The token keeps us from extending a different lease that a delayed duplicate request created
		// with the same secret.
		Secret: []byte(l.secret), Token: uint64(l.Token()), HoldNs: int64(ttl), Adopter: l.adopterID,
	}}
	_, err := l.sendAndUpdate(ctx, q)
	if err == nil && op == "adopt" && !l.isValid() { // validity counts from the first send, which an outage may have delayed
		again := newLeaseCall(op, q.path)
		again.frame.Body = q.frame.GetBody()
		_, _ = l.sendAndUpdate(ctx, again) // on failure, the lease is not held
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
		return newInvalidSecretError("release")
	}
	_, err := invokeOnLeaseCluster(ctx, l, l.beginRelease(), (*lockstepv1.NodeFrame).GetDone)
	return err
}

// beginRelease invalidates the handle and returns the release request.
func (l *Lease) beginRelease() *unaryCall {
	q := newLeaseCall("release", l.firstGrant().Path)
	q.frame.Body = &lockstepv1.ClientFrame_ReleaseLease{ReleaseLease: &lockstepv1.ReleaseLease{Secret: []byte(l.secret), Adopter: l.adopterID}}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	return q
}

func newLeaseCall(op, path string) *unaryCall {
	q := newUnaryCall(op, path)
	q.tracksSendTime, q.isWrite = true, true
	return q
}

// newInvalidSecretError returns the error for an invalid secret. It omits the secret, because
// errors end up in logs.
func newInvalidSecretError(op string) error {
	return newInvalidError(op, "the secret must be a string of 16 to 256 bytes")
}

// sendAndUpdate sends q, updates the lease from the response, and reports whether the lease is
// still queued. Validity is measured from the first send, which is safe because the server computed
// the remaining time after that.
func (l *Lease) sendAndUpdate(ctx context.Context, q *unaryCall) (isQueued bool, err error) {
	if checkString("the secret", l.secret) != nil {
		return false, newInvalidSecretError(q.op)
	}
	response, err := invokeOnLeaseCluster(ctx, l, q, (*lockstepv1.NodeFrame).GetLeased)
	if err == nil {
		l.cluster.Load().links[0].recordLeaseUse()
	}
	if response.GetWaiter() != 0 && l.onQueued != nil {
		l.onQueued(SessionID(response.GetSession()))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil || response.GetWaiter() != 0 {
		l.ended = l.ended || errors.Is(err, ReasonAdopted) || errors.Is(err, ErrLost) && len(l.grants) > 0
		return err == nil, err
	}
	l.grants = append(l.grants[:0], grantInfo(response.GetGrant()))
	for _, g := range response.GetAdditionalGrants() {
		l.grants = append(l.grants, grantInfo(g))
	}
	forEach(l.grants, l.logID().tagGrant)
	remaining := cmp.Or(time.Duration(response.GetHoldRemainingNs()), unlimitedValidity)
	l.validity = validity.LaterSpan(l.validity, validity.NewSpan(q.firstSentAt, validity.HoldLength(remaining)), l.readClocks())
	return false, nil
}

// Cluster returns the name of the lease's cluster. It returns "" outside a federation or if the
// cluster is not yet known.
func (l *Lease) Cluster() string { return l.logID().Cluster }

func (l *Lease) logID() logID {
	if cluster := l.cluster.Load(); cluster != nil {
		return cluster.logID()
	}
	return logID{}
}

// invokeOnLeaseCluster sends a request to the lease's cluster. The secret does not identify the cluster, so the
// request goes to every cluster if it is not yet known.
func invokeOnLeaseCluster[A any](ctx context.Context, l *Lease, q *unaryCall, get func(*lockstepv1.NodeFrame) *A) (*A, error) {
	cluster := l.cluster.Load()
	if cluster != nil {
		response, err := invokeUnary(ctx, cluster.links[0], q, get)
		return response, cluster.annotateError(err)
	}
	if !l.client.Federated() {
		response, err := invokeUnary(ctx, l.client.home.links[0], q, get)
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
	q.firstSentAt = l.readClocks() // before any of the requests is sent
	responses := make([]*A, len(clusters))
	first, errs := l.client.router.tryClustersInParallel(ctx, clusters, func(ctx context.Context, i int) (err error) {
		again := newLeaseCall(q.op, q.path)
		again.frame.Body = q.frame.GetBody()
		responses[i], err = invokeUnary(ctx, clusters[i].links[0], again, get)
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
