package redis

import (
	"errors"
	"time"
)

// Pipelines can ask for far more than the cluster or their quota can decide within commandTimeout. They wait here, where nothing is
// in doubt yet, and their connections are not read meanwhile. Single commands pass them.

const (
	// longPipeline is the number of commands from which a pipeline waits for a place in its principal's window.
	longPipeline = 8
	// windowSize is how many transactions of long pipelines a principal may have under way at one node.
	windowSize = 16
	// quotaPatience is how long such a transaction waits for its principal's quota.
	quotaPatience = 30 * time.Second
)

// window holds a value for each transaction that is under way.
type window struct {
	places chan struct{}
	// refs counts the principal's links. links.mu guards it.
	refs int
}

// transactInTurn is like transact for a part of a long pipeline.
func (c *conn) transactInTurn(calls []call) (n int, err error) {
	c.out.flush() // do not delay the replies: a lock's TTL is already running
	places, clock := c.login.sender.link.window.places, c.server.clocks.Mono
	places <- struct{}{} // each transaction ends within seconds of a failure or a stop
	defer func() { <-places }()
	failedBefore := c.pipelineErr != nil
	for began := clock.Now(); ; c.pipelineErr = nil {
		if !c.active() {
			return 1, errStopping
		}
		if c.inOutage() {
			return 1, errOutage
		}
		n, err = c.transact(calls)
		over, is := errors.AsType[*limitError](err)
		if !is || failedBefore || clock.Since(began)+over.retryAfter > quotaPatience {
			return n, err
		}
		c.txn.reset()
		clock.Sleep(min(over.retryAfter, commandTimeout))
	}
}

// limitError says that a command was not executed because its principal is over a limit.
type limitError struct {
	detail     string
	retryAfter time.Duration
}

func (e *limitError) Error() string { return "TRYAGAIN " + e.detail }
