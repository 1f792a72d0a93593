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
func (hs *Handshake) AwaitAdmission(cancelCh <-chan struct{}) error {
	if err := hs.awaitCapacity(cancelCh); err != nil {
		return err
	}
	wait, err := hs.applyRateLimit()
	if wait > 0 {
		timer := hs.limiter.clock.NewTimer(wait)
		defer timer.Stop()
		select {
		case <-timer.Chan():
		case <-cancelCh:
		}
	}
	if err != nil {
		return err
	}
	return hs.awaitCPU(cancelCh)
}

// awaitCPU gives new handshakes a lower priority than work in progress. Otherwise, a burst of handshakes would
// share the CPU evenly and all time out, and connected clients would consider the node unresponsive and
// reconnect as well. No slot is held during I/O, so a slow peer cannot delay others.
func (hs *Handshake) awaitCPU(cancelCh <-chan struct{}) error {
	h := hs.limiter
	if !h.acquireCPUSlot(cancelCh) {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.isNodeHost(hs.host) && h.ByKey[hs.host] <= reservedHandshakesPerHost {
			return nil // the cluster may need this connection for its quorum
		}
		hs.withdrawn = true // don't record a failure for the host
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
func (hs *Handshake) applyRateLimit() (time.Duration, error) {
	h := hs.limiter
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.isKnownHost(hs.host) {
		return 0, nil
	}
	now, bucket := h.clock.Now(), &h.unknownHostBucket
	if h.isSuspectHost(hs.host) {
		bucket = &h.suspectHostBucket
	}
	if unknownHostRateLimit().RefillTime(1-bucket.Tokens(unknownHostRateLimit(), now)) > minHandshakeQueueTimeout {
		hs.withdrawn = true // don't record a failure for the host
		return minHandshakeQueueTimeout, errTooManyHandshakes
	}
	hs.chargedRateBucket = bucket
	return bucket.Take(unknownHostRateLimit(), 1, now), nil
}

// awaitCapacity waits until the host is below its handshake limit.
func (hs *Handshake) awaitCapacity(cancelCh <-chan struct{}) error {
	if hs.dequeuedCh == nil {
		return nil
	}
	h := hs.limiter
	timer := h.clock.NewTimer(minHandshakeQueueTimeout + rand.N(minHandshakeQueueTimeout))
	defer timer.Stop()
	h.mu.Lock()
	h.scheduleQueueCheck()
	h.mu.Unlock()
	select {
	case <-hs.dequeuedCh:
	case <-timer.Chan():
	case <-cancelCh:
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.startQueuedHandshakes(hs.host)
	hs.leaveQueue()
	if hs.limiterEntry == nil {
		return errTooManyHandshakes
	}
	return nil
}

// Withdraw stops counting the handshake toward the limits. Call it if the peer disconnects before any
// work was done, as a client does when another node responds first.
func (hs *Handshake) Withdraw() {
	hs.limiter.mu.Lock()
	defer hs.limiter.mu.Unlock()
	hs.withdrawn = true
	if hs.limiterEntry != nil {
		hs.limiter.uncountHandshake(hs.limiterEntry)
		hs.limiter.startQueuedHandshakes(hs.host)
	}
}

// markSucceeded marks the handshake as successful and passes its slot to the host's oldest queued handshake.
func (hs *Handshake) markSucceeded() {
	h := hs.limiter
	h.mu.Lock()
	defer h.mu.Unlock()
	if hs.ctx.Err() != nil {
		return // the connection has closed, so End may already have run
	}
	hs.succeeded = true
	if hs.chargedRateBucket != nil {
		hs.chargedRateBucket.Take(unknownHostRateLimit(), -1, h.clock.Now())
	}
	h.recordSuccess(hs.limiterEntry)
	h.startQueuedHandshakes(hs.host)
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
func (hs *Handshake) End() {
	h := hs.limiter
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case hs.limiterEntry == nil:
		hs.leaveQueue()
	case hs.succeeded:
		h.recordConnClosed(hs.limiterEntry)
	case hs.isAddressVerified && !hs.withdrawn: // an unverified address could be spoofed
		h.failedHosts.add(hs.host, h.clock.Now())
	}
}

// leaveQueue removes the handshake from its queue, if any. The caller must hold limiter.mu.
func (hs *Handshake) leaveQueue() {
	h := hs.limiter
	i := slices.Index(h.queuesByHost[hs.host], hs)
	if i < 0 {
		return
	}
	h.queuesByHost[hs.host] = slices.Delete(h.queuesByHost[hs.host], i, i+1)
	if len(h.queuesByHost[hs.host]) == 0 {
		delete(h.queuesByHost, hs.host)
	}
	h.queuedWeightByHost.Add(hs.host, -int64(hs.weight))
	close(hs.dequeuedCh)
}
