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
	// queueIdleTimeout is how long a queue is kept after its key last changed. maxQueueWait is the
	// maximum time that an attempt spends in the queue.
	queueIdleTimeout = 5 * time.Millisecond
	maxQueueWait     = 50 * time.Millisecond
)

// keyQueues holds a queue for each key that is being changed. mu guards all queues.
type keyQueues struct {
	clock  clockwork.Clock
	mu     sync.Mutex
	byPath map[string]*keyQueue
}

// keyQueue holds the attempts waiting for one key.
type keyQueue struct {
	// inFlight is the latest proposed change of the key, or nil once its outcome is known. Other changes wait on its done channel.
	inFlight *keyChange
	// attempts is in arrival order. The goroutine that removes an attempt must send exactly one value on
	// its dequeued channel.
	attempts []*keyChange
	// idle removes the queue once the key has been unchanged for queueIdleTimeout. It is nil until the
	// first attempt is queued.
	idle clockwork.Timer
}

// begin registers a change and returns the queued attempts to propose immediately after it. If any of its keys
// already has a change in flight, begin instead returns a channel that is closed when that change completes.
func (qs *keyQueues) begin(c *keyChange) (successors []*keyChange, busy <-chan struct{}) {
	if c.keys.IsRetry { // a retry has not been authorized yet, so it must not block others
		return nil, nil
	}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	for i := range c.keys.Keys {
		if queue := qs.byPath[c.keys.Keys[i].Path]; queue != nil && queue.inFlight != nil {
			if queue.inFlight.done == nil {
				queue.inFlight.done = make(chan struct{})
			}
			return nil, queue.inFlight.done
		}
	}
	for i := range c.keys.Keys {
		switch k := &c.keys.Keys[i]; {
		case k.Action == 0:
		case qs.byPath[k.Path] == nil:
			qs.byPath[k.Path] = &keyQueue{inFlight: c}
		default:
			qs.byPath[k.Path].inFlight = c
			successors = qs.byPath[k.Path].handOff(k, successors)
		}
	}
	return successors, nil
}

// end records the result of a change, and returns any queued attempts that the caller must now propose.
func (qs *keyQueues) end(c *keyChange, result engine.Result) (successors []*keyChange) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	response, _ := result.(*engine.Keys)
	for i := range c.keys.Keys {
		k := &c.keys.Keys[i]
		switch queue := qs.byPath[k.Path]; {
		case queue == nil || queue.inFlight != c:
		case queue.idle == nil || response == nil || !response.Changed || response.Keys[i].Blocked:
			qs.drop(k.Path, queue)
		default:
			queue.inFlight = nil
			queue.idle.Reset(queueIdleTimeout)
			successors = queue.handOff(k, successors)
		}
	}
	if c.done != nil {
		close(c.done)
	}
	return successors
}

// handOff dequeues the first attempt and appends it to successors, if the change frees the key.
func (queue *keyQueue) handOff(k *engine.KeyChange, successors []*keyChange) []*keyChange {
	if k.Action != engine.KeyDelete || len(queue.attempts) == 0 {
		return successors
	}
	testprobe.Reached(testprobe.ServeHandedOffAKey)
	queue.inFlight = queue.attempts[0]
	queue.attempts[0] = nil
	queue.attempts = queue.attempts[1:]
	queue.inFlight.dequeued <- true
	return append(successors, queue.inFlight)
}

// drop removes a queue and wakes its waiting attempts, which are then handled like ordinary requests.
func (qs *keyQueues) drop(path string, queue *keyQueue) {
	for _, c := range queue.attempts {
		c.dequeued <- false
	}
	queue.attempts = nil
	delete(qs.byPath, path)
}

// await blocks until an attempt leaves its queue, and reports whether it was proposed.
func (qs *keyQueues) await(ctx context.Context, c *keyChange, queue *keyQueue) (proposed bool) {
	timer := qs.clock.NewTimer(maxQueueWait)
	defer timer.Stop()
	select {
	case proposed = <-c.dequeued:
		return proposed
	case <-timer.Chan():
	case <-ctx.Done():
	}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if i := slices.Index(queue.attempts, c); i >= 0 {
		queue.attempts = slices.Delete(queue.attempts, i, i+1)
		c.dequeued <- false
	}
	return <-c.dequeued
}

// join queues an attempt and returns the queue, which the caller must pass to await. It returns nil if
// the key has no queue.
func (qs *keyQueues) join(c *keyChange) *keyQueue {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	path := c.keys.Keys[0].Path
	queue := qs.byPath[path]
	if queue == nil {
		return nil
	}
	if queue.idle == nil {
		queue.idle = qs.clock.AfterFunc(queueIdleTimeout, func() {
			qs.mu.Lock()
			defer qs.mu.Unlock()
			if qs.byPath[path] == queue && queue.inFlight == nil {
				qs.drop(path, queue)
			}
		})
	}
	c.dequeued = make(chan bool, 1)
	queue.attempts = append(queue.attempts, c)
	return queue
}
