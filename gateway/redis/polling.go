package redis

import (
	"fmt"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// A poller is a client that retries SET NX until it acquires the key. The leader may briefly queue
// these attempts (see DESIGN.md). Queuing must not delay other commands on the connection, and a
// client that disconnects while queued must not keep the lock.

// lockPollingState tracks whether a client is polling for a lock.
type lockPollingState struct {
	// lastFailedPath is the last key that the client failed to acquire. If the client tries the same key again, it
	// is considered to be polling.
	lastFailedPath string
	// isConnShared is set if the client has ever sent a command while an acquire attempt was pending.
	// This suggests that several threads share the connection. One of them may need to release the lock,
	// so later attempts are not queued.
	isConnShared bool
}

// isSingleKeyAcquire reports whether the transaction creates a single new key and does nothing else.
func (t *txn) isSingleKeyAcquire() bool {
	return len(t.keys) == 1 && t.keys[0].netChange == actionPut && t.keys[0].initialState.token == 0
}

// submitAcquire sends a transaction that satisfies isSingleKeyAcquire. isOnlyCommand is true if no other
// commands are pending.
func (c *conn) submitAcquire(isOnlyCommand bool, deadline time.Time) (*lockstepv1.NodeFrame, error) {
	f := c.txn.buildRequest(true /* changes */)
	path := c.txn.keys[0].path
	if isOnlyCommand && c.lockPolling.lastFailedPath == path && !c.lockPolling.isConnShared {
		return c.submitQueueableAcquire(f, deadline)
	}
	response, err := c.sendRequest(f, true /* changes */, deadline)
	if err == nil && !response.GetKeys().GetChanged() {
		c.lockPolling.lastFailedPath = path
	}
	return response, err
}

// submitQueueableAcquire sends an acquire attempt that the leader may queue. While waiting, it
// monitors the connection for new commands or a disconnect.
func (c *conn) submitQueueableAcquire(f *lockstepv1.ClientFrame, deadline time.Time) (*lockstepv1.NodeFrame, error) {
	f.GetChangeKeys().IsPolling = true
	c.reader.startRead()
	response, err := c.sendRequest(f, true /* changes */, deadline)
	switch c.reader.status() {
	case readStatusPending: // the client is waiting for the reply
	case readStatusHasData:
		c.lockPolling.isConnShared = true
	case readStatusFailed:
		disconnected := !c.readInterrupted.Load() // a client interrupted by the server can still receive the reply
		keys := response.GetKeys()
		acquired := keys.GetChanged() && keys.GetKeys()[0].GetCreated()
		if disconnected && acquired {
			return nil, c.undoAcquire(keyStateFromProto(keys.GetKeys()[0]), deadline)
		}
	}
	return response, err
}

// undoAcquire deletes the key that a disconnected client has just acquired. The deletion is conditional on the token, so it cannot
// affect a later holder. undoAcquire always returns an error, because a client that has only half-closed must not read "OK".
func (c *conn) undoAcquire(acquired keyState, deadline time.Time) error {
	c.txn.keys[0] = txnKey{path: c.txn.keys[0].path, initialState: acquired, netChange: actionDelete}
	_, _ = c.sendRequest(c.txn.buildRequest(true /* changes */), true /* changes */, deadline) // if this fails, the key lasts until its TTL
	return fmt.Errorf("%w: the connection is closing", errUnknownOutcome)
}
