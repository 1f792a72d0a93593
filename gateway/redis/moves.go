package redis

import (
	"errors"
	"time"
)

// movePause is the time between two attempts of a command that waits for a move.
const movePause = 100 * time.Millisecond

// moveWait lets a command wait for the end of a drain, as for a leader. Libraries retry LOADING only a few times, and at once.
type moveWait struct {
	// deadline is zero until the first pause.
	deadline time.Time
}

// pause waits, and reports whether to run the command again. Any further input ends the wait: it may be the release for which the
// drain is waiting.
func (w *moveWait) pause(c *conn) bool {
	clock := c.server.clocks.Mono
	if w.deadline.IsZero() {
		w.deadline = clock.Now().Add(commandTimeout)
	}
	if clock.Until(w.deadline) < 2*movePause {
		return false
	}
	c.out.flush()
	c.ahead.start()
	clock.Sleep(movePause)
	return c.ahead.status() == readPending && c.active()
}

// keysHaveMoved reports whether another cluster has the keys. The connection then ends, or its client would stay here even after its
// address has been pointed at that cluster.
func (c *conn) keysHaveMoved() bool { return errors.Is(c.pipelineErr, errMoved) }
