package plan

import (
	"time"

	"lockstep/chaos/planfield"
)

// AcquireLease acquires a lease, writes to the resources of its locks while it is valid, and releases it.
type AcquireLease struct {
	Locks []LockRequest
	// A lease with a zero TTL never expires. Generated plans always set a TTL, because a crash would otherwise leak the locks.
	TTL time.Duration
	// The following fields have the same meaning as in Acquire.
	Priority                         int
	MaxWait, LockDelay, Timeout      time.Duration
	HoldFor, WriteInterval, ExtendTo time.Duration
	// SetValue sets a value on the first lock. CheckVersion makes the request conditional on the last version
	// that the worker saw.
	SetValue, CheckVersion bool
	// If CrashWhilePendingAfter is nonzero, the process crashes once the request has been pending for that long.
	CrashWhilePendingAfter time.Duration
	// LetExpire lets the lease expire instead of releasing it.
	LetExpire bool
	// HandOffTo optionally names a worker to hand the lease to. See AdoptLease.
	HandOffTo string
	// UseHTTP sends the requests to the HTTP API, if the target has one.
	UseHTTP bool
	// UseIdempotencyKey sends an Idempotency-Key header instead of a secret. It is ignored if HandOffTo is set.
	UseIdempotencyKey bool
	// OmitSecret lets the node generate the secret for an HTTP request that has no idempotency key. The
	// request cannot be retried.
	OmitSecret bool
	// If ResendRequests is set, each completed HTTP request is sent again. If the step uses the Go client
	// instead, it extends and releases the lease concurrently.
	ResendRequests bool
	// Poll makes an HTTP caller with a secret resend its request while it is queued, instead of blocking.
	Poll bool
}

// DefaultHTTPLeaseTTL is the TTL of an HTTP lease request that has none. Callers omit a TTL with this value.
const DefaultHTTPLeaseTTL = 30 * time.Second

// AdoptLease adopts a lease handed over by another worker, uses it for HoldFor, and releases it. It
// also attempts a second adoption to simulate duplicate job delivery. A lease without a TTL is
// extended instead of adopted.
type AdoptLease struct {
	// TTL replaces the lease's remaining time. If it is zero, the lease's own TTL is used.
	TTL time.Duration
	// If ExtendTo is nonzero, the adopter extends the lease with that TTL, which must not shorten it.
	ExtendTo time.Duration
	HoldFor  time.Duration
	UseHTTP  bool
	// If SendLaterRequests is set, the previous holder tries to extend and release the adopted lease, and
	// the adopter then extends it by its default TTL.
	SendLaterRequests bool
}

// ReuseLeaseSecret sends requests with the secret of the worker's previous lease, whose locks may have new
// holders. It ignores the responses.
type ReuseLeaseSecret struct{ SendAcquire, SendExtend, SendRelease, UseHTTP bool }

func (l *AcquireLease) fields() []planfield.Field {
	return []planfield.Field{
		{Name: "locks", Value: lockListValue{&l.Locks}},
		planfield.Duration("ttl", &l.TTL, 0, maxDurationFieldValue, time.Second),
		planfield.Int("priority", &l.Priority, 0, maxPriority, 0),
		durationOrForeverField("wait", &l.MaxWait, Forever),
		planfield.Duration("delay", &l.LockDelay, 0, maxDurationFieldValue, 0),
		planfield.Duration("timeout", &l.Timeout, 0, maxDurationFieldValue, 0),
		planfield.Duration("keep", &l.HoldFor, 0, maxDurationFieldValue, 0),
		planfield.Duration("act", &l.WriteInterval, 0, maxDurationFieldValue, 0),
		planfield.Duration("extend", &l.ExtendTo, 0, maxDurationFieldValue, 0),
		planfield.Bool("value", &l.SetValue), planfield.Bool("checked", &l.CheckVersion),
		planfield.Duration("dies", &l.CrashWhilePendingAfter, 0, maxDurationFieldValue, 0),
		planfield.Bool("abandons", &l.LetExpire),
		planfield.WordSpec{Ptr: &l.HandOffTo, Validate: checkWorkerFullName, SampleWords: []string{"c1/w1", "c2/w1"}}.ToField("to"),
		planfield.Bool("http", &l.UseHTTP), planfield.Bool("idempotency-keys", &l.UseIdempotencyKey),
		planfield.Bool("repeats", &l.ResendRequests),
		planfield.Bool("no-secret", &l.OmitSecret), planfield.Bool("poll", &l.Poll),
	}
}

func (a *AdoptLease) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Duration("ttl", &a.TTL, 0, maxDurationFieldValue, 0), planfield.Duration("keep", &a.HoldFor, 0, maxDurationFieldValue, 0),
		planfield.Duration("extend", &a.ExtendTo, 0, maxDurationFieldValue, 0),
		planfield.Bool("http", &a.UseHTTP), planfield.Bool("later-requests", &a.SendLaterRequests),
	}
}

func (s *ReuseLeaseSecret) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Bool("acquire", &s.SendAcquire), planfield.Bool("extend", &s.SendExtend), planfield.Bool("release", &s.SendRelease),
		planfield.Bool("http", &s.UseHTTP),
	}
}
