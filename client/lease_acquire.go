package client

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

const (
	// DefaultLeaseTTL is used when LeaseRequest.TTL is zero.
	DefaultLeaseTTL = 30 * time.Second
	// NoTTL requests a lease that never expires. It lasts until it is released or an operator removes it.
	NoTTL time.Duration = -1

	// awaitLeaseTimeout is the timeout for one AwaitLease request. It is longer than the server's long poll,
	// but only half as long as the server waits before dropping an unpolled lease from the queue.
	awaitLeaseTimeout = 5 * time.Second
)

// LeaseRequest describes a lease. Only Path is required.
type LeaseRequest struct {
	Path string
	// AdditionalLocks lists additional locks, in any order. All locks are acquired atomically.
	AdditionalLocks []LockRequest
	// TTL is how long the lease lasts unless it is extended. It must be between 1ms and 30 days, or
	// NoTTL. If zero, DefaultLeaseTTL is used.
	TTL time.Duration
	// Value, if not empty, is stored at Path for the duration of the lease. It requires an exclusive lock.
	Value []byte
	// IfVersion, if not nil, requires the value at Path to have this version. Version 0 requires that
	// there is no value.
	IfVersion *Version
	// Secret is a random string of 16 to 256 bytes that must be unique to each attempt. If empty, the
	// client generates one.
	Secret string
	// Label identifies the lease in listings. The default is the client's agent (see WithAgent).
	Label string
}

// AcquireLease creates a lease and waits in the queue until its locks are granted. It accepts
// WithMode, WithPermits, WithWait, WithPriority, WithLink and WithLockDelay. The lease is not extended
// or released automatically, even when the client is closed.
//
// If ctx is done first or the initial request times out, the client releases the lease.
//
// Errors:
//   - [ErrLost]: the lease was dropped from the queue or ended before the client received the grant,
//     for example after being disconnected for 10 seconds.
//   - [ErrInvalid] with [ReasonValueChanged]: the value's version does not match r.IfVersion.
//   - Any other error from [Lock.Acquire].
func (c *Client) AcquireLease(ctx context.Context, r LeaseRequest, opts ...LockOption) (*Lease, error) {
	return acquireLease(ctx, c, r, opts)
}

// AcquireLease is like [Client.AcquireLease], but does not follow the locks to another cluster.
func (c *Cluster) AcquireLease(ctx context.Context, r LeaseRequest, opts ...LockOption) (*Lease, error) {
	return acquireLease(ctx, c, r, opts)
}

func acquireLease(ctx context.Context, t Target, r LeaseRequest, opts []LockOption) (*Lease, error) {
	r.Label = cmp.Or(r.Label, t.homeCluster().cfg.Agent)
	options := newLockOptions(opts)
	if err := r.check(&options); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, newNotSentError(ctx, "acquire", r.Path, ErrTimeout)
	}
	var l *Lease
	err := traceAcquire(ctx, r.Path, func(ctx context.Context) (err error) {
		l, err = routeLeaseAcquire(ctx, t, r, options)
		return err
	})
	return l, err
}

