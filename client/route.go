package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/clientapi"
)

const (
	// maxFastMoveRetries is the number of times a request is retried with a short backoff while its path is
	// moving. It is sized for a move's default pause.
	maxFastMoveRetries = 64
	// maxFastRetryExponent caps the backoff exponent for fast retries.
	maxFastRetryExponent = 3
	// minRetryWait is the shortest wait timeout used for a retry. A timeout of 0 would fail with ErrHeld
	// instead of ErrTimeout.
	minRetryWait = time.Millisecond
)

// errRerouted means that an attempt must be retried with the current routing table.
var errRerouted = &Error{Err: ErrInvalid, Reason: ReasonMoved}

type routedRequest struct {
	op, path string
	// waitLimit is the WithWait limit. If it is 0, the request is retried for up to RequestTimeout.
	waitLimit time.Duration
	// pinWhileOutcomeUnknown is set if the request must not be sent to another cluster while its
	// outcome is unknown.
	pinWhileOutcomeUnknown bool
	// lastErr is the error from the previous attempt, or nil.
	lastErr *Error
	// failIfMoving disables retries after ReasonMoving.
	failIfMoving bool

	startedAt      time.Time
	rejectionCount int
	wasRedirected  bool
}

// Target is the destination for requests from packages admin and inspect. It is either a [*Client],
// which routes requests by path, or a single [*Cluster].
type Target interface {
	clientapi.InternalAPIProvider[internalAPI]

	// homeCluster returns the cluster for requests without a path.
	homeCluster() *Cluster
	// clusterForPath returns the cluster to try next for a path.
	clusterForPath(path string) (*Cluster, error)
	runAttempt(ctx context.Context, cluster *Cluster, q routedRequest, try func(context.Context) error) error
	// followMove reports whether an attempt failed because of a move, and should be retried.
	followMove(ctx context.Context, cluster *Cluster, path string, err error) bool
}

var (
	_ Target = (*Client)(nil)
	_ Target = (*Cluster)(nil)
)

func (c *Cluster) homeCluster() *Cluster { return c }

func (c *Cluster) clusterForPath(string) (*Cluster, error) { return c, nil }

func (*Cluster) runAttempt(ctx context.Context, _ *Cluster, _ routedRequest, try func(context.Context) error) error {
	return try(ctx)
}

// followMove implements Target. A Cluster cannot reroute requests, but it retries while a move is in
// progress, because the move may still be canceled.
func (c *Cluster) followMove(_ context.Context, _ *Cluster, _ string, err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Reason == ReasonMoving && !c.isStandalone
}

func (c *Client) homeCluster() *Cluster { return c.home }

func (c *Client) clusterForPath(path string) (*Cluster, error) {
	return c.router.getOrDialCluster(c.router.routes().Find(path).Cluster)
}

// routeRequest calls try with the path's owner and the remaining wait time, retrying while the path is moving.
func routeRequest(
	ctx context.Context, t Target, q routedRequest, try func(ctx context.Context, cluster *Cluster, wait time.Duration) error,
) error {
	home := t.homeCluster()
	q.startedAt = home.clock().Now()
	for wait := q.waitLimit; ; wait = remainingWait(q.waitLimit, home.clock().Since(q.startedAt)) {
		cluster, err := t.clusterForPath(q.path)
		if err != nil {
			return withOp(q.op, q.path, err)
		}
		err = t.runAttempt(ctx, cluster, q, func(ctx context.Context) error { return try(ctx, cluster, wait) })
		if q.timedOutDuringMove(ctx, err) {
			return q.newMoveTimeoutError(ctx, q.lastErr)
		}
		if !t.followMove(ctx, cluster, q.path, err) || q.failIfMoving && errors.Is(err, ReasonMoving) {
			return cluster.annotateError(err)
		}
		if err := q.backOff(ctx, home, cluster.annotateError(err)); err != nil {
			return err
		}
	}
}

// runAttempt calls try. It returns errRerouted if the cluster is unresponsive and the path is found to have moved.
func (c *Client) runAttempt(ctx context.Context, cluster *Cluster, q routedRequest, try func(context.Context) error) error {
	if !c.router.needsRouting() {
		return try(ctx)
	}
	r, path := c.router, q.path
	interruptible, cancel := context.WithCancel(withoutDetachedGrants(ctx))
	defer cancel()
	defer r.trackRequest(&pendingRequest{cluster: cluster, isStillRouted: func() bool {
		return r.hasRouteTo(cluster, path)
	}, interrupt: cancel})()
	var err error
	switch {
	case !q.pinWhileOutcomeUnknown:
		err = try(interruptible)
	case !cluster.isConnected():
		err = cluster.awaitConnection(interruptible, q)
	}
	if q.pinWhileOutcomeUnknown && err == nil {
		return try(ctx)
	}
	if err != nil && interruptible.Err() != nil && ctx.Err() == nil {
		return errRerouted
	}
	return err
}

