package redis

import (
	"context"
	"fmt"
	"runtime/debug"
	"time"
)

// A request to the leader counts towards the principal's quota, and so pays for the work of ordinary lock commands. All other work
// counts towards the principal's share of a processor. The numbers are estimates, because a clock would also count the work of others.
const (
	workOfRead    = 2 * time.Microsecond
	workOfCommand = 300 * time.Nanosecond
	workOfWord    = 50 * time.Nanosecond
	workOfByte    = 5 * time.Nanosecond
	workOfStep    = 40 * time.Nanosecond
	workOfSource  = 400 * time.Nanosecond // for a byte of the worst script
	workOfLogin   = 100 * time.Microsecond

	// A request pays creditOfKey for each of its keys. That suffices for three runs of stepsOfKey.
	creditOfKey, stepsOfKey = 200 * time.Microsecond, 1000
	// A connection may save maxCredit, and owe littleWork between its commands.
	maxCredit, littleWork = 2 * time.Millisecond, 250 * time.Microsecond
)

// debt is what a connection has used and not paid or given back yet.
type debt struct {
	// work is negative for a credit.
	work time.Duration
	// borrowed is the number of bytes that the principal holds for the scripts of the present transaction.
	borrowed int
	// busyAt is when that transaction stops waiting for turns. It is zero before the first.
	busyAt time.Time
}

// credit is called for a request that the leader has answered.
func (d *debt) credit(keys int) {
	d.work = max(d.work-creditOfKey*time.Duration(max(1, keys)), -maxCredit)
}

// due returns the work that the share must pay for, if the connection owes at least so much.
func (d *debt) due(least time.Duration) (work time.Duration) {
	if d.work >= least {
		work, d.work = d.work, 0
	}
	return work
}

// settle is called between transactions. It waits if the connection owes work, and its principal has had more than its share.
func (c *conn) settle() {
	if c.borrowed > 0 {
		c.hold(-c.borrowed)
	}
	c.debt = (debt{work: c.work + c.out.work()})
	switch {
	case c.work < littleWork:
	case c.login != nil:
		c.out.flush() // the time of a lock runs already
		c.login.own.Work(c.server.running, func() time.Duration { return c.due(littleWork) })
	case c.work > maxCredit && !c.leaving:
		c.dismiss()
	}
}

// borrow lets the principal hold so many bytes in all until settle.
func (c *conn) borrow(bytes int) (err error) {
	if bytes > max(c.borrowed, usualBytes) {
		err = c.login.hold(bytes - c.borrowed)
		if err == nil {
			c.borrowed = bytes
		}
	}
	return err
}

// lightly runs what may take a few hundred microseconds. Thousands of new connections that did so at once would delay Raft's heartbeats.
func (c *conn) lightly(light func()) {
	if c.work > 0 {
		c.server.unpaid.Acquire(c.principal())
		defer c.server.unpaid.Release()
	}
	light()
}

// inTurn runs what may take milliseconds and megabytes, or returns errBusy. A principal does one such thing at a time.
func (c *conn) inTurn(heavy func()) error {
	clock := c.server.clocks.Mono
	if c.busyAt.IsZero() {
		c.busyAt = clock.Now().Add(patience)
	}
	left := clock.Until(c.busyAt)
	ctx, cancel := context.WithCancel(c.server.lasting)
	defer cancel()
	defer clock.AfterFunc(left, cancel).Stop()
	if left <= 0 || !c.login.own.Work(ctx, func() time.Duration { aside(heavy); return c.due(maxCredit) }) {
		return errBusy
	}
	return nil
}

// aside runs a recursive function on a stack of its own. That of the connection would stay large while the connection is idle.
func aside(f func()) {
	bugs := make(chan string)
	go func() {
		defer close(bugs)
		defer func() {
			if bug := recover(); bug != nil {
				bugs <- fmt.Sprintf("%v\n%s", bug, debug.Stack())
			}
		}()
		f()
	}()
	if bug, found := <-bugs; found {
		panic(bug)
	}
}
