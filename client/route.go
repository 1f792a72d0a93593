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
	// quickRetries is the number of times a request is retried with a short backoff while its path is
	// moving. It is sized for a move's default pause.
	quickRetries = 64
	// maxQuickBackoff caps the backoff exponent for fast retries.
	maxQuickBackoff = 3
	// minWait is the shortest wait timeout used for a retry. A timeout of 0 would fail with ErrHeld
	// instead of ErrTimeout.
	minWait = time.Millisecond
)

// errRerouted means that an attempt must be retried with the current routing table.
var errRerouted = &Error{Err: ErrInvalid, Reason: ReasonMoved}

// routed tracks a request's routing state across attempts.
type routed struct {
	op, path string
	// wait is the WithWait limit. If it is 0, the request is retried for up to RequestTimeout.
	wait time.Duration
	// stays is set if the request must not be sent to another cluster while its outcome is unknown.
	stays bool
	// last is the error from the previous attempt, or nil.
	last *Error
	// failIfMoving disables retries after ReasonMoving.
	failIfMoving bool

	began time.Time
	// tries counts the attempts that were rejected.
	tries      int
	redirected bool
}

// Target is the destination for requests from packages admin and inspect. It is either a [*Client],
// which routes requests by path, or a single [*Cluster].
type Target interface {
	clientapi.Provider[internalAPI]

	// homeCluster returns the cluster for requests without a path.
	homeCluster() *Cluster
	// owner returns the cluster to try next for a path.
	owner(path string) (*Cluster, error)
	// attempt calls try, which sends a request to a cluster.
	attempt(ctx context.Context, cluster *Cluster, q routed, try func(context.Context) error) error
	// follow reports whether an attempt failed because of a move, and should be retried.
	follow(ctx context.Context, cluster *Cluster, path string, err error) bool
}

var (
	_ Target = (*Client)(nil)
	_ Target = (*Cluster)(nil)
)

func (c *Cluster) homeCluster() *Cluster { return c }

func (c *Cluster) owner(string) (*Cluster, error) { return c, nil }

func (*Cluster) attempt(ctx context.Context, _ *Cluster, _ routed, try func(context.Context) error) error {
	return try(ctx)
}

// follow implements Target. A Cluster cannot reroute requests, but it retries while a move is in
// progress, because the move may still be canceled.
func (c *Cluster) follow(_ context.Context, _ *Cluster, _ string, err error) bool {
	e, is := errors.AsType[*Error](err)
	return is && e.Reason == ReasonMoving && !c.standalone
}

func (c *Client) homeCluster() *Cluster { return c.home }

func (c *Client) owner(path string) (*Cluster, error) {
	return c.router.cluster(c.router.routes().Find(path).Cluster)
}

// route calls try with the path's owner and the remaining wait time, retrying while the path is moving.
func route(ctx context.Context, t Target, q routed, try func(ctx context.Context, cluster *Cluster, wait time.Duration) error) error {
	home := t.homeCluster()
	q.began = home.mono().Now()
	for wait := q.wait; ; wait = remainingWait(q.wait, home.mono().Since(q.began)) {
		cluster, err := t.owner(q.path)
		if err != nil {
			return withOp(q.op, q.path, err)
		}
		err = t.attempt(ctx, cluster, q, func(ctx context.Context) error { return try(ctx, cluster, wait) })
		if q.expiredWhileUnserved(ctx, err) {
			return q.unserved(ctx, q.last)
		}
		if !t.follow(ctx, cluster, q.path, err) || q.failIfMoving && errors.Is(err, ReasonMoving) {
			return cluster.annotateError(err)
		}
		if err := q.pause(ctx, home, cluster.annotateError(err)); err != nil {
			return err
		}
	}
}

// attempt calls try. It returns errRerouted if the cluster is unresponsive and the path is found to have moved.
func (c *Client) attempt(ctx context.Context, cluster *Cluster, q routed, try func(context.Context) error) error {
	if !c.router.active() {
		return try(ctx)
	}
	r, path := c.router, q.path
	interruptible, cancel := context.WithCancel(withoutDetachedGrants(ctx))
	defer cancel()
	defer r.track(&pendingRequest{at: cluster, needed: func() bool { return r.routesTo(cluster, path) }, interrupt: cancel})()
	var err error
	switch {
	case !q.stays:
		err = try(interruptible)
	case !cluster.connected():
		err = cluster.awaitConnection(interruptible, q)
	}
	if q.stays && err == nil {
		return try(ctx)
	}
	if err != nil && interruptible.Err() != nil && ctx.Err() == nil {
		return errRerouted
	}
	return err
}

