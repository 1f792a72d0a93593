package client

import (
	"sync/atomic"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// The throttle's limit halves with each rejection, and grows by one per round trip. At maxThrottleLimit it is lifted.
const minThrottleLimit, maxThrottleLimit = 2, 64

// throttleDuration is how long after the last rejection a link without a backlog stays throttled.
const throttleDuration = 5 * time.Second

// requestThrottle limits a link's requests in flight once the node has rejected one as over quota. The node pauses the
// stream after each rejection, so a lease extension behind a full pipeline would wait for longer than its TTL.
type requestThrottle struct {
	// isActive is only changed while holding clusterLink.mu, which guards the other fields.
	isActive    atomic.Bool
	limit       float64
	inFlightIDs map[uint64]struct{}
	rejectedAt  time.Time
}

// isThrottled reports whether the throttle applies to a call. It exempts long polls, and the requests that a node
// accepts from a principal that is over its quota.
func (c *rpcCall) isThrottled() bool {
	switch c.frame.GetBody().(type) {
	case *lockstepv1.ClientFrame_Release, *lockstepv1.ClientFrame_Cancel, *lockstepv1.ClientFrame_EndSession,
		*lockstepv1.ClientFrame_ExtendLease, *lockstepv1.ClientFrame_ReleaseLease, *lockstepv1.ClientFrame_AwaitLease,
		*lockstepv1.ClientFrame_FinishRun, *lockstepv1.ClientFrame_AckRevocation,
		*lockstepv1.ClientFrame_BindSession, *lockstepv1.ClientFrame_GetSession:
		return false
	default:
		return true
	}
}

func (t *requestThrottle) allows(c *rpcCall) bool {
	return !t.isActive.Load() || !c.isThrottled() || len(t.inFlightIDs) < int(t.limit)
}

func (t *requestThrottle) recordSent(c *rpcCall) {
	if t.isActive.Load() && c.isThrottled() {
		t.inFlightIDs[c.wireID()] = struct{}{}
	}
}

// setActive also forgets the requests in flight when the throttle is lifted, because their responses are then not tracked.
func (t *requestThrottle) setActive(isActive bool) {
	t.isActive.Store(isActive)
	if !isActive {
		clear(t.inFlightIDs)
	}
}

func (l *clusterLink) expireThrottleLocked() {
	if t := &l.throttle; t.isActive.Load() && len(l.unsentCalls) == 0 && l.cluster.clock().Since(t.rejectedAt) > throttleDuration {
		t.setActive(false)
	}
}

// updateThrottle adjusts the throttle after a frame has arrived, and sends the calls that it now allows.
func (l *clusterLink) updateThrottle(f *lockstepv1.NodeFrame) {
	t, isRejected := &l.throttle, f.GetProblem().GetCode() == lockstepv1.Code_CODE_RESOURCE_EXHAUSTED
	if !isRejected && !t.isActive.Load() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if isRejected {
		t.rejectedAt = l.cluster.clock().Now()
	}
	_, wasThrottled := t.inFlightIDs[f.GetId()]
	delete(t.inFlightIDs, f.GetId())
	switch {
	case !t.isActive.Load():
		t.limit, t.inFlightIDs = maxThrottleLimit/2, map[uint64]struct{}{}
	case isRejected:
		t.limit = max(t.limit/2, minThrottleLimit)
	case wasThrottled:
		t.limit += 1 / t.limit
	}
	t.setActive(t.limit < maxThrottleLimit)
	if wasThrottled {
		l.flushUnsentLocked(l.cluster.clock().Now())
	}
}
