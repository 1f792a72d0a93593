package plan

import (
	"time"

	"lockstep/chaos/planfield"
)

// Lease acquires a lease, writes to the resources of its locks while it is valid, and releases it.
type Lease struct {
	Locks []LockRequest
	// A lease with a zero TTL never expires. Generated plans always set a TTL, because a crash would otherwise leak the locks.
	TTL time.Duration
	// The following fields have the same meaning as in Acquire.
	Priority             int
	Wait, Delay, Timeout time.Duration
	Keep, Act, Extend    time.Duration
	// Value sets a value on the first lock. Checked makes the request conditional on the last version
	// that the worker saw.
	Value, Checked bool
	// If Dies is nonzero, the process crashes once the request has been pending for that long.
	Dies time.Duration
	// Abandons lets the lease expire instead of releasing it.
	Abandons bool
	// To optionally names a worker to hand the lease to. See Inherit.
	To string
	// HTTP sends the requests to the HTTP API, if the target has one.
	HTTP bool
	// IdempotencyKeys sends an Idempotency-Key header instead of a secret. It is ignored if To is set.
	IdempotencyKeys bool
	// NoSecret lets the node generate the secret for an HTTP request that has no idempotency key. The
	// request cannot be retried.
	NoSecret bool
	// If Repeats is set, each completed HTTP request is sent again. If the step uses the Go client
	// instead, it extends and releases the lease concurrently.
	Repeats bool
}

// Inherit adopts a lease handed over by another worker, uses it for Keep, and releases it. It also attempts a
// second adoption to simulate duplicate job delivery. A lease without a TTL is extended instead of adopted.
type Inherit struct {
	// TTL replaces the lease's remaining time. If it is zero, the lease's own TTL is used.
	TTL  time.Duration
	Keep time.Duration
	HTTP bool
}

// Reuse sends requests with the secret of the worker's previous lease, whose locks may have new
// holders. It ignores the responses.
type Reuse struct{ Acquire, Extend, Release, HTTP bool }

func (a *Lease) fields() []planfield.Field {
	return []planfield.Field{
		{Name: "locks", Value: requested{&a.Locks}},
		planfield.Duration("ttl", &a.TTL, 0, maxDuration, time.Second),
		planfield.Count("priority", &a.Priority, 0, maxPriority, 0),
		bound("wait", &a.Wait, Forever),
		planfield.Duration("delay", &a.Delay, 0, maxDuration, 0),
		planfield.Duration("timeout", &a.Timeout, 0, maxDuration, 0),
		planfield.Duration("keep", &a.Keep, 0, maxDuration, 0),
		planfield.Duration("act", &a.Act, 0, maxDuration, 0),
		planfield.Duration("extend", &a.Extend, 0, maxDuration, 0),
		planfield.Yes("value", &a.Value), planfield.Yes("checked", &a.Checked),
		planfield.Duration("dies", &a.Dies, 0, maxDuration, 0),
		planfield.Yes("abandons", &a.Abandons),
		planfield.Word{At: &a.To, Valid: checkWorker, Samples: []string{"c1/w1", "c2/w1"}}.Named("to"),
		planfield.Yes("http", &a.HTTP), planfield.Yes("idempotency-keys", &a.IdempotencyKeys), planfield.Yes("repeats", &a.Repeats),
		planfield.Yes("no-secret", &a.NoSecret),
	}
}

func (a *Inherit) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Duration("ttl", &a.TTL, 0, maxDuration, 0), planfield.Duration("keep", &a.Keep, 0, maxDuration, 0),
		planfield.Yes("http", &a.HTTP),
	}
}

func (a *Reuse) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Yes("acquire", &a.Acquire), planfield.Yes("extend", &a.Extend), planfield.Yes("release", &a.Release),
		planfield.Yes("http", &a.HTTP),
	}
}
