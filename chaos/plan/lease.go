package plan

import (
	"time"

	"lockstep/chaos/planfield"
)

// Lease acquires a lease, writes to the resources of its locks while it is valid, and releases it.
type Lease struct {
	Locks []LockRequest
	// TTL 0 means none. The locks then stay taken if the process dies, so no drawn plan has that.
	TTL time.Duration
	// The next fields are as in Acquire.
	Priority             int
	Wait, Delay, Timeout time.Duration
	Keep, Act, Extend    time.Duration
	// Value gives the first lock a value. Checked requires the version of its value that the worker knows.
	Value, Checked bool
	// Dies crashes the process if the request is still unanswered after so long; 0 means never.
	Dies time.Duration
	// Abandons lets the lease run out instead of releasing it.
	Abandons bool
	// To is the worker that gets the secret instead, for its next Inherit. It may be empty.
	To string
	// HTTP sends the requests to the HTTP API, if the target has one.
	HTTP bool
	// IdempotencyKeys gives HTTP requests that header, and Acquire no secret. A lease that is passed on has a secret.
	IdempotencyKeys bool
	// NoSecret lets the node generate the secret of an HTTP request without that header. Such a request cannot be repeated.
	NoSecret bool
	// Repeats sends each HTTP request again after its response. The Go client extends the lease once more, during its release.
	Repeats bool
}

// Inherit takes the secret that another worker has passed on, adopts the lease, acts under it for Keep, and releases it.
// It also tries a second adoption, as if the job had been delivered twice. A lease without a TTL is only extended.
type Inherit struct {
	Keep time.Duration
	HTTP bool
}

// Reuse sends requests with the secret of the worker's last lease, whose locks others may have by now. It acts on no response.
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
	return []planfield.Field{planfield.Duration("keep", &a.Keep, 0, maxDuration, 0), planfield.Yes("http", &a.HTTP)}
}

func (a *Reuse) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Yes("acquire", &a.Acquire), planfield.Yes("extend", &a.Extend), planfield.Yes("release", &a.Release),
		planfield.Yes("http", &a.HTTP),
	}
}
