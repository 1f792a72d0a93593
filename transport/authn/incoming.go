package authn

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"time"

	"lockstep/internal/ratelimit"
)

// HandshakeWeight is the cost of a waiting handshake, proportional to its memory.
type HandshakeWeight int64

const (
	// WeightTCP is the weight of a queued TCP handshake, which uses a socket and a goroutine.
	WeightTCP HandshakeWeight = 1
	// WeightQUIC is the weight of a queued QUIC handshake, which uses a whole QUIC connection.
	WeightQUIC HandshakeWeight = 8
)

// Handshake tracks an incoming connection for handshake rate limiting. Its methods must not be called
// concurrently.
type Handshake struct {
	limiter           *handshakeLimiter
	ctx               context.Context
	host              netip.Prefix
	isAddressVerified bool
	weight            HandshakeWeight

	// The fields below are guarded by limiter.mu. limiterEntry is nil while the handshake is queued, and
	// dequeuedCh is closed when it leaves the queue.
	limiterEntry         *handshakeEntry
	dequeuedCh           chan struct{}
	succeeded, withdrawn bool
	// chargedRateBucket is the unknownHostRateLimit bucket that was charged for this handshake, or nil.
	chargedRateBucket *ratelimit.TokenBucket
}

// BeginHandshake registers a new connection before its handshake. When the connection closes, the
// caller must either cancel ctx or call End. verified indicates that the source address is not
// spoofed. It returns an error if the host's queue is full.
func (auth *Authenticator) BeginHandshake(ctx context.Context, from net.Addr, verified bool, weight HandshakeWeight) (*Handshake, error) {
	h := &auth.handshakeLimiter
	a := &Handshake{limiter: h, ctx: ctx, host: HostKey(from), isAddressVerified: verified, weight: weight}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.startQueuedHandshakes(a.host) // serve the queue first, so that a reconnect loop cannot starve others at the same address
	a.limiterEntry = h.tryStart(a.host)
	if a.limiterEntry == nil {
		if !h.queuedWeightByHost.HasCapacityFor(a.host, int64(weight), maxQueuedWeightPerHost) {
			return nil, errTooManyHandshakes
		}
		if h.queuesByHost == nil {
			h.queuesByHost = map[netip.Prefix][]*Handshake{}
		}
		h.queuedWeightByHost.Add(a.host, int64(weight))
		h.queuesByHost[a.host], a.dequeuedCh = append(h.queuesByHost[a.host], a), make(chan struct{})
	}
	context.AfterFunc(ctx, a.End)
	return a, nil
}

// Overloaded reports whether there are enough recent handshakes to suggest an attack.
func (auth *Authenticator) Overloaded() bool {
	h := &auth.handshakeLimiter
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pruneExpired()
	return h.Total >= overloadHandshakeCount
}

// AwaitAdmission blocks until the handshake may continue, or returns an error if it is rejected. It waits for
// up to about three seconds, or until cancelCh is closed.
func (ha *Handshake) AwaitAdmission(cancelCh <-chan struct{}) error {
	if err := ha.awaitCapacity(cancelCh); err != nil {
		return err
	}
	wait, err := ha.applyRateLimit()
	if wait > 0 {
		timer := ha.limiter.clock.NewTimer(wait)
		defer timer.Stop()
		select {
		case <-timer.Chan():
		case <-cancelCh:
		}
	}
	if err != nil {
		return err
	}
	return ha.awaitCPU(cancelCh)
}

// awaitCPU gives new handshakes a lower priority than work in progress. Otherwise, a burst of handshakes would
// share the CPU evenly and all time out, and connected clients would consider the node unresponsive and
// reconnect as well. No slot is held during I/O, so a slow peer cannot delay others.
func (ha *Handshake) awaitCPU(cancelCh <-chan struct{}) error {
	h := ha.limiter
	if !h.acquireCPUSlot(cancelCh) {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.isNodeHost(ha.host) && h.ByKey[ha.host] <= reservedHandshakesPerHost {
			return nil // the cluster may need this connection for its quorum
		}
		ha.withdrawn = true // don't record a failure for the host
		return errTooManyHandshakes
	}
	runtime.Gosched()
	<-h.cpuSemaphore
	return nil
}

// acquireCPUSlot waits up to maxCPUWait for a slot in cpuSemaphore, and reports whether it got one. The
// caller must not hold mu.
func (h *handshakeLimiter) acquireCPUSlot(cancelCh <-chan struct{}) bool {
	select {
	case h.cpuSemaphore <- struct{}{}:
		return true
	default:
	}
	timer := h.clock.NewTimer(maxCPUWait)
	defer timer.Stop()
	select {
	case h.cpuSemaphore <- struct{}{}:
		return true
	case <-timer.Chan():
	case <-cancelCh:
	}
	return false
}

