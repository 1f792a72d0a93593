package workload

import (
	"cmp"
	"context"
	"time"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/linearizability/history"
)

// Leases is a way to ask for leases. Its errors are those of package client.
type Leases interface {
	// Acquire makes a call of history.OpAcquireLease.
	Acquire(ctx context.Context, secret string, c history.Call) (Lease, error)
	// Lease returns a new handle, and asks nothing.
	Lease(secret string) Lease
}

// Lease is a handle like client.Lease. Its grants need only Session, Token and Floor.
type Lease interface {
	Grants() []client.GrantInfo
	HeldUntil() time.Time
	Extend(ctx context.Context, ttl time.Duration) error
	Release(ctx context.Context) error
}

// leases returns the way that a call takes.
func (p *process) leases(c history.Call) Leases {
	if c.HTTP {
		return p.deps.HTTP
	}
	return clientLeases{p.client}
}

// clientLeases are the Leases of the Go client.
type clientLeases struct{ client *client.Client }

func (l clientLeases) Lease(secret string) Lease { return l.client.Lease(secret) }

func (l clientLeases) Acquire(ctx context.Context, secret string, c history.Call) (Lease, error) {
	r := client.LeaseRequest{Path: c.Path, TTL: cmp.Or(c.Hold, client.NoTTL), Value: []byte(c.Data), Secret: secret}
	if c.Checked {
		r.IfVersion = new(client.Version(c.Version))
	}
	for _, w := range c.And.Items() {
		r.And = append(r.And, client.LockRequest{Path: w.Path, Mode: client.Mode(w.Mode), Permits: w.Permits, Of: w.Of})
	}
	mode := client.WithMode(client.Mode(c.Mode))
	if c.Mode == history.Permit {
		mode = client.WithPermits(c.Permits, c.Of)
	}
	options := []client.LockOption{mode, client.WithLockDelay(c.Delay), client.WithPriority(c.Priority)}
	if c.Wait != plan.Forever {
		options = append(options, client.WithWait(c.Wait))
	}
	return l.client.AcquireLease(ctx, r, options...)
}