// awaitConnection blocks until the cluster responds. Holding back the request until then keeps it safe
// to reroute.
func (c *Cluster) awaitConnection(ctx context.Context, q routedRequest) error {
	if err := c.links[0].breaker.check(ctx, q.op, q.path, q.waitLimit); err != nil && (q.op == "acquire" || q.op == opRateLimit) {
		return err
	}
	probe := newUnaryCall(q.op, q.path)
	probe.frame.Body = &lockstepv1.ClientFrame_ListMembers{ListMembers: &lockstepv1.ListMembers{}}
	_, err := invokeUnary(ctx, c.links[0], probe, identityFrame)
	return err
}

// followMove reports whether an attempt failed with a retryable routing error. If so, it refreshes the
// routing table.
func (c *Client) followMove(ctx context.Context, cluster *Cluster, path string, err error) bool {
	rejection, ok := errors.AsType[*Error](err)
	switch r := c.router; {
	case !ok:
		return false
	case rejection.Reason == ReasonMoving:
		if rejection.isClusterInactive {
			r.refreshFromOtherClusters(cluster)
		}
		return true
	case rejection.Reason == ReasonMoved:
		cluster.log.Debug("path has moved", "path", path, "owner", rejection.OwningCluster)
		outdated := func() bool { return r.hasRouteTo(cluster, path) }
		if outdated() {
			r.reloadTable(ctx, cluster, outdated)
		}
		if outdated() {
			r.refreshFromOtherClusters(cluster)
		}
		return true
	}
	return false
}

func remainingWait(wait, elapsed time.Duration) time.Duration {
	if wait <= 0 {
		return wait
	}
	return max(wait-elapsed, minRetryWait)
}

// backOff backs off before the next attempt, or returns an error if the request has timed out. cause is
// the *Error from the last attempt.
func (r *routedRequest) backOff(ctx context.Context, c *Cluster, cause error) error {
	rejection, _ := errors.AsType[*Error](cause)
	r.lastErr = rejection
	if rejection.Reason == ReasonMoved && !r.wasRedirected {
		r.wasRedirected = true
		return nil
	}
	if r.rejectionCount == maxFastMoveRetries {
		c.log.Warn("still waiting for a cluster to serve a path", "reason", r.newMoveTimeoutError(ctx, rejection))
	}
	length := max(rejection.RetryAfter, c.backoffDelay(max(min(r.rejectionCount, maxFastRetryExponent), r.rejectionCount-maxFastMoveRetries)))
	r.rejectionCount++
	limit := r.waitLimit
	if limit == 0 {
		limit = c.cfg.RequestTimeout
	}
	rest := limit - c.clock().Since(r.startedAt)
	if limit > 0 && rest <= 0 {
		return r.newMoveTimeoutError(ctx, rejection)
	}
	if limit > 0 {
		length = min(length, rest)
	}
	timer := c.clock().NewTimer(length)
	defer timer.Stop()
	select {
	case <-timer.Chan():
		return nil
	case <-c.ctx.Done():
		return withOp(r.op, r.path, context.Cause(c.ctx))
	case <-ctx.Done():
		return r.newMoveTimeoutError(ctx, rejection)
	}
}

// timedOutDuringMove reports whether an attempt timed out only because earlier attempts used up the
// deadline waiting for a move.
func (r *routedRequest) timedOutDuringMove(ctx context.Context, err error) bool {
	cutShort := ctx.Err() != nil && errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrOutcomeUnknown)
	return cutShort && r.lastErr != nil && r.lastErr.Reason == ReasonMoving
}

func (r *routedRequest) newMoveTimeoutError(ctx context.Context, last *Error) error {
	e := &Error{Op: r.op, Path: r.path, Cluster: last.Cluster, Err: ErrUnavailable, Reason: ReasonMoving, Detail: last.Detail}
	e.Cause = contextCause(ctx)
	if last.Reason == ReasonMoved {
		e.Detail = "the clusters disagree about the owner, possibly after an interrupted move: if this persists, run `lockstep routes sync`"
	}
	if r.waitLimit != 0 {
		e.Err = ErrTimeout
	}
	return e
}

// annotateError annotates an availability error with the cluster's name.
func (c *Cluster) annotateError(err error) error {
	e, ok := errors.AsType[*Error](err)
	if !ok || !c.isFederated.Load() || !errors.Is(e, ErrUnavailable) && !errors.Is(e, ErrOutcomeUnknown) {
		return err
	}
	named := *e
	named.Cluster = c.Name()
	return &named
}

// routeRequest sends a request in an explicit session, which cannot follow a path to another cluster.
func (s *Session) routeRequest(ctx context.Context, q routedRequest, try func(wait time.Duration) error) error {
	err := routeRequest(ctx, s.cluster, q, func(_ context.Context, _ *Cluster, wait time.Duration) error { return try(wait) })
	e, ok := errors.AsType[*Error](err)
	if !ok || e.Reason != ReasonMoved || s.cluster.isStandalone {
		return err
	}
	advised := *e
	advised.Detail = fmt.Sprintf("cluster %s owns it, but this session belongs to %s: "+
		"open a session on the cluster that Client.ClusterFor returns, or use Client.Do, which follows moves", e.OwningCluster, s.cluster.Name())
	return &advised
}