// applyRateLimit applies unknownHostRateLimit and returns how long the handshake must wait. If it also returns
// an error, the handshake is rejected after the wait.
func (ha *Handshake) applyRateLimit() (time.Duration, error) {
	h := ha.limiter
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.isKnownHost(ha.host) {
		return 0, nil
	}
	now, bucket := h.clock.Now(), &h.unknownHostBucket
	if h.isSuspectHost(ha.host) {
		bucket = &h.suspectHostBucket
	}
	if unknownHostRateLimit().RefillTime(1-bucket.Tokens(unknownHostRateLimit(), now)) > minHandshakeQueueTimeout {
		ha.withdrawn = true // don't record a failure for the host
		return minHandshakeQueueTimeout, errTooManyHandshakes
	}
	ha.chargedRateBucket = bucket
	return bucket.Take(unknownHostRateLimit(), 1, now), nil
}

// awaitCapacity waits until the host is below its handshake limit.
func (ha *Handshake) awaitCapacity(cancelCh <-chan struct{}) error {
	if ha.dequeuedCh == nil {
		return nil
	}
	h := ha.limiter
	timer := h.clock.NewTimer(minHandshakeQueueTimeout + rand.N(minHandshakeQueueTimeout))
	defer timer.Stop()
	h.mu.Lock()
	h.scheduleQueueCheck()
	h.mu.Unlock()
	select {
	case <-ha.dequeuedCh:
	case <-timer.Chan():
	case <-cancelCh:
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.startQueuedHandshakes(ha.host)
	ha.leaveQueue()
	if ha.limiterEntry == nil {
		return errTooManyHandshakes
	}
	return nil
}

// Withdraw stops counting the handshake toward the limits. Call it if the peer disconnects before any
// work was done, as a client does when another node responds first.
func (ha *Handshake) Withdraw() {
	ha.limiter.mu.Lock()
	defer ha.limiter.mu.Unlock()
	ha.withdrawn = true
	if ha.limiterEntry != nil {
		ha.limiter.uncountHandshake(ha.limiterEntry)
		ha.limiter.startQueuedHandshakes(ha.host)
	}
}

// markSucceeded marks the handshake as successful and passes its slot to the host's oldest queued handshake.
func (ha *Handshake) markSucceeded() {
	h := ha.limiter
	h.mu.Lock()
	defer h.mu.Unlock()
	if ha.ctx.Err() != nil {
		return // the connection has closed, so End may already have run
	}
	ha.succeeded = true
	if ha.chargedRateBucket != nil {
		ha.chargedRateBucket.Take(unknownHostRateLimit(), -1, h.clock.Now())
	}
	h.recordSuccess(ha.limiterEntry)
	h.startQueuedHandshakes(ha.host)
}

// startQueuedHandshakes starts as many of a host's queued handshakes as its limit allows, oldest first.
func (h *handshakeLimiter) startQueuedHandshakes(host netip.Prefix) {
	for len(h.queuesByHost[host]) > 0 {
		next := h.queuesByHost[host][0]
		next.limiterEntry = h.tryStart(host)
		if next.limiterEntry == nil {
			return
		}
		next.leaveQueue()
	}
}

// scheduleQueueCheck periodically calls startQueuedHandshakes for as long as any handshakes are queued.
func (h *handshakeLimiter) scheduleQueueCheck() {
	if h.isQueueTimerSet || len(h.queuesByHost) == 0 {
		return
	}
	h.isQueueTimerSet = true
	h.clock.AfterFunc(queueCheckInterval, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		for host := range h.queuesByHost {
			h.startQueuedHandshakes(host)
		}
		h.isQueueTimerSet = false
		h.scheduleQueueCheck()
	})
}

// End releases the connection. Call it once on close if the context passed to BeginHandshake is never canceled.
func (ha *Handshake) End() {
	h := ha.limiter
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case ha.limiterEntry == nil:
		ha.leaveQueue()
	case ha.succeeded:
		h.recordConnClosed(ha.limiterEntry)
	case ha.isAddressVerified && !ha.withdrawn: // an unverified address could be spoofed
		h.failedHosts.add(ha.host, h.clock.Now())
	}
}

// leaveQueue removes the handshake from its queue, if any. The caller must hold limiter.mu.
func (ha *Handshake) leaveQueue() {
	h := ha.limiter
	i := slices.Index(h.queuesByHost[ha.host], ha)
	if i < 0 {
		return
	}
	h.queuesByHost[ha.host] = slices.Delete(h.queuesByHost[ha.host], i, i+1)
	if len(h.queuesByHost[ha.host]) == 0 {
		delete(h.queuesByHost, ha.host)
	}
	h.queuedWeightByHost.Add(ha.host, -int64(ha.weight))
	close(ha.dequeuedCh)
}
