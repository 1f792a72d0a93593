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
	cpuCostPerRead       = 2 * time.Microsecond
	cpuCostPerCommand    = 300 * time.Nanosecond
	cpuCostPerArg        = 50 * time.Nanosecond
	cpuCostPerByte       = 5 * time.Nanosecond
	cpuCostPerScriptStep = 40 * time.Nanosecond
	cpuCostPerSourceByte = 400 * time.Nanosecond // worst-case compile time
	cpuCostPerListedLock = 2 * time.Microsecond
	cpuCostPerLogin      = 100 * time.Microsecond

	// Each request to the leader earns cpuCreditPerKey of CPU time per key, which is enough to execute
	// maxScriptStepsPerKey interpreter steps three times.
	cpuCreditPerKey, maxScriptStepsPerKey = 200 * time.Microsecond, 1000
	// A connection can accumulate up to maxCPUCredit of CPU credit. Once its uncharged CPU time reaches
	// maxCPUDebt, the principal is charged before the next transaction.
	maxCPUCredit, maxCPUDebt = 2 * time.Millisecond, 250 * time.Microsecond
)

type resourceCharges struct {
	// cpuDebt is the estimated CPU time that has not been charged yet. A negative value is a credit, capped
	// at maxCPUCredit.
	cpuDebt time.Duration
	// reservedCommandBytes is the memory charged to the principal for scripts or large key sets in the current
	// transaction.
	reservedCommandBytes int
	// heavyTaskDeadline is when the current transaction stops waiting to run heavy tasks. It is
	// zero before the first one.
	heavyTaskDeadline time.Time
}

func (c *resourceCharges) addCPUCredit(keys int) {
	c.cpuDebt = max(c.cpuDebt-cpuCreditPerKey*time.Duration(max(1, keys)), -maxCPUCredit)
}

// takeCPUDebt returns and clears the CPU time that the connection owes, if that is at least
// threshold. Otherwise it returns 0.
func (c *resourceCharges) takeCPUDebt(threshold time.Duration) (work time.Duration) {
	if c.cpuDebt >= threshold {
		work, c.cpuDebt = c.cpuDebt, 0
	}
	return work
}

// settleResourceCharges runs between transactions. It releases the command's memory, and charges the CPU
// time to the principal. It blocks while the principal is over its share.
func (c *conn) settleResourceCharges() {
	if c.reservedCommandBytes > 0 {
		c.reserveMemory(-c.reservedCommandBytes)
	}
	c.resourceCharges = resourceCharges{cpuDebt: c.cpuDebt + c.writer.takeCPUCost()}
	switch {
	case c.cpuDebt < maxCPUDebt:
	case c.login != nil:
		c.chargeCPUDebt()
	case c.cpuDebt > maxCPUCredit && !c.closing:
		c.closeUnauthenticatedConn()
	}
}

// chargeCPUDebt charges CPU time to the principal, blocking while the principal is over its share.
func (c *conn) chargeCPUDebt() {
	c.writer.flush() // do not delay the replies: a lock's TTL is already running
	c.login.accountingCaller.RunThrottled(c.server.commandsCtx, func() time.Duration { return c.takeCPUDebt(maxCPUDebt) })
}

// reserveCommandMemory increases the current command's memory reservation to bytes. settleResourceCharges releases it.
func (c *conn) reserveCommandMemory(bytes int) (err error) {
	if bytes > max(c.reservedCommandBytes, bufferSize) {
		err = c.login.reserveMemory(bytes - c.reservedCommandBytes)
		if err == nil {
			c.reservedCommandBytes = bytes
		}
	}
	return err
}

// runLightCPUTask runs a task that takes up to a few hundred microseconds. Tasks from connections without
// credit are serialized, because running thousands concurrently would delay Raft heartbeats.
func (c *conn) runLightCPUTask(light func()) {
	if c.cpuDebt > 0 {
		c.server.lightTaskSemaphore.Acquire(c.principal())
		defer c.server.lightTaskSemaphore.Release()
	}
	light()
}

// runHeavyCPUTask runs a task that may use milliseconds of CPU time and megabytes of memory. Each principal
// can run one such task at a time. It returns errScriptCPUExceeded if the task cannot start before the deadline.
func (c *conn) runHeavyCPUTask(heavy func()) error {
	clock := c.server.clocks.Mono
	if c.heavyTaskDeadline.IsZero() {
		c.heavyTaskDeadline = clock.Now().Add(commandTimeout)
	}
	left := clock.Until(c.heavyTaskDeadline)
	ctx, cancel := context.WithCancel(c.server.socketsCtx)
	defer cancel()
	defer clock.AfterFunc(left, cancel).Stop()
	if left <= 0 || !c.login.accountingCaller.RunThrottled(ctx, func() time.Duration {
		runOnNewGoroutine(heavy)
		return c.takeCPUDebt(maxCPUCredit)
	}) {
		return errScriptCPUExceeded
	}
	return nil
}

// runOnNewGoroutine runs a deeply recursive function on a new goroutine and waits for it, so that idle
// connections do not retain large stacks. Panics propagate to the caller.
func runOnNewGoroutine(f func()) {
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
