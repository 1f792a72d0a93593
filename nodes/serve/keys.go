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

// keysSecretHash returns the hash that identifies a ChangeKeys request in the engine. It is scoped to the
// principal and cannot collide with a leaseSecretHash.
func (req *request) keysSecretHash() [32]byte {
	var buf [128]byte
	own := append(append(append(buf[:0], ScopedSecretPrefix+"\x00"...), req.Principal()...), 0)
	return hashSecret(append(own, req.frame.GetChangeKeys().GetSecret()...))
}

func checkChangeKeys(f *lockstepv1.ClientFrame) error {
	if n := len(f.GetChangeKeys().GetSecret()); n < minSecretBytes || n > maxLeaseSecretBytes {
		return fmt.Errorf("invalid request secret length %d: must be %d to %d bytes", n, minSecretBytes, maxLeaseSecretBytes)
	}
	return nil
}

type keyChangeRequest struct {
	*request
	keysCommand *engine.ChangeKeys
	// doneCh is closed when the change completes. It is created lazily and guarded by keyWaitQueueTable.mu.
	doneCh chan struct{}
	// canWaitInQueue is set if the client is polling and the attempt would succeed if the key were free.
	canWaitInQueue bool
	// dequeuedCh receives a value when the attempt is removed from its queue. The value is true if another
	// goroutine is proposing the attempt.
	dequeuedCh chan bool
	// isQuorumChecked is set if a quorum check completed while the attempt was queued.
	isQuorumChecked atomic.Bool
}

func changeKeys(req *request) {
	c := &keyChangeRequest{request: req, keysCommand: req.command.(*engine.ChangeKeys)}
	if c.keysCommand.HasChanges() {
		if response, busy := c.dryRunOrPropose(); response == nil && busy == nil {
			return
		}
	}
	req.runAsync(func() {
		defer req.recoverPanic()
		if c.canWaitInQueue && c.waitInQueue() {
			return
		}
		c.retryAfterQuorumCheck()
	})
}

// waitInQueue waits in the key's queue, if it has one. It reports whether another goroutine has proposed the attempt.
func (c *keyChangeRequest) waitInQueue() (proposed bool) {
	queue := c.server.keyWaitQueues.enqueueAttempt(c)
	if queue == nil {
		return false
	}
	// the next commit confirms the leadership at no extra cost
	c.leadership.ConfirmLeadership(false /* urgent */, func(readIndex uint64, err error) {
		if err == nil {
			c.server.replica.AfterApplied(readIndex, func() { c.isQuorumChecked.Store(true) })
		}
	})
	return c.server.keyWaitQueues.awaitDequeue(c.ctx, c, queue)
}

// retryAfterQuorumCheck waits for a quorum check and evaluates the change again. It proposes the change if
// it would now succeed, and otherwise replies from the local state.
func (c *keyChangeRequest) retryAfterQuorumCheck() {
	if !c.isQuorumChecked.Load() || !c.leadership.IsStillLeader() {
		if problem := c.awaitLinearizable(); problem != nil {
			c.fail(problem)
			return
		}
	}
	response, busy := c.dryRunOrPropose()
	if isResourceExhausted(response) {
		busy = c.expireDedupReceipts()
	}
	for ; busy != nil; response, busy = c.dryRunOrPropose() {
		<-busy // every proposal eventually completes
	}
	if response != nil && !c.leadership.IsStillLeader() { // our log clock is not valid for a later leader's entries
		c.request.OnFailure(leadership.ErrLeadershipLost)
		return
	}
	if keys, ok := response.(*engine.Keys); ok {
		keys.Time = max(keys.Time, c.leadership.Now())
	}
	if response != nil && !c.disconnectIfRevoked() {
		c.respondWithResult(response)
	}
}

// dryRunOrPropose evaluates the change against the local state. If no log entry is needed, it returns the
// response. If a conflicting change is in flight, it returns a channel that is closed when that change
// completes. Otherwise it proposes the command and returns two nil values.
func (c *keyChangeRequest) dryRunOrPropose() (response engine.Result, busy <-chan struct{}) {
	var successors []*keyChangeRequest
	c.server.replica.WithLock(func(e *engine.Engine) {
		var needsLog bool
		response, needsLog = e.DryRunKeys(c.keysCommand)
		if needsLog {
			successors, busy = c.server.keyWaitQueues.beginChange(c)
		}
		c.canWaitInQueue = c.isLockPolling && (response != nil || busy != nil) && e.IsAllowedKeyCreation(c.keysCommand)
	})
	if response == nil && busy == nil {
		proposeKeyChanges(c)
		proposeKeyChanges(successors...)
	}
	return response, busy
}

// expireDedupReceipts proposes a tick to remove expired receipts, which are the results stored to deduplicate
// retries. It returns a channel that is closed when the tick completes, or nil if no receipts have expired.
// Proposing the command itself would not free memory, because every rejected attempt would add a new receipt.
func (c *keyChangeRequest) expireDedupReceipts() <-chan struct{} {
	var old bool
	c.server.replica.WithLock(func(e *engine.Engine) { old = e.HasExpiredReceipts(c.leadership.Now()) })
	if !old {
		return nil
	}
	return c.leadership.ProposeTick()
}

func isResourceExhausted(response engine.Result) bool {
	rejection, rejected := response.(*engine.Rejected)
	return rejected && rejection.Reason == engine.ReasonResourceExhausted
}

func proposeKeyChanges(changes ...*keyChangeRequest) {
	for _, c := range changes {
		_ = c.proposeWithCompletion(c) // the error was already sent to the client
	}
}

// OnResult implements propose.Completion.
func (c *keyChangeRequest) OnResult(result engine.Result) {
	proposeKeyChanges(c.server.keyWaitQueues.finishChange(c, result)...)
	c.respondWithResult(result)
}

// OnFailure implements propose.Completion.
func (c *keyChangeRequest) OnFailure(err error) {
	c.server.keyWaitQueues.finishChange(c, nil)
	c.request.OnFailure(err)
}

func (c *keyChangeRequest) respondWithResult(result engine.Result) {
	if keys, ok := result.(*engine.Keys); ok {
		bytes := 0
		for i := range keys.Keys {
			bytes += len(keys.Keys[i].Data)
		}
		c.chargeLargeResponse(bytes)
		c.countFailedTryLocks(keys)
	}
	c.request.OnResult(result)
}

func (req *request) chargeLargeResponse(bytes int) {
	if bytes >= bytesPerQuotaToken {
		req.server.chargeQuotaForExtraWork(req.Principal(), bytes/bytesPerQuotaToken)
	}
}
