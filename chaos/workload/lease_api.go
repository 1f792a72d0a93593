package workload

import (
	"cmp"
	"context"
	"time"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/linearizability/history"
)

// Lease abstracts client.Lease. Implementations only need to set Session, Token and Floor in their grants.
type Lease interface {
	Grants() []client.GrantInfo
	HeldUntil() time.Time
	Extend(ctx context.Context, ttl time.Duration) error
	Release(ctx context.Context) error
}

// handleOn creates a lease handle without contacting the cluster.
func (p *process) handleOn(t leaseUse) Lease {
	if t.Call.HTTP {
		return &httpLease{httpClient: p.httpIn(t.Call.Cluster), use: t}
	}
	return p.client.Lease(t.Secret)
}

// requestAdoption adopts a lease. It returns Go client errors, even over HTTP.
func (p *process) requestAdoption(ctx context.Context, t leaseUse, ttl time.Duration) (Lease, error) {
	if t.Call.HTTP {
		l := &httpLease{httpClient: p.httpIn(t.Call.Cluster), use: t}
		return l, l.adopt(ctx, ttl)
	}
	return p.client.AdoptLease(ctx, t.Secret, ttl)
}

// requestLease acquires a lease. It returns Go client errors, even over HTTP.
func (p *process) requestLease(ctx context.Context, t leaseUse) (Lease, error) {
	c := t.Call
	if c.HTTP {
		l := &httpLease{httpClient: p.httpIn(t.Call.Cluster), use: t}
		return l, l.acquire(ctx)
	}
	r := client.LeaseRequest{Path: c.Path, TTL: cmp.Or(c.Hold, client.NoTTL), Value: []byte(c.Data), Secret: t.Secret}
	if c.CheckVersion {
		r.IfVersion = new(client.Version(c.IfVersion))
	}
	for _, w := range c.AdditionalLocks.Items() {
		r.AdditionalLocks = append(r.AdditionalLocks, client.LockRequest{
			Path: w.Path, Mode: client.Mode(w.Mode), Permits: w.Permits, TotalPermits: w.TotalPermits,
		})
	}
	mode := client.WithMode(client.Mode(c.Mode))
	if c.Mode == history.Permit {
		mode = client.WithPermits(c.Permits, c.TotalPermits)
	}
	options := []client.LockOption{mode, client.WithLockDelay(c.LockDelay), client.WithPriority(c.Priority)}
	if c.Wait != plan.Forever {
		options = append(options, client.WithWait(c.Wait))
	}
	return p.client.AcquireLease(ctx, r, options...)
}