// awaitConnection blocks until the cluster responds. Holding back the request until then keeps it safe
// to reroute.
func (c *Cluster) awaitConnection(ctx context.Context, q routed) error {
	if err := c.links[0].breaker.reject(ctx, q.op, q.path, q.wait); err != nil && (q.op == "acquire" || q.op == opRateLimit) {
		return err
	}
	probe := newQuery(q.op, q.path)
	probe.frame.Body = &lockstepv1.ClientFrame_ListMembers{ListMembers: &lockstepv1.ListMembers{}}
	_, err := ask(ctx, c.links[0], probe, wholeFrame)
	return err
}

// follow reports whether an attempt failed with a retryable routing error. If so, it refreshes the
// routing table.
func (c *Client) follow(ctx context.Context, cluster *Cluster, path string, err error) bool {
	rejection, is := errors.AsType[*Error](err)
	switch r := c.router; {
	case !is:
		return false
	case rejection.Reason == ReasonMoving:
		if rejection.unconfirmed {
			r.suspect(cluster)
		}
		return true
	case rejection.Reason == ReasonMoved:
		cluster.log.Debug("path has moved", "path", path, "owner", rejection.OwningCluster)
		outdated := func() bool { return r.routesTo(cluster, path) }
		if outdated() {
			r.reloadTable(ctx, cluster, outdated)
		}
		if outdated() {
			r.suspect(cluster)
		}
		return true
	}
	return false
}

// remainingWait subtracts elapsed from a WithWait limit.
func remainingWait(wait, elapsed time.Duration) time.Duration {
	if wait <= 0 {
		return wait
	}
	return max(wait-elapsed, minWait)
}

// pause backs off before the next attempt, or returns an error if the request has timed out. why is
// the *Error from the last attempt.
func (q *routed) pause(ctx context.Context, c *Cluster, why error) error {
	rejection, _ := errors.AsType[*Error](why)
	q.last = rejection
	if rejection.Reason == ReasonMoved && !q.redirected {
		q.redirected = true
		return nil
	}
	if q.tries == quickRetries {
		c.log.Warn("still waiting for a cluster to serve a path", "reason", q.unserved(ctx, rejection))
	}
	length := max(rejection.RetryAfter, c.backoffFor(max(min(q.tries, maxQuickBackoff), q.tries-quickRetries)))
	q.tries++
	limit := q.wait
	if limit == 0 {
		limit = c.cfg.RequestTimeout
	}
	rest := limit - c.mono().Since(q.began)
	if limit > 0 && rest <= 0 {
		return q.unserved(ctx, rejection)
	}
	if limit > 0 {
		length = min(length, rest)
	}
	timer := c.mono().NewTimer(length)
	defer timer.Stop()
	select {
	case <-timer.Chan():
		return nil
	case <-c.ctx.Done():
		return withOp(q.op, q.path, context.Cause(c.ctx))
	case <-ctx.Done():
		return q.unserved(ctx, rejection)
	}
}

// expiredWhileUnserved reports whether an attempt timed out only because earlier attempts used up the
// deadline waiting for a move.
func (q *routed) expiredWhileUnserved(ctx context.Context, err error) bool {
	cutShort := ctx.Err() != nil && errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrOutcomeUnknown)
	return cutShort && q.last != nil && q.last.Reason == ReasonMoving
}

// unserved returns the error for a request that timed out during a move.
func (q *routed) unserved(ctx context.Context, last *Error) error {
	e := &Error{Op: q.op, Path: q.path, Cluster: last.Cluster, Err: ErrUnavailable, Reason: ReasonMoving, Detail: last.Detail}
	e.Cause = cause(ctx)
	if last.Reason == ReasonMoved {
		e.Detail = "the clusters disagree about the owner, possibly after an interrupted move: if this persists, run `lockstep routes sync`"
	}
	if q.wait != 0 {
		e.Err = ErrTimeout
	}
	return e
}

// annotateError annotates an availability error with the cluster's name.
func (c *Cluster) annotateError(err error) error {
	e, is := errors.AsType[*Error](err)
	if !is || !c.federated.Load() || !errors.Is(e, ErrUnavailable) && !errors.Is(e, ErrOutcomeUnknown) {
		return err
	}
	named := *e
	named.Cluster = c.Name()
	return &named
}

// route sends a request in an explicit session, which cannot follow a path to another cluster.
func (s *Session) route(ctx context.Context, q routed, try func(wait time.Duration) error) error {
	err := route(ctx, s.cluster, q, func(_ context.Context, _ *Cluster, wait time.Duration) error { return try(wait) })
	e, is := errors.AsType[*Error](err)
	if !is || e.Reason != ReasonMoved || s.cluster.standalone {
		return err
	}
	advised := *e
	advised.Detail = fmt.Sprintf("cluster %s owns it, but this session belongs to %s: "+
		"open a session on the cluster that Client.For returns, or use Client.Do, which follows moves", e.OwningCluster, s.cluster.Name())
	return &advised
}
