package serve

import (
	"fmt"
	"sync/atomic"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/group/leadership"
)

// Redis clients poll, so most of their attempts fail. The leader proposes only those that would succeed on its current state, and
// only one per key at a time. It serves the others from a linearizable read. Safety does not depend on this choice: the engine
// checks each condition again.

// keysHash returns the hash that identifies a ChangeKeys request in the engine. It is scoped to the
// principal and cannot collide with a leaseHash.
func (q *request) keysHash() [32]byte {
	var buf [128]byte
	own := append(append(append(buf[:0], ScopedPrefix+"\x00"...), q.Principal()...), 0)
	return hashSecret(append(own, q.frame.GetChangeKeys().GetSecret()...))
}

func checkKeys(f *lockstepv1.ClientFrame) error {
	if n := len(f.GetChangeKeys().GetSecret()); n < minSecret || n > maxLeaseSecret {
		return fmt.Errorf("invalid request secret length %d: must be %d to %d bytes", n, minSecret, maxLeaseSecret)
	}
	return nil
}

// keyChange is an in-flight ChangeKeys request.
type keyChange struct {
	*request
	keys *engine.ChangeKeys
	// done is closed when the change completes. It is created lazily and guarded by keyQueues.mu.
	done chan struct{}
	// mayQueue is set if the client is polling and the attempt would succeed if the key were free.
	mayQueue bool
	// dequeued receives a value when the attempt is removed from its queue. The value is true if another
	// goroutine is proposing the attempt.
	dequeued chan bool
	// checked is set if a quorum check completed while the attempt was queued.
	checked atomic.Bool
}

func changeKeys(q *request) {
	c := &keyChange{request: q, keys: q.command.(*engine.ChangeKeys)}
	if c.keys.HasChanges() {
		if response, busy := c.attempt(); response == nil && busy == nil {
			return
		}
	}
	q.runAsync(func() {
		defer q.recoverPanic()
		if c.mayQueue && c.waitInQueue() {
			return
		}
		c.afterQuorumCheck()
	})
}

// waitInQueue waits in the key's queue, if it has one. It reports whether another goroutine has proposed the attempt.
func (c *keyChange) waitInQueue() (proposed bool) {
	l := c.server.keyQueues.join(c)
	if l == nil {
		return false
	}
	c.leadership.Confirm(false /* urgent */, func(readIndex uint64, err error) { // the next commit confirms the leadership at no extra cost
		if err == nil {
			c.server.replica.WhenReached(readIndex, func() { c.checked.Store(true) })
		}
	})
	return c.server.keyQueues.await(c.ctx, c, l)
}

// afterQuorumCheck waits for a quorum check and evaluates the change again. It proposes the change if
// it would now succeed, and otherwise replies from the local state.
func (c *keyChange) afterQuorumCheck() {
	if !c.checked.Load() || !c.leadership.Valid() {
		if problem := c.linearizable(); problem != nil {
			c.fail(problem)
			return
		}
	}
	response, busy := c.attempt()
	if lacksCapacity(response) {
		busy = c.dropOldReceipts()
	}
	for ; busy != nil; response, busy = c.attempt() {
		<-busy // every proposal eventually completes
	}
	if response != nil && !c.leadership.Valid() { // our log clock is not valid for a later leader's entries
		c.request.Failed(leadership.ErrOver)
		return
	}
	if keys, is := response.(*engine.Keys); is {
		keys.Time = max(keys.Time, c.leadership.Now())
	}
	if response != nil && !c.endIfRevoked() {
		c.respondToKeys(response)
	}
}

// attempt evaluates the change against the local state. If no log entry is needed, it returns the
// response. If a conflicting change is in flight, it returns a channel that is closed when that change
// completes. Otherwise it proposes the command and returns two nil values.
func (c *keyChange) attempt() (response engine.Result, busy <-chan struct{}) {
	var successors []*keyChange
	c.server.replica.Locked(func(e *engine.Engine) {
		var needsLog bool
		response, needsLog = e.DryRunKeys(c.keys)
		if needsLog {
			successors, busy = c.server.keyQueues.begin(c)
		}
		c.mayQueue = c.polls && (response != nil || busy != nil) && e.IsAllowedKeyCreation(c.keys)
	})
	if response == nil && busy == nil {
		proposeAll(c)
		proposeAll(successors...)
	}
	return response, busy
}

// dropOldReceipts proposes a tick to remove expired receipts, which are the results stored to deduplicate
// retries. It returns a channel that is closed when the tick completes, or nil if no receipts have expired.
// Proposing the command itself would not free memory, because every rejected attempt would add a new receipt.
func (c *keyChange) dropOldReceipts() <-chan struct{} {
	var old bool
	c.server.replica.Locked(func(e *engine.Engine) { old = e.HasExpiredReceipts(c.leadership.Now()) })
	if !old {
		return nil
	}
	return c.leadership.Tick()
}

func lacksCapacity(response engine.Result) bool {
	rejection, rejected := response.(*engine.Rejected)
	return rejected && rejection.Reason == engine.ReasonResourceExhausted
}

func proposeAll(changes ...*keyChange) {
	for _, c := range changes {
		_ = c.proposeFor(c) // the error was already sent to the client
	}
}

// Decided implements propose.Completion.
func (c *keyChange) Decided(result engine.Result) {
	proposeAll(c.server.keyQueues.end(c, result)...)
	c.respondToKeys(result)
}

// Failed implements propose.Completion.
func (c *keyChange) Failed(err error) {
	c.server.keyQueues.end(c, nil)
	c.request.Failed(err)
}

func (c *keyChange) respondToKeys(result engine.Result) {
	if keys, is := result.(*engine.Keys); is {
		bytes := 0
		for i := range keys.Keys {
			bytes += len(keys.Keys[i].Data)
		}
		c.chargeResponse(bytes)
		c.countAttempts(keys)
	}
	c.request.Decided(result)
}

// chargeResponse charges the principal's quota for a large response.
func (q *request) chargeResponse(bytes int) {
	if bytes >= bytesPerRequest {
		q.server.chargeWork(q.Principal(), bytes/bytesPerRequest)
	}
}
