package serve

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/engine"
	"lockstep/internal/testprobe"
)

// When a polling client's SET NX would fail, the leader queues it for up to 50 ms. If the key is released in
// that time, the release and the first queued SET are proposed together. Otherwise a contended key would cost
// two log entries for each holder, and a quorum check for each failed attempt. See gateway/redis/DESIGN.md.

const (
	// keyQueueIdleTimeout is how long a queue is kept after its key last changed. maxKeyQueueWait is the
	// maximum time that an attempt spends in the queue.
	keyQueueIdleTimeout = 5 * time.Millisecond
	maxKeyQueueWait     = 50 * time.Millisecond
)

// keyWaitQueueTable holds a queue for each key that is being changed. mu guards all queues.
type keyWaitQueueTable struct {
	clock  clockwork.Clock
	mu     sync.Mutex
	byPath map[string]*keyWaitQueue
}

type keyWaitQueue struct {
	// inFlightChange is the latest proposed change of the key, or nil once its outcome is known.
	// Other changes wait on its doneCh.
	inFlightChange *keyChangeRequest
	// waitingAttempts is in arrival order. The goroutine that removes an attempt must send exactly one value on
	// its dequeuedCh.
	waitingAttempts []*keyChangeRequest
	// idleTimer removes the queue once the key has been unchanged for keyQueueIdleTimeout. It is nil until the
	// first attempt is queued.
	idleTimer clockwork.Timer
}

// beginChange registers a change and returns the queued attempts to propose immediately after it.
// If any of its keys already has a change in flight, it instead returns a channel that is closed
// when that change completes.
func (t *keyWaitQueueTable) beginChange(c *keyChangeRequest) (successors []*keyChangeRequest, busy <-chan struct{}) {
	if c.keysCommand.IsRetry { // a retry has not been authorized yet, so it must not block others
		return nil, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range c.keysCommand.Keys {
		if queue := t.byPath[c.keysCommand.Keys[i].Path]; queue != nil && queue.inFlightChange != nil {
			if queue.inFlightChange.doneCh == nil {
				queue.inFlightChange.doneCh = make(chan struct{})
			}
			return nil, queue.inFlightChange.doneCh
		}
	}
	for i := range c.keysCommand.Keys {
		switch k := &c.keysCommand.Keys[i]; {
		case k.Action == 0:
		case t.byPath[k.Path] == nil:
			t.byPath[k.Path] = &keyWaitQueue{inFlightChange: c}
		default:
			t.byPath[k.Path].inFlightChange = c
			successors = t.byPath[k.Path].handOffIfReleased(k, successors)
		}
	}
	return successors, nil
}

// finishChange records the result of a change, and returns any queued attempts that the caller must now propose.
func (t *keyWaitQueueTable) finishChange(c *keyChangeRequest, result engine.Result) (successors []*keyChangeRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	response, _ := result.(*engine.Keys)
	for i := range c.keysCommand.Keys {
		k := &c.keysCommand.Keys[i]
		switch queue := t.byPath[k.Path]; {
		case queue == nil || queue.inFlightChange != c:
		case queue.idleTimer == nil || response == nil || !response.Changed || response.Keys[i].Blocked:
			t.removeQueue(k.Path, queue)
		default:
			queue.inFlightChange = nil
			queue.idleTimer.Reset(keyQueueIdleTimeout)
			successors = queue.handOffIfReleased(k, successors)
		}
	}
	if c.doneCh != nil {
		close(c.doneCh)
	}
	return successors
}

func (queue *keyWaitQueue) handOffIfReleased(k *engine.KeyChange, successors []*keyChangeRequest) []*keyChangeRequest {
	if k.Action != engine.KeyDelete || len(queue.waitingAttempts) == 0 {
		return successors
	}
	testprobe.Reached(testprobe.ServeKeyHandedToNextWaiter)
	queue.inFlightChange = queue.waitingAttempts[0]
	queue.waitingAttempts[0] = nil
	queue.waitingAttempts = queue.waitingAttempts[1:]
	queue.inFlightChange.dequeuedCh <- true
	return append(successors, queue.inFlightChange)
}

// removeQueue removes a queue and wakes its waiting attempts, which are then handled like ordinary requests.
func (t *keyWaitQueueTable) removeQueue(path string, queue *keyWaitQueue) {
	for _, c := range queue.waitingAttempts {
		c.dequeuedCh <- false
	}
	queue.waitingAttempts = nil
	delete(t.byPath, path)
}

// awaitDequeue blocks until an attempt leaves its queue, and reports whether it was proposed.
func (t *keyWaitQueueTable) awaitDequeue(ctx context.Context, c *keyChangeRequest, queue *keyWaitQueue) (proposed bool) {
	timer := t.clock.NewTimer(maxKeyQueueWait)
	defer timer.Stop()
	select {
	case proposed = <-c.dequeuedCh:
		return proposed
	case <-timer.Chan():
	case <-ctx.Done():
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if i := slices.Index(queue.waitingAttempts, c); i >= 0 {
		queue.waitingAttempts = slices.Delete(queue.waitingAttempts, i, i+1)
		c.dequeuedCh <- false
	}
	return <-c.dequeuedCh
}

// enqueueAttempt queues an attempt and returns the queue, which the caller must pass to
// awaitDequeue. It returns nil if the key has no queue.
func (t *keyWaitQueueTable) enqueueAttempt(c *keyChangeRequest) *keyWaitQueue {
	t.mu.Lock()
	defer t.mu.Unlock()
	path := c.keysCommand.Keys[0].Path
	queue := t.byPath[path]
	if queue == nil {
		return nil
	}
	if queue.idleTimer == nil {
		queue.idleTimer = t.clock.AfterFunc(keyQueueIdleTimeout, func() {
			t.mu.Lock()
			defer t.mu.Unlock()
			if t.byPath[path] == queue && queue.inFlightChange == nil {
				t.removeQueue(path, queue)
			}
		})
	}
	c.dequeuedCh = make(chan bool, 1)
	queue.waitingAttempts = append(queue.waitingAttempts, c)
	return queue
}
