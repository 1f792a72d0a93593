package client

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// maxProbeBackoffExp is the number of attempts after which the probe backoff stops growing, so that
// recovery is detected quickly.
const maxProbeBackoffExp = 5

// circuitBreaker is a link's circuit breaker. When requests stall, it sends a probe, and only opens
// if the probe also stalls. The probe is retried like any other call, so application requests are
// never used to test for recovery.
type circuitBreaker struct {
	requestTimeout time.Duration
	// stalledFor is how long calls have been waiting since the last response from a leader. It sums nominal sweep
	// intervals so that process pauses are not counted. stalledFor and probe are guarded by clusterLink.mu.
	stalledFor time.Duration
	probe      *breakerProbe
	// openErr is nil while the breaker is closed.
	openErr atomic.Pointer[Error]
}

// check returns an error if the breaker is open and the caller's wait limit or context deadline is
// shorter than the request timeout. All other callers wait for the cluster to recover.
func (b *circuitBreaker) check(ctx context.Context, op, path string, wait time.Duration) error {
	open := b.openErr.Load()
	if open == nil {
		return nil
	}
	timeout := cmp.Or(b.requestTimeout, math.MaxInt64)
	deadline, hasDeadline := ctx.Deadline()
	shortContext := hasDeadline && clockwork.NewRealClock().Until(deadline) < timeout // contexts use the system clock
	shortWait := wait != noWaitLimit && wait < timeout
	if !shortContext && !shortWait {
		return nil
	}
	return withOp(op, path, open)
}

// checkBreakers checks the breakers on all links, for an acquire that has not been assigned a link yet.
func (c *Cluster) checkBreakers(ctx context.Context, path string, wait time.Duration) error {
	for _, l := range c.links {
		if err := l.breaker.check(ctx, "acquire", path, wait); err != nil {
			return err
		}
	}
	return nil
}

func (b *circuitBreaker) closeLocked() {
	if b.stalledFor != 0 {
		b.stalledFor = 0
		b.openErr.Store(nil)
	}
}

func (l *clusterLink) closeBreaker() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.breaker.closeLocked()
}

// recordStall records that calls have been waiting for a leader for another sweep interval.
func (l *clusterLink) recordStall(elapsed time.Duration) {
	timeout, b := l.cluster.cfg.BreakerTimeout, &l.breaker
	l.mu.Lock()
	b.stalledFor += elapsed
	var send *breakerProbe
	opened := false
	// Probe early so that bypassStalledRelay does not abandon the preferred node when the whole cluster is slow.
	checksRelay := (l.cluster.cfg.PreferEndpoints || l.prefersNearest) && b.stalledFor >= l.cluster.cfg.ResponseTimeout/2
	switch {
	case l.closed || !checksRelay && (timeout == 0 || b.stalledFor < timeout/3):
	case b.probe == nil || b.probe.done:
		send = newBreakerProbe()
		b.probe = send
	case timeout > 0 && b.stalledFor >= timeout:
		cause := newUnavailableError(cmp.Or(l.lastConnErr, b.probe.lastErr))
		cause.Reason = ReasonCircuitOpen
		opened = b.openErr.Swap(cause) == nil
	}
	l.mu.Unlock()
	if send != nil {
		l.submit(&send.rpcCall)
	}
	if opened {
		l.cluster.log.Warn("circuit breaker opened; calls with short timeouts will fail fast until the cluster recovers", "link", l.index)
	}
}

// breakerProbe is a ListMembers call, the cheapest request that requires a quorum and is allowed for
// every principal.
type breakerProbe struct{ rpcCall }

func newBreakerProbe() *breakerProbe {
	p := new(breakerProbe)
	p.handler = p
	p.frame.Body = &lockstepv1.ClientFrame_ListMembers{ListMembers: &lockstepv1.ListMembers{}}
	return p
}

// onResponse implements responseHandler. dispatchResponse has already closed the breaker.
func (p *breakerProbe) onResponse(_ *rpcCall, _ *lockstepv1.NodeFrame, err error) {
	if err == nil {
		p.link.endOutageBackoffs()
	}
}

// endOutageBackoffs retries the calls that failed during an outage. Their backoff could otherwise outlast
// the outage by BackoffMax. Calls that exceeded a quota keep waiting.
func (l *clusterLink) endOutageBackoffs() {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.cluster.clock().Now()
	for _, c := range l.unsentCalls {
		if p, ok := errors.AsType[*problemError](c.lastErr); ok && p.code != lockstepv1.Code_CODE_RESOURCE_EXHAUSTED {
			c.retryAt = now
		}
	}
	l.flushUnsentLocked(now)
}

// onTimeout implements responseHandler.
func (*breakerProbe) onTimeout(*rpcCall) bool { return false }

// provesAvailability reports whether a response proves that the cluster is available. Quota errors are not
// treated as outages.
func (c *rpcCall) provesAvailability(p *lockstepv1.Problem) bool {
	if p == nil {
		return c.needsLeader() && c.frame.GetBindSession() == nil // binding does not require a quorum
	}
	action, _ := classifyProblem(p)
	_, probes := c.handler.(*breakerProbe)
	return probes && (action == actionFail || p.GetCode() == lockstepv1.Code_CODE_RESOURCE_EXHAUSTED)
}
