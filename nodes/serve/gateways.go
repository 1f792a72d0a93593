package serve

import (
	"context"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"lockstep/nodes/fairshare"
	"lockstep/nodes/protoconv"
	"lockstep/transport"
)

// The methods in this file let a gateway charge a Caller for the memory and CPU time used outside HandleRequest.

const encodeCostPerByte = 20 * time.Nanosecond

// PreAuthorize lets a gateway reject a request before reading its body. name is the ClientFrame field name,
// or "" if there is none, and bytes is the body length, or -1 if unknown. It returns a *RejectionError
// if the principal is not allowed to send the request. If permissions cannot be checked, it returns a
// *ProblemError or the context's cause. HandleRequest repeats the check.
func (c *Caller) PreAuthorize(ctx context.Context, name protoreflect.Name, bytes int64) error {
	req := &request{Caller: c, ctx: ctx, spec: requestSpecs[name]}
	if req.spec == nil || req.spec.accessPolicy != accessOperatorOnly && req.spec.accessPolicy != accessAnyPermission {
		if bytes <= transport.LargeFrameThreshold {
			return nil
		}
		req.spec = largeRequestSpec
	}
	if req.checkAccess() == nil {
		return nil
	}
	if err := c.server.refreshACL(ctx); err != nil { // the permission may be new
		return err
	}
	rejected := req.checkAccess()
	if rejected == nil {
		return nil
	}
	req.auditIfForbidden(rejected)
	return &RejectionError{protoconv.Response(rejected).GetRejection()}
}

// largeRequestSpec is the access rule for large requests of any type. The principal must have at least one
// permission.
var largeRequestSpec = &requestSpec{accessPolicy: accessAnyPermission}

// ChargeRequest counts a request that never reaches HandleRequest, such as a malformed one, toward the principal's
// quota. If the quota is exhausted, it backs off like HandleRequest and returns a *ProblemError. It may be a
// no-op once the caller is closed.
func (c *Caller) ChargeRequest() error {
	ctx := c.gatewayInbox.ctx
	if !c.gatewayInbox.acquireSubmitMutex(ctx) {
		return nil
	}
	defer func() { <-c.gatewayInbox.submitMutex }()
	c.countRequest(c.server.clocks.Mono.Now())
	req := &request{Caller: c, ctx: ctx, spec: unknownRequestSpec}
	problem := req.chargeQuota()
	if problem == nil {
		return nil
	}
	c.pendingThrottleDelay = rateLimitPause
	c.pauseIfOverLimit(ctx)
	return &ProblemError{problem}
}

// ReserveMemory charges the principal for the memory used by incomplete requests. It returns a *ProblemError
// if that would exceed the principal's share. A negative value releases memory and always succeeds,
// even after the caller is closed.
func (c *Caller) ReserveMemory(bytes int) error {
	if bytes <= 0 {
		c.conn.usageAccount.AdjustUsage(fairshare.ResourceRequestBytes, int64(bytes))
	} else if err := c.conn.usageAccount.Allocate(fairshare.ResourceRequestBytes, int64(bytes)); err != nil {
		return &ProblemError{resourceExhaustedProblem(err)}
	}
	return nil
}

// ThrottleLargeRequest applies the principal's rate limit for large requests. If ctx is canceled while
// waiting, it returns the cause, and the caller must drop the request.
func (c *Caller) ThrottleLargeRequest(ctx context.Context, bytes int) error {
	c.server.sleep(ctx, c.chargeRequestBytes(bytes))
	return context.Cause(ctx)
}

// chargeRequestBytes charges a large request to the principal's bandwidth limit, and returns how long the
// request must wait.
func (c *Caller) chargeRequestBytes(bytes int) time.Duration {
	if bytes <= transport.LargeFrameThreshold {
		return 0
	}
	return c.conn.usageAccount.ChargeRequestBytes(bytes, c.server.clocks.Mono.Now())
}

// ChargeOverheadBytes charges the principal for input that is not part of a request, and returns how long
// the gateway must wait before reading more. It works even after the caller is closed.
func (c *Caller) ChargeOverheadBytes(bytes int) time.Duration {
	return c.conn.usageAccount.ChargeOverheadBytes(bytes, c.server.clocks.Mono.Now())
}

// ChargeEncodingCPUTime charges the principal for the CPU time needed to encode a large response.
func (c *Caller) ChargeEncodingCPUTime(bytes int) {
	if bytes > transport.LargeFrameThreshold {
		c.conn.usageAccount.SettleCPUTime(time.Duration(bytes)*encodeCostPerByte, 0, c.server.clocks.Mono.Now())
	}
}

// WithResponseMemory charges the principal for a response buffer while send runs. If the principal has too much
// unread data, it returns a *ProblemError without calling send.
func (c *Caller) WithResponseMemory(bytes int, send func()) error {
	c.ChargeEncodingCPUTime(bytes)
	if account := c.conn.usageAccount; bytes > transport.LargeFrameThreshold {
		if err := account.Allocate(fairshare.ResourceResponseBytes, int64(bytes)); err != nil {
			return &ProblemError{resourceExhaustedProblem(err)}
		}
		defer account.AdjustUsage(fairshare.ResourceResponseBytes, -int64(bytes))
	}
	send()
	return nil
}

// RunThrottled runs a task outside of any request and charges the principal for the CPU time that
// the task returns. Each principal, including operators, runs one task at a time and is delayed if
// it has used too much CPU time. It returns false if ctx is canceled or the caller is closed before
// the task starts.
func (c *Caller) RunThrottled(ctx context.Context, work func() time.Duration) bool {
	ctx, cancel := c.Context(ctx)
	defer cancel()
	account, clock := c.conn.usageAccount, c.server.clocks.Mono
	select {
	case account.HeavyWorkSem <- struct{}{}:
		defer func() { <-account.HeavyWorkSem }()
	case <-ctx.Done():
		return false
	}
	if !c.server.sleep(ctx, account.CPUDebtDelay(clock.Now())) {
		return false
	}
	if took := work(); took > 0 {
		account.SettleCPUTime(took, 0, clock.Now())
	}
	return true
}

// IgnoreEvents discards the caller's events, for gateways that never call NextEvent. It must be
// called before the first request.
func (c *Caller) IgnoreEvents() { c.gatewayInbox.ignoresEvents = true }

// SetQueueTimeout makes HandleRequest fail with CODE_RESOURCE_EXHAUSTED if a request has been queued for longer
// than d. This keeps a gateway from submitting a request so close to its deadline that the outcome
// would be unknown. It must be called before the first request.
func (c *Caller) SetQueueTimeout(d time.Duration) { c.gatewayInbox.queueTimeout = d }

// IsClosed reports whether the caller is closed.
func (c *Caller) IsClosed() bool { return c.gatewayInbox.ctx.Err() != nil }
