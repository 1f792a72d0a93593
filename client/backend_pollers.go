package client

import (
	"context"
	"fmt"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// maxPollers is the maximum number of calls without a wait limit that can poll the same rate limiters
// at a time. Any more would overflow the server's queue and exhaust the request quota.
const maxPollers = 1000

// pollers limits concurrent polling of each set of rate limiters to maxPollers calls. Additional calls
// wait in the client, in arrival order.
type pollers struct {
	mu     sync.Mutex
	groups map[string]*pollerGroup
}

type pollerGroup struct {
	polling chan struct{}
	calls   int
}

// enter waits until a call may poll, or until ctx is done. The caller must call leave in both cases.
func (p *pollers) enter(ctx context.Context, limits []*lockstepv1.RateLimit) (leave func(), admitted bool) {
	var name []byte
	for _, l := range limits {
		name = fmt.Appendf(name, "%q%q%d", l.GetPath(), l.GetKey(), l.GetPeriodNs())
	}
	g := p.count(string(name), 1)
	select {
	case g.polling <- struct{}{}:
		admitted = true
	case <-ctx.Done():
	}
	return func() {
		if admitted {
			<-g.polling
		}
		p.count(string(name), -1)
	}, admitted
}

// count adjusts a group's reference count, deleting the group when it reaches zero.
func (p *pollers) count(name string, delta int) *pollerGroup {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.groups == nil {
		p.groups = map[string]*pollerGroup{}
	}
	g := p.groups[name]
	if g == nil {
		g = &pollerGroup{polling: make(chan struct{}, maxPollers)}
		p.groups[name] = g
	}
	g.calls += delta
	if g.calls == 0 {
		delete(p.groups, name)
	}
	return g
}
