package redis

import (
	"errors"
	"time"
)

const keyMoveRetryInterval = 100 * time.Millisecond

// keyMoveRetrier retries a command while its keys are being moved to another cluster. The gateway does this
// itself because client libraries only retry LOADING errors a few times, without backoff.
type keyMoveRetrier struct {
	// deadline is zero until the first pause.
	deadline time.Time
}

// sleepBeforeRetry sleeps and reports whether to retry the command. It gives up if more input arrives, since that
// could be the release that the drain is waiting for.
func (r *keyMoveRetrier) sleepBeforeRetry(c *conn) bool {
	clock := c.server.clocks.Mono
	if r.deadline.IsZero() {
		r.deadline = clock.Now().Add(commandTimeout)
	}
	if clock.Until(r.deadline) < 2*keyMoveRetryInterval {
		return false
	}
	c.writer.flush()
	c.reader.startRead()
	clock.Sleep(keyMoveRetryInterval)
	return c.reader.status() == readStatusPending && c.isActive()
}

// keysHaveMoved reports whether the keys have moved to another cluster. If so, the connection is closed.
// Otherwise the client would keep using it even after the address is repointed to the new cluster.
func (c *conn) keysHaveMoved() bool { return errors.Is(c.pipelineErr, errKeysMoved) }
