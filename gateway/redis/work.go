package redis

import (
	"context"
	"fmt"
	"runtime/debug"
	"time"
)

// Each connection accounts for the CPU time that it uses. A request to the leader already counts toward the principal's quota,
// so it earns a credit that covers ordinary lock commands. All other work is charged to the principal's share of CPU time. The
// costs are estimates, because a clock would also measure the work of other goroutines.
const (
	costPerRead       = 2 * time.Microsecond
	costPerCommand    = 300 * time.Nanosecond
	costPerArg        = 50 * time.Nanosecond
	costPerByte       = 5 * time.Nanosecond
	costPerStep       = 40 * time.Nanosecond
	costPerSourceByte = 400 * time.Nanosecond // worst-case compile time
	costPerLock       = 2 * time.Microsecond  // per lock returned by ListLocks
	costPerLogin      = 100 * time.Microsecond

	// Each request to the leader earns creditPerKey of CPU time per key, which is enough to execute
	// stepsPerKey interpreter steps three times.
	creditPerKey, stepsPerKey = 200 * time.Microsecond, 1000
	// A connection can accumulate up to maxCredit of CPU credit. Once its uncharged CPU time reaches
	// maxDebt, the principal is charged before the next transaction.
	maxCredit, maxDebt = 2 * time.Millisecond, 250 * time.Microsecond
)

// debt tracks a connection's uncharged CPU time and unreleased memory.
type debt struct {
	// work is the estimated CPU time that has not been charged yet. A negative value is a credit, capped
	// at maxCredit.
	work time.Duration
	// commandBytes is the memory charged to the principal for scripts or large key sets in the current
	// transaction.
	commandBytes int
	// heavyDeadline is when the current transaction stops waiting to run heavy tasks. It is zero before the first one.
	heavyDeadline time.Time
}

// credit adds the CPU credit for a completed request to the leader.
func (d *debt) credit(keys int) {
	d.work = max(d.work-creditPerKey*time.Duration(max(1, keys)), -maxCredit)
}

// due returns and clears the CPU time that the connection owes, if that is at least threshold. Otherwise it returns 0.
func (d *debt) due(threshold time.Duration) (work time.Duration) {
	if d.work >= threshold {
		work, d.work = d.work, 0
	}
	return work
}

// payDebt runs between transactions. It releases the command's memory, and charges the CPU time to the principal. It blocks while
// the principal is over its share.
func (c *conn) payDebt() {
	if c.commandBytes > 0 {
		c.reserve(-c.commandBytes)
	}
	c.debt = debt{work: c.work + c.out.work()}
	switch {
	case c.work < maxDebt:
	case c.login != nil:
		c.payWork()
	case c.work > maxCredit && !c.closing:
		c.dropUnauthenticated()
	}
}

// payWork charges CPU time to the principal, blocking while the principal is over its share.
func (c *conn) payWork() {
	c.out.flush() // do not delay the replies: a lock's TTL is already running
	c.login.account.RunThrottled(c.server.running, func() time.Duration { return c.due(maxDebt) })
}

// reserveForCommand increases the current command's memory reservation to bytes. payDebt releases it.
func (c *conn) reserveForCommand(bytes int) (err error) {
	if bytes > max(c.commandBytes, bufferSize) {
		err = c.login.reserve(bytes - c.commandBytes)
		if err == nil {
			c.commandBytes = bytes
		}
	}
	return err
}

// runThrottled runs a task that takes up to a few hundred microseconds. Tasks from connections without
// credit are serialized, because running thousands concurrently would delay Raft heartbeats.
func (c *conn) runThrottled(light func()) {
	if c.work > 0 {
		c.server.shortTasks.Acquire(c.principal())
		defer c.server.shortTasks.Release()
	}
	light()
}

// runHeavy runs a task that may use milliseconds of CPU time and megabytes of memory. Each principal
// can run one such task at a time. It returns errBusy if the task cannot start before the deadline.
func (c *conn) runHeavy(heavy func()) error {
	clock := c.server.clocks.Mono
	if c.heavyDeadline.IsZero() {
		c.heavyDeadline = clock.Now().Add(commandTimeout)
	}
	left := clock.Until(c.heavyDeadline)
	ctx, cancel := context.WithCancel(c.server.alive)
	defer cancel()
	defer clock.AfterFunc(left, cancel).Stop()
	if left <= 0 || !c.login.account.RunThrottled(ctx, func() time.Duration { onNewStack(heavy); return c.due(maxCredit) }) {
		return errBusy
	}
	return nil
}

// onNewStack runs a deeply recursive function on a new goroutine and waits for it, so that idle
// connections do not retain large stacks. Panics propagate to the caller.
func onNewStack(f func()) {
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
