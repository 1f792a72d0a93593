package serve

import (
	"context"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"lockstep/nodes/fairshare"
	"lockstep/nodes/protoconv"
	"lockstep/transport"
)

// A gateway uses memory and CPU time before and after Handle. These methods charge that to a Caller from Admit.

// encodeCostPerByte estimates the CPU time to encode one byte of JSON.
const encodeCostPerByte = 20 * time.Nanosecond

// Permit lets a gateway reject a request before it reads it. name is the request's name in ClientFrame, or "" if it has none, and bytes
// is its length, or -1. Permit returns a *RejectionError if the principal may make no such request, and a *ProblemError or the cause of
// ctx if this node cannot know. Handle checks again.
func (c *Caller) Permit(ctx context.Context, name protoreflect.Name, bytes int64) error {
	q := &request{Caller: c, ctx: ctx, row: table[name]}
	if q.row == nil || q.row.who != operatorsOnly && q.row.who != anyPermission {
		if bytes <= transport.OrdinaryFrame {
			return nil
		}
		q.row = largeRequest
	}
	if q.checkAccess() == nil {
		return nil
	}
	if err := c.server.refreshACL(ctx); err != nil { // the permission may be new
		return err
	}
	rejected := q.checkAccess()
	if rejected == nil {
		return nil
	}
	q.noteIfForbidden(rejected)
	return &RejectionError{protoconv.Response(rejected).GetRejection()}
}

// largeRequest is the row for a long request of any kind. A principal without permissions has no use for one.
var largeRequest = &row{who: anyPermission}

// Charge counts a request that never reaches Handle, such as a malformed one, towards the principal's request quota. If the quota is
// used up, Charge pauses as Handle would, and returns a *ProblemError. It may do nothing once the caller has ended.
func (c *Caller) Charge() error {
	ctx := c.inbox.ctx
	if !c.inbox.lockSubmit(ctx) {
		return nil
	}
	defer func() { <-c.inbox.submitLock }()
	c.countRequest(c.server.clocks.Mono.Now())
	q := &request{Caller: c, ctx: ctx, row: unknown}
	problem := q.checkQuota()
	if problem == nil {
		return nil
	}
	c.pause = pauseAfterRejection
	c.backOff(ctx)
	return &ProblemError{problem}
}

// Reserve charges the principal for the memory of unfinished requests. It returns a *ProblemError if that exceeds the principal's
// share. A negative number releases memory, and never fails, even after the caller has ended.
func (c *Caller) Reserve(bytes int) error {
	if bytes <= 0 {
		c.conn.account.Add(fairshare.Frames, int64(bytes))
	} else if err := c.conn.account.Take(fairshare.Frames, int64(bytes)); err != nil {
		return &ProblemError{exhausted(err)}
	}
	return nil
}

// WaitToDecode blocks until the principal's rate limit for large requests admits this many bytes. If ctx ends first, it returns
// the cause, and the request must be dropped.
func (c *Caller) WaitToDecode(ctx context.Context, bytes int) error {
	c.server.sleep(ctx, c.chargeBytes(bytes))
	return context.Cause(ctx)
}

// chargeBytes returns how long a request of this length has to wait.
func (c *Caller) chargeBytes(bytes int) time.Duration {
	if bytes <= transport.OrdinaryFrame {
		return 0
	}
	return c.conn.account.ChargeBytes(bytes, c.server.clocks.Mono.Now())
}

// ChargeOverhead charges the principal for input that belongs to no request, even after the caller has ended. It returns how long the
// gateway must wait before it reads more.
func (c *Caller) ChargeOverhead(bytes int) time.Duration {
	return c.conn.account.ChargeOverhead(bytes, c.server.clocks.Mono.Now())
}

// ChargeEncoding charges the principal for the CPU time of encoding a response, if that is large.
func (c *Caller) ChargeEncoding(bytes int) {
	if bytes > transport.OrdinaryFrame {
		c.conn.account.SettleWork(time.Duration(bytes)*encodeCostPerByte, 0, c.server.clocks.Mono.Now())
	}
}

// Sending charges the principal for an encoded answer while send runs. If the principal has too many unread answers, it returns
// a *ProblemError and does not call send.
func (c *Caller) Sending(bytes int, send func()) error {
	c.ChargeEncoding(bytes)
	if account := c.conn.account; bytes > transport.OrdinaryFrame {
		if err := account.Take(fairshare.Responses, int64(bytes)); err != nil {
			return &ProblemError{exhausted(err)}
		}
		defer account.Add(fairshare.Responses, -int64(bytes))
	}
	send()
	return nil
}

// Work runs a task that no request accounts for, and charges the CPU time that the task returns. A principal runs one task at a
// time, and waits while it is over its share, even if it is an operator. Work returns false if ctx or the caller ends first.
func (c *Caller) Work(ctx context.Context, work func() time.Duration) bool {
	ctx, cancel := c.Context(ctx)
	defer cancel()
	account, clock := c.conn.account, c.server.clocks.Mono
	select {
	case account.Working <- struct{}{}:
		defer func() { <-account.Working }()
	case <-ctx.Done():
		return false
	}
	if !c.server.sleep(ctx, account.WorkDebt(clock.Now())) {
		return false
	}
	if took := work(); took > 0 {
		account.SettleWork(took, 0, clock.Now())
	}
	return true
}

// IgnoreEvents discards the caller's events, for gateways that never call Next. It must be called before the first request.
func (c *Caller) IgnoreEvents() { c.inbox.dropEvents = true }

// ShedAfter makes Handle reject a request that has waited this long behind others of the caller, with CODE_RESOURCE_EXHAUSTED. A
// gateway with a deadline would otherwise send it too late to learn its outcome. It must be called before the first request.
func (c *Caller) ShedAfter(d time.Duration) { c.inbox.shedAfter = d }

// Ended reports whether the caller has ended.
func (c *Caller) Ended() bool { return c.inbox.ctx.Err() != nil }
