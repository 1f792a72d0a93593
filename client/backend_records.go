package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// This file implements the sessionless requests used by packages once and ratelimit.

const opRateLimit = "rate limit"

// NewNonce returns a random ID that makes a request idempotent.
func (b internalAPI) NewNonce() string { return b.cluster.newLeaseSecret() }

// SendToOwner sends an idempotent write to the cluster that owns its path.
func (b internalAPI) SendToOwner(
	ctx context.Context, op, path string, frame *lockstepv1.ClientFrame,
) (response *lockstepv1.NodeFrame, err error) {
	request := routed{op: op, path: path, stays: true}
	err = route(ctx, b.target, request, func(ctx context.Context, c *Cluster, _ time.Duration) (err error) {
		q := newQuery(op, path)
		q.frame.Body, q.changes = frame.GetBody(), true
		response, err = ask(ctx, c.links[0], q, wholeFrame)
		return err
	})
	return response, err
}

// RunOf returns the run record attached to a ReasonAlreadyRun error, or nil.
func (internalAPI) RunOf(err error) *lockstepv1.Run {
	if e, is := errors.AsType[*Error](err); is && e.Reason == ReasonAlreadyRun {
		return e.run
	}
	return nil
}

// ListRuns lists the run records at or below prefix, across all clusters.
func (b internalAPI) ListRuns(ctx context.Context, prefix string, opts []ReadOption) *List[*lockstepv1.Run] {
	options := readOptionsOf(opts)
	source := prefixRead[page[*lockstepv1.Run]]{target: b.target, op: "list runs", prefix: prefix, options: options}
	fetch := func(ctx context.Context, cluster *Cluster, last *lockstepv1.Run) (page[*lockstepv1.Run], error) {
		m := &lockstepv1.ListRuns{
			Prefix: prefix, Consistency: options.consistency(), Limit: options.page, AfterPath: last.GetPath(), AfterId: last.GetId(),
		}
		frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListRuns{ListRuns: m}}
		l, err := readOwn(ctx, cluster, source.op, prefix, options, frame, (*lockstepv1.NodeFrame).GetRunList)
		return page[*lockstepv1.Run]{items: l.GetRuns(), read: l.GetReadInfo(), more: l.GetMore()}, err
	}
	return listByPath(ctx, source, func(_ origin, run *lockstepv1.Run) *lockstepv1.Run { return run }, fetch)
}

// TakePermits requests permits from one or more rate limiters, and blocks until the request is allowed
// or denied. If wait is -1, it waits indefinitely.
func (b internalAPI) TakePermits(
	ctx context.Context, limits []*lockstepv1.RateLimit, wait time.Duration,
) (decision *lockstepv1.RateDecision, err error) {
	r := permitRequest{path: limits[0].GetPath(), id: b.NewNonce(), limits: limits}
	for _, l := range limits {
		r.path = min(r.path, l.GetPath()) // route by the first path
	}
	if wait == noLimit && ctx.Err() == nil {
		leave, admitted := b.cluster.pollers.enter(ctx, limits)
		defer leave()
		if !admitted {
			return nil, r.canceled(ctx, nil)
		}
	}
	// Don't reroute, because only the cluster that charged a request can deduplicate a retry.
	request := routed{op: opRateLimit, path: r.path, wait: wait, stays: true}
	err = route(ctx, b.target, request, func(ctx context.Context, c *Cluster, wait time.Duration) (err error) {
		if err := c.links[0].breaker.reject(ctx, opRateLimit, r.path, wait); err != nil {
			return err
		}
		decision, err = r.poll(ctx, c, wait)
		return err
	})
	return decision, err
}

// permitRequest holds the state shared by a rate limit request, its polls and its cancellation.
type permitRequest struct {
	path, id string
	limits   []*lockstepv1.RateLimit
}

func (r permitRequest) query(m *lockstepv1.TakePermits) *query {
	m.RequestId, m.Limits = r.id, r.limits
	q := newQuery(opRateLimit, r.path)
	q.frame.Body, q.changes = &lockstepv1.ClientFrame_TakePermits{TakePermits: m}, true
	return q
}

// poll resends the request until it is allowed or denied.
func (r permitRequest) poll(ctx context.Context, c *Cluster, wait time.Duration) (*lockstepv1.RateDecision, error) {
	began := c.mono().Now()
	remaining := func() time.Duration {
		if wait == noLimit {
			return noLimit
		}
		return max(wait-c.mono().Since(began), 0)
	}
	for queued := false; ; queued = true {
		q := r.query(&lockstepv1.TakePermits{WaitNs: int64(remaining())})
		decision, err := ask(ctx, c.links[0], q, (*lockstepv1.NodeFrame).GetRateDecision)
		if decision.GetQueued() {
			c.sleep(ctx, time.Duration(decision.GetRetryAfterNs())) // the next request checks ctx
			continue
		}
		var doubt error
		if errors.Is(err, ErrOutcomeUnknown) {
			doubt = ErrOutcomeUnknown
		}
		if err != nil && ctx.Err() != nil && wait != 0 && (queued || doubt != nil) {
			r.withdraw(c)
			if queued {
				err = r.canceled(ctx, doubt)
			}
		}
		return decision, err
	}
}

func (r permitRequest) canceled(ctx context.Context, doubt error) error {
	return &Error{Op: opRateLimit, Path: r.path, Err: ErrTimeout, Reason: ReasonRateLimited, Cause: joined(doubt, cause(ctx))}
}

// withdraw removes the request from the server's queue in the background. If that fails, the queue
// entry eventually expires.
func (r permitRequest) withdraw(c *Cluster) {
	c.links[0].submit(&r.query(&lockstepv1.TakePermits{Withdraw: true}).call)
}

// WaitIn returns the wait limit that opts set, if any.
func (internalAPI) WaitIn(opts []LockOption) (wait time.Duration, isSet bool) {
	wait = lockOptionsOf(opts).wait
	return wait, wait != noLimit
}

// Warn logs a likely application bug. For a client from Open, it falls back to the default logger.
func (b internalAPI) Warn(message string, args ...any) {
	cmp.Or(b.cluster.deps.droppedLog, b.cluster.log).Warn(message, args...)
}

// OnWrite calls fn with the data of each Grant.SetValue call that may have taken effect. It must be
// called before g is shared with other goroutines.
func (internalAPI) OnWrite(g *Grant, fn func(data []byte)) { g.onWrite = fn }
