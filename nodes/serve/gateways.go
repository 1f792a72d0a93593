package serve

import (
	"context"
	"time"

	"lockstep/nodes/share"
	"lockstep/transport"
)

// A gateway holds requests before Handle and answers after it. These methods charge that to a caller from Admit.

// encodingByte is about how long a byte of JSON takes to write.
const encodingByte = 20 * time.Nanosecond

// Charge counts a request that never reaches Handle, such as a malformed one, towards the principal's request quota. If the quota is
// used up, Charge pauses as Handle would, and returns a *ProblemError. It may do nothing once the caller has ended.
func (c *Caller) Charge() error {
	ctx := c.inbox.ctx
	if !c.inbox.awaitTurn(ctx) {
		return nil
	}
	defer func() { <-c.inbox.turn }()
	c.countRequest(c.server.clocks.Mono.Now())
	q := &request{Caller: c, ctx: ctx, row: unknown}
	problem := q.hasty()
	if problem == nil {
		return nil
	}
	c.pause = pauseAfterRefusal
	c.rest(ctx)
	return &ProblemError{problem}
}

// Hold charges for more bytes of unfinished requests, or returns a *ProblemError. A negative number gives bytes back, also if the
// caller has ended.
func (c *Caller) Hold(bytes int) error {
	if bytes <= 0 {
		c.conn.account.Add(share.Frames, int64(bytes))
	} else if err := c.conn.account.Take(share.Frames, int64(bytes)); err != nil {
		return &ProblemError{exhausted(err)}
	}
	return nil
}

// Decoding delays a large request before it is decoded, as a stream would.
func (c *Caller) Decoding(ctx context.Context, bytes int) {
	if bytes > transport.OrdinaryFrame {
		c.server.sleep(ctx, c.conn.account.Arrive(bytes, c.server.clocks.Mono.Now()))
	}
}

// Sending counts an encoded answer while send runs. It returns a *ProblemError without calling send if the principal leaves too
// much unread.
func (c *Caller) Sending(bytes int, send func()) error {
	if account := c.conn.account; bytes > transport.OrdinaryFrame {
		account.Worked(time.Duration(bytes)*encodingByte, 0, c.server.clocks.Mono.Now())
		if err := account.Take(share.Answers, int64(bytes)); err != nil {
			return &ProblemError{exhausted(err)}
		}
		defer account.Add(share.Answers, -int64(bytes))
	}
	send()
	return nil
}

// Work calls work, which leads to no request and returns what it has cost. Before that, it waits for earlier calls of the principal,
// and while the principal has had more than its share. Operators have a share, too. Work returns false if ctx or the caller ends first.
func (c *Caller) Work(ctx context.Context, work func() time.Duration) bool {
	ctx, cancel := c.Within(ctx)
	defer cancel()
	account, clock := c.conn.account, c.server.clocks.Mono
	select {
	case account.Working <- struct{}{}:
		defer func() { <-account.Working }()
	case <-ctx.Done():
		return false
	}
	if !c.server.sleep(ctx, account.Behind(clock.Now())) {
		return false
	}
	if took := work(); took > 0 {
		account.Worked(took, 0, clock.Now())
	}
	return true
}

// IgnoreEvents says that nobody will call Next. It must be called before the first request.
func (c *Caller) IgnoreEvents() { c.inbox.deaf = true }

// Ended reports whether the caller has ended.
func (c *Caller) Ended() bool { return c.inbox.ctx.Err() != nil }
