package client

import (
	"context"
	"fmt"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// maxRateLimitPollers is the maximum number of calls without a wait limit that can poll the same rate limiters
// at a time. Any more would overflow the server's queue and exhaust the request quota.
const maxRateLimitPollers = 1000

// rateLimitPollers limits concurrent polling of each set of rate limiters to maxRateLimitPollers calls. Additional calls
// wait in the client, in arrival order.
type rateLimitPollers struct {
	mu          sync.Mutex
	groupsByKey map[string]*pollerGroup
}

type pollerGroup struct {
	pollSlots chan struct{}
	refCount  int
}

// acquireSlot waits until a call may poll, or until ctx is done. The caller must call leave in both cases.
func (p *rateLimitPollers) acquireSlot(ctx context.Context, limits []*lockstepv1.RateLimit) (leave func(), admitted bool) {
	var name []byte
	for _, l := range limits {
		name = fmt.Appendf(name, "%q%q%d", l.GetPath(), l.GetKey(), l.GetPeriodNs())
	}
	g := p.adjustRefCount(string(name), 1)
	select {
	case g.pollSlots <- struct{}{}:
		admitted = true
	case <-ctx.Done():
	}
	return func() {
		if admitted {
			<-g.pollSlots
		}
		p.adjustRefCount(string(name), -1)
	}, admitted
}

// adjustRefCount adjusts a group's reference count, deleting the group when it reaches zero.
func (p *rateLimitPollers) adjustRefCount(name string, delta int) *pollerGroup {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.groupsByKey == nil {
		p.groupsByKey = map[string]*pollerGroup{}
	}
	g := p.groupsByKey[name]
	if g == nil {
		g = &pollerGroup{pollSlots: make(chan struct{}, maxRateLimitPollers)}
		p.groupsByKey[name] = g
	}
	g.refCount += delta
	if g.refCount == 0 {
		delete(p.groupsByKey, name)
	}
	return g
}