// routeLeaseAcquire acquires a lease from the cluster that owns its locks. A caller-supplied secret is never
// sent to a second cluster while its outcome on the first is unknown.
func routeLeaseAcquire(ctx context.Context, t Target, r LeaseRequest, options lockOptions) (*Lease, error) {
	q := routedRequest{
		op: "acquire", path: r.Path, waitLimit: options.waitLimit, pinWhileOutcomeUnknown: r.Secret != "", failIfMoving: options.failIfMoving,
	}
	paths := []string{r.Path}
	for _, other := range r.AdditionalLocks {
		paths = append(paths, other.Path)
	}
	q.path = slices.Min(paths) // route by the first path
	ticket := t.homeCluster().defaultSession.sequencer.enqueue(paths, options.mode == ModeShared && len(r.AdditionalLocks) == 0)
	defer ticket.dequeue()
	var l *Lease
	var orphans []*Lease
	err := routeRequest(ctx, t, q, func(ctx context.Context, cluster *Cluster, wait time.Duration) error {
		wait, err := ticket.awaitTurn(ctx, cluster, wait)
		if err != nil {
			return err
		}
		if err := cluster.links[0].breaker.check(ctx, q.op, r.Path, wait); err != nil {
			return err
		}
		if r.Secret == "" || !q.pinWhileOutcomeUnknown && l.ended { // a withdrawn secret cannot be reused
			r.Secret = t.homeCluster().newLeaseSecret()
		}
		l = cluster.Lease(r.Secret)
		l.onQueued = options.onLeaseQueued
		err = l.acquire(ctx, ticket, r.toProto(new(options.withWaitLimit(wait)), cluster.cfg.Host))
		if l.mayBeOrphaned {
			orphans = append(orphans, l)
		}
		return err
	})
	for _, orphan := range orphans {
		if err != nil || orphan.cluster.Load() != l.cluster.Load() || orphan.secret != l.secret {
			orphan.releaseInBackground()
		}
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

func (c *Cluster) newLeaseSecret() string {
	var random [sessionSecretBytes / 2]byte
	c.rng.fillBytes(random[:])
	return hex.EncodeToString(random[:])
}

// check rejects oversized fields and options that do not apply to leases. The server validates the rest.
func (r *LeaseRequest) check(o *lockOptions) error {
	err := cmp.Or(o.err, checkString("the path", r.Path), checkString("the label", r.Label), checkString("the client kind", o.leaseClientKind))
	for _, other := range r.AdditionalLocks {
		err = cmp.Or(err, checkString("the path", other.Path))
	}
	switch {
	case err != nil:
	case o.holdLimit != 0 || o.owner != 0 || o.persistent || o.yieldConfig.callback != nil || o.outerGrants != nil:
		err = errors.New("Within, WithHold, WithOwner, WithPersistence and WithYield need a session and cannot be used with a lease")
	case len(r.Value) > MaxValueBytes:
		err = fmt.Errorf("the value is too long: %d bytes (maximum %d)", len(r.Value), MaxValueBytes)
	default:
		return checkLockRequests(append([]LockRequest{{Path: r.Path}}, r.AdditionalLocks...))
	}
	return newInvalidError("acquire", "%v", err)
}

func (r *LeaseRequest) toProto(o *lockOptions, host string) *lockstepv1.AcquireLease {
	m := &lockstepv1.AcquireLease{
		Secret: []byte(r.Secret), Label: r.Label, Host: host, ClientKind: o.leaseClientKind,
		Path: r.Path, Mode: lockstepv1.Mode(o.mode), Permits: o.permits, TotalPermits: o.totalPermits, Link: o.linkURL,
		WaitNs: int64(o.waitLimit), LockDelayNs: int64(o.lockDelay), Priority: o.priority,
		Data: slices.Clone(r.Value), IfVersion: (*uint64)(r.IfVersion),
	}
	if r.TTL != NoTTL {
		m.HoldNs = int64(cmp.Or(r.TTL, DefaultLeaseTTL))
	}
	for _, w := range r.AdditionalLocks {
		switch {
		case w.Permits != 0 || w.TotalPermits != 0:
			w.Mode = ModePermit
		case w.Mode == 0:
			w.Mode, w.Permits, w.TotalPermits = o.mode, o.permits, o.totalPermits
		}
		m.AdditionalLocks = append(m.AdditionalLocks, &lockstepv1.LockRequest{
			Path: w.Path, Mode: lockstepv1.Mode(w.Mode), Permits: w.Permits, TotalPermits: w.TotalPermits,
		})
	}
	return m
}

// acquire resends the request until the lease is granted or rejected. It also retries if the lease's
// client-side validity has expired by the time the response arrives.
func (l *Lease) acquire(ctx context.Context, ticket *sendTicket, m *lockstepv1.AcquireLease) error {
	for begun := false; !l.isValid(); begun = true {
		q := newLeaseCall("acquire", m.GetPath())
		q.frame.Body = &lockstepv1.ClientFrame_AcquireLease{AcquireLease: m}
		waits, err := l.sendAndUpdate(ctx, q)
		if !begun && (!errors.Is(err, ErrUnavailable) || errors.Is(err, ReasonMoving)) {
			ticket.recordResponse(waits, err)
		}
		switch {
		case waits:
			l.awaitGrant(ctx)
		case err == nil:
		case errors.Is(err, ReasonMoving) || errors.Is(err, ReasonMoved):
			l.mayBeOrphaned = begun || q.isOutcomeUnknown()
			return err
		case errors.Is(err, ErrLost) || errors.Is(err, ReasonRevoked):
			l.releaseInBackground() // if a response was lost, the lease may still hold some locks
			return err
		case !errors.Is(err, ErrUnavailable) || errors.Is(err, ReasonLimit) || errors.Is(err, ReasonClosed):
			return err
		case !begun && !errors.Is(err, ErrOutcomeUnknown):
			return err
		case !begun || ctx.Err() != nil || errors.Is(err, ErrNotPermitted): // a revoked client cannot reconnect
			return l.withdraw(ctx, q)
		}
	}
	return nil
}

// awaitGrant long-polls the server for a queued lease. When it returns, the caller should resend
// the acquire request.
func (l *Lease) awaitGrant(ctx context.Context) {
	c := l.cluster.Load()
	ctx, cancel := c.withTimeout(ctx, awaitLeaseTimeout)
	defer cancel()
	q := newUnaryCall("acquire", "")
	q.frame.Body = &lockstepv1.ClientFrame_AwaitLease{AwaitLease: &lockstepv1.AwaitLease{Secret: []byte(l.secret)}}
	if _, err := invokeUnary(ctx, c.links[0], q, (*lockstepv1.NodeFrame).GetDone); err != nil {
		c.backOff(ctx, 0)
	}
}

// backgroundRelease releases a lease in the background. It never times out, because the caller may not have
// the secret needed to retry.
type backgroundRelease struct{ *unaryCall }

func (backgroundRelease) onTimeout(*rpcCall) bool { return false }

func (l *Lease) releaseInBackground() *unaryCall {
	q := l.beginRelease()
	q.handler = backgroundRelease{q}
	l.cluster.Load().links[0].submit(&q.rpcCall)
	return q
}

// withdraw releases a lease whose acquire request is still pending, and returns the error for that request.
func (l *Lease) withdraw(ctx context.Context, request *unaryCall) error {
	q := l.releaseInBackground()
	timer := l.cluster.Load().clock().NewTimer(acquireCancelTimeout)
	defer timer.Stop()
	var confirmed bool
	select {
	case r := <-q.resultCh:
		confirmed = r.frame.GetDone() != nil || errors.Is(newRejectionError("", "", r.frame.GetRejection()), ErrLost)
	case <-timer.Chan():
	}
	if confirmed && ctx.Err() != nil {
		return &Error{Op: request.op, Path: request.path, Err: ErrTimeout, Detail: "the request was withdrawn", Cause: contextCause(ctx)}
	}
	_, problem := q.pendingStatus()
	return newAbandonedError(request.op, request.path, !confirmed, problem, contextCause(ctx))
}
