package workload

import (
	"cmp"
	"context"
	"time"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/linearizability/history"
)

// LeaseHandle abstracts client.Lease. Implementations only need to set Session, Token and Floor in their grants.
type LeaseHandle interface {
	Grants() []client.GrantInfo
	HeldUntil() time.Time
	Extend(ctx context.Context, ttl time.Duration) error
	Release(ctx context.Context) error
}

// newLeaseHandle creates a lease handle without contacting the cluster.
func (p *clientProcess) newLeaseHandle(lease workerLease) LeaseHandle {
	if lease.AcquireCall.HTTP {
		return &httpLease{httpClient: p.httpClientFor(lease.AcquireCall.Cluster), lease: lease}
	}
	return p.client.Lease(lease.Secret)
}

// requestLeaseAdoption adopts a lease. It returns Go client errors, even over HTTP.
func (p *clientProcess) requestLeaseAdoption(ctx context.Context, lease workerLease, ttl time.Duration) (LeaseHandle, error) {
	if lease.AcquireCall.HTTP {
		l := &httpLease{httpClient: p.httpClientFor(lease.AcquireCall.Cluster), lease: lease}
		return l, l.adopt(ctx, ttl)
	}
	return p.client.AdoptLease(ctx, lease.Secret, ttl)
}

// requestLease acquires a lease. It returns Go client errors, even over HTTP.
func (p *clientProcess) requestLease(ctx context.Context, lease workerLease) (LeaseHandle, error) {
	c := lease.AcquireCall
	if c.HTTP {
		l := &httpLease{httpClient: p.httpClientFor(lease.AcquireCall.Cluster), lease: lease}
		return l, l.acquire(ctx)
	}
	r := client.LeaseRequest{Path: c.Path, TTL: cmp.Or(c.Hold, client.NoTTL), Value: []byte(c.Data), Secret: lease.Secret}
	if c.CheckVersion {
		r.IfVersion = new(client.Version(c.IfVersion))
	}
	for _, lock := range c.AdditionalLocks.Items() {
		r.AdditionalLocks = append(r.AdditionalLocks, client.LockRequest{
			Path: lock.Path, Mode: client.Mode(lock.Mode), Permits: lock.Permits, TotalPermits: lock.TotalPermits,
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
