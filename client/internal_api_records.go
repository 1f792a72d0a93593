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
func (a internalAPI) NewNonce() string { return a.cluster.newLeaseSecret() }

// SendRouted sends an idempotent write to the cluster that owns its path.
func (a internalAPI) SendRouted(
	ctx context.Context, op, path string, frame *lockstepv1.ClientFrame,
) (response *lockstepv1.NodeFrame, err error) {
	request := routedRequest{op: op, path: path, pinWhileOutcomeUnknown: true}
	err = routeRequest(ctx, a.target, request, func(ctx context.Context, c *Cluster, _ time.Duration) (err error) {
		q := newUnaryCall(op, path)
		q.frame.Body, q.isWrite = frame.GetBody(), true
		response, err = invokeUnary(ctx, c.links[0], q, identityFrame)
		return err
	})
	return response, err
}

// RunFromError returns the run record attached to a ReasonAlreadyRun error, or nil.
func (internalAPI) RunFromError(err error) *lockstepv1.Run {
	if e, ok := errors.AsType[*Error](err); ok && e.Reason == ReasonAlreadyRun {
		return e.existingRun
	}
	return nil
}

// ListRuns lists the run records at or below prefix, across all clusters.
func (a internalAPI) ListRuns(ctx context.Context, prefix string, opts []ReadOption) *List[*lockstepv1.Run] {
	options := newReadOptions(opts)
	source := prefixRead[listPage[*lockstepv1.Run]]{target: a.target, op: "list runs", prefix: prefix, options: options}
	fetch := func(ctx context.Context, cluster *Cluster, last *lockstepv1.Run) (listPage[*lockstepv1.Run], error) {
		m := &lockstepv1.ListRuns{
			Prefix: prefix, Consistency: options.consistency(), Limit: options.pageSize, AfterPath: last.GetPath(), AfterId: last.GetId(),
		}
		frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListRuns{ListRuns: m}}
		l, err := readFromCluster(ctx, cluster, source.op, prefix, options, frame, (*lockstepv1.NodeFrame).GetRunList)
		return listPage[*lockstepv1.Run]{items: l.GetRuns(), readInfo: l.GetReadInfo(), hasMore: l.GetMore()}, err
	}
	return listByPath(ctx, source, func(_ logID, run *lockstepv1.Run) *lockstepv1.Run { return run }, fetch)
}

// TakePermits requests permits from one or more rate limiters, and blocks until the request is allowed
// or denied. If wait is -1, it waits indefinitely.
func (a internalAPI) TakePermits(
	ctx context.Context, limits []*lockstepv1.RateLimit, wait time.Duration,
) (decision *lockstepv1.RateDecision, err error) {
	r := rateLimitRequest{path: limits[0].GetPath(), id: a.NewNonce(), limits: limits}
	for _, l := range limits {
		r.path = min(r.path, l.GetPath()) // route by the first path
	}
	if wait == noWaitLimit && ctx.Err() == nil {
		leave, admitted := a.cluster.rateLimitPollers.acquireSlot(ctx, limits)
		defer leave()
		if !admitted {
			return nil, r.canceledError(ctx, nil)
		}
	}
	// Don't reroute, because only the cluster that charged a request can deduplicate a retry.
	request := routedRequest{op: opRateLimit, path: r.path, waitLimit: wait, pinWhileOutcomeUnknown: true}
	err = routeRequest(ctx, a.target, request, func(ctx context.Context, c *Cluster, wait time.Duration) (err error) {
		if err := c.links[0].breaker.check(ctx, opRateLimit, r.path, wait); err != nil {
			return err
		}
		decision, err = r.poll(ctx, c, wait)
		return err
	})
	return decision, err
}

type rateLimitRequest struct {
	path, id string
	limits   []*lockstepv1.RateLimit
}

func (r rateLimitRequest) newCall(m *lockstepv1.TakePermits) *unaryCall {
	m.RequestId, m.Limits = r.id, r.limits
	q := newUnaryCall(opRateLimit, r.path)
	q.frame.Body, q.isWrite = &lockstepv1.ClientFrame_TakePermits{TakePermits: m}, true
	return q
}

// poll resends the request until it is allowed or denied.
func (r rateLimitRequest) poll(ctx context.Context, c *Cluster, wait time.Duration) (*lockstepv1.RateDecision, error) {
	began := c.clock().Now()
	remaining := func() time.Duration {
		if wait == noWaitLimit {
			return noWaitLimit
		}
		return max(wait-c.clock().Since(began), 0)
	}
	for queued := false; ; queued = true {
		q := r.newCall(&lockstepv1.TakePermits{WaitNs: int64(remaining())})
		decision, err := invokeUnary(ctx, c.links[0], q, (*lockstepv1.NodeFrame).GetRateDecision)
		if decision.GetQueued() {
			c.sleep(ctx, time.Duration(decision.GetRetryAfterNs())) // the next request checks ctx
			continue
		}
		var outcomeErr error
		if errors.Is(err, ErrOutcomeUnknown) {
			outcomeErr = ErrOutcomeUnknown
		}
		if err != nil && ctx.Err() != nil && wait != 0 && (queued || outcomeErr != nil) {
			r.withdraw(c)
			if queued {
				err = r.canceledError(ctx, outcomeErr)
			}
		}
		return decision, err
	}
}

func (r rateLimitRequest) canceledError(ctx context.Context, outcomeErr error) error {
	return &Error{Op: opRateLimit, Path: r.path, Err: ErrTimeout, Reason: ReasonRateLimited, Cause: joinErrors(outcomeErr, contextCause(ctx))}
}

// withdraw removes the request from the server's queue in the background. If that fails, the queue
// entry eventually expires.
func (r rateLimitRequest) withdraw(c *Cluster) {
	c.links[0].submit(&r.newCall(&lockstepv1.TakePermits{Withdraw: true}).rpcCall)
}

// WaitLimit returns the wait limit that opts set, if any.
func (internalAPI) WaitLimit(opts []LockOption) (wait time.Duration, isSet bool) {
	wait = newLockOptions(opts).waitLimit
	return wait, wait != noWaitLimit
}

// Warn logs a likely application bug. For a client from Open, it falls back to the default logger.
func (a internalAPI) Warn(message string, args ...any) { a.cluster.warn(message, args...) }

func (c *Cluster) warn(message string, args ...any) {
	cmp.Or(c.deps.WarningLogger, c.log).Warn(message, args...)
}

// OnValueWrite calls fn with the data of each Grant.SetValue call that may have taken effect, and its version
// or 0. It must be called before other goroutines can call g.SetValue.
func (internalAPI) OnValueWrite(g *Grant, fn func([]byte, Version)) { g.onValueWrite = fn }
