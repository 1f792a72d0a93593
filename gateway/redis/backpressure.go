package redis

import (
	"errors"
	"time"
)

// A pipeline can contain more commands than the cluster or the quota allows within commandTimeout, so long
// pipelines are throttled. Commands wait before they are sent, which ensures that the delay cannot cause an
// unknown outcome. The connection is not read during the wait. Single commands are not throttled.

const (
	// minThrottledPipeline is the minimum number of commands for a pipeline to be throttled.
	minThrottledPipeline = 8
	// pipelineWindowSize limits the number of in-flight pipeline transactions per principal and node.
	pipelineWindowSize = 16
	// quotaWaitTimeout is how long a throttled transaction waits for quota.
	quotaWaitTimeout = 30 * time.Second
)

type pipelineWindow struct {
	txnSemaphore chan struct{}
	// refCount counts the principal's shared callers. callerPool.mu guards it.
	refCount int
}

// executeTxnThrottled is like executeTxn but first waits for a slot in the principal's pipeline window.
func (c *conn) executeTxnThrottled(calls []commandCall) (n int, err error) {
	c.writer.flush() // do not delay the replies: a lock's TTL is already running
	slots, clock := c.login.sender.sharedCaller.pipelineWindow.txnSemaphore, c.server.clocks.Mono
	slots <- struct{}{} // slots are freed within seconds of a failure or shutdown
	defer func() { <-slots }()
	failedBefore := c.pipelineErr != nil
	for began := clock.Now(); ; c.pipelineErr = nil {
		if !c.isActive() {
			return 1, errNodeStopping
		}
		if c.inOutage() {
			return 1, errNodeUnavailable
		}
		n, err = c.executeTxn(calls)
		limitErr, ok := errors.AsType[*limitError](err)
		if !ok || failedBefore || clock.Since(began)+limitErr.retryAfter > quotaWaitTimeout {
			return n, err
		}
		c.txn.reset()
		clock.Sleep(min(limitErr.retryAfter, commandTimeout))
	}
}

// limitError indicates that a command was not executed because the principal exceeded a limit.
type limitError struct {
	detail     string
	retryAfter time.Duration
}

func (e *limitError) Error() string { return "TRYAGAIN " + e.detail }
