package ratelimit

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

const (
	// MaxCharges is the maximum number of limiters in one TakeAll call.
	MaxCharges = 8
	// Forever can be passed as a wait to block until the context is done.
	Forever time.Duration = 1<<63 - 1

	opRateLimit = "rate limit"

	// Keys longer than maxUnhashedKeyLen are hashed, so that untrusted input cannot make a request too large.
	maxUnhashedKeyLen = 1024
	hashedKeyPrefix   = "lockstep-sha256:"

	// maxFinalPollMargin is the maximum time reserved for the last poll before the context's deadline.
	maxFinalPollMargin = 250 * time.Millisecond
)

// Limiter is a handle for one token bucket. It is immutable and safe for concurrent use.
type Limiter struct {
	client      *client.Client
	path, key   string
	rate, burst int
	period      time.Duration
}

// Option configures a Limiter.
type Option func(*Limiter)

// WithBurst sets the bucket size, which is the maximum number of permits that can accumulate. It
// defaults to the rate.
func WithBurst(n int) Option { return func(l *Limiter) { l.burst = n } }

// New returns a limiter that allows rate permits per period. It does not contact the cluster, so
// invalid settings are reported on first use.
//
// A bucket is identified by its path, key and period, so limits with different periods are enforced
// independently. To change a limit, create a limiter with a new rate or burst. Permits that were already
// consumed still count against it, unless the period changes too.
func New(c *client.Client, path string, rate int, period time.Duration, opts ...Option) *Limiter {
	l := &Limiter{client: c, path: path, rate: rate, burst: rate, period: period}
	for _, set := range opts {
		set(l)
	}
	return l
}

// ForKey returns a limiter with the same settings and a separate bucket for key, which can be any
// string. The empty key is the bucket that New returns.
//
// Each bucket counts toward a quota until it has refilled. A flood of invented keys can therefore make
// calls for other keys fail with [client.ReasonLimit], but does not affect limiters without a key.
func (l *Limiter) ForKey(key string) *Limiter {
	if len(key) > maxUnhashedKeyLen || strings.HasPrefix(key, hashedKeyPrefix) {
		key = fmt.Sprintf("%s%x", hashedKeyPrefix, sha256.Sum256([]byte(key)))
	}
	keyed := *l
	keyed.key = key
	return &keyed
}

// Result is the outcome of a rate limit request.
type Result struct {
	// Allowed reports whether the request was allowed. A denied request consumes no permits.
	Allowed bool
	// Remaining is the number of permits left in the most constrained limiter.
	Remaining int
	// RetryAfter is how long until a denied request would be allowed, assuming no other callers.
	RetryAfter time.Duration
}

// Allow consumes n permits if they are available now, and reports whether it did. It returns the same
// errors as [TakeAll].
func (l *Limiter) Allow(ctx context.Context, n int) (bool, error) {
	result, err := l.Take(ctx, n, 0 /* wait */)
	return result.Allowed, err
}

// Wait blocks until n permits are available and consumes them. Callers are served in arrival order. If
// the wait would exceed ctx's deadline, Wait immediately returns [client.ErrTimeout] with
// [client.ReasonRateLimited]. Other errors are the same as for [TakeAll].
func (l *Limiter) Wait(ctx context.Context, n int) error {
	result, err := l.Take(ctx, n, Forever)
	if err != nil || result.Allowed {
		return err
	}
	return &client.Error{
		Op: opRateLimit, Path: l.path, Err: client.ErrTimeout, Reason: client.ReasonRateLimited, RetryAfter: result.RetryAfter,
	}
}

// Take is like [TakeAll], but consumes n permits from a single limiter.
func (l *Limiter) Take(ctx context.Context, n int, wait time.Duration) (Result, error) {
	return TakeAll(ctx, wait, l.Cost(n))
}

// Charge is a number of permits to take from one limiter. Create one with [Limiter.Cost].
type Charge struct {
	limiter *Limiter
	cost    int
}

// Cost returns a charge of n permits, for [TakeAll].
func (l *Limiter) Cost(n int) Charge { return Charge{limiter: l, cost: n} }

// TakeAll applies all of the charges atomically. The limiters must be distinct and belong to the same
// client and cluster. The request is denied immediately if the permits would not be available within
// wait or before ctx's deadline. A denial is not an error, so check Result.Allowed.
//
// Errors:
//   - client.ErrInvalid: a setting is out of range, or a cost is not between 1 and the burst size.
//   - client.ErrTimeout: ctx was done during the wait.
//   - client.ErrUnavailable: the cluster is down, or has no capacity for another limiter
//     (client.ReasonLimit). If the error also matches client.ErrOutcomeUnknown, the permits may
//     have been consumed.
//   - client.ErrNotPermitted: the client does not have the acquire permission.
func TakeAll(ctx context.Context, wait time.Duration, charges ...Charge) (Result, error) {
	limits, err := chargesToProto(charges)
	if err != nil {
		return Result{}, err
	}
	if deadline, ok := ctx.Deadline(); ok {
		// Reserve time for the response. Under overload, waiters are served close to their deadlines, and
		// would otherwise be charged just after timing out.
		left := clockwork.NewRealClock().Until(deadline) // contexts use the system clock
		wait = min(wait, left-min(left/10, maxFinalPollMargin))
	}
	wait = max(wait, 0)
	if wait == Forever {
		wait = -1
	}
	decision, err := clientapi.Of(charges[0].limiter.client).TakePermits(ctx, limits, wait)
	return resultFromProto(decision), err
}

// resultFromProto converts a decision, which is nil after an error.
func resultFromProto(d *lockstepv1.RateDecision) Result {
	return Result{Allowed: d.GetAllowed(), Remaining: int(d.GetRemaining()), RetryAfter: time.Duration(d.GetRetryAfterNs())}
}

// Peek reads the limiter without consuming permits or creating a bucket. The result's Allowed and
// RetryAfter describe a request for one permit, which another caller may take first. Peek never waits
// for permits, and otherwise returns the same errors as [TakeAll].
func (l *Limiter) Peek(ctx context.Context) (Result, error) {
	limits, err := chargesToProto([]Charge{l.Cost(1)})
	if err != nil {
		return Result{}, err
	}
	api := clientapi.Of(l.client)
	m := &lockstepv1.TakePermits{Limits: limits, RequestId: api.NewNonce(), Peek: true}
	frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_TakePermits{TakePermits: m}}
	response, err := api.SendRouted(ctx, "read rate limit", l.path, frame)
	return resultFromProto(response.GetRateDecision()), err
}

// Reset refills the bucket. It does not affect other keys or periods.
func (l *Limiter) Reset(ctx context.Context) error {
	if err := l.checkPath(); err != nil {
		return err
	}
	api := clientapi.Of(l.client)
	m := &lockstepv1.ResetLimiter{Path: l.path, BinaryKey: []byte(l.key), RequestId: api.NewNonce()}
	m.PeriodMs = uint64(max(l.period+time.Millisecond-1, 0) / time.Millisecond) // rounded up, as the server does
	frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ResetLimiter{ResetLimiter: m}}
	_, err := api.SendRouted(ctx, "reset rate limit", l.path, frame)
	return err
}

// chargesToProto converts charges to protobuf messages, rejecting any that cannot be encoded. The server
// validates the rest.
func chargesToProto(charges []Charge) ([]*lockstepv1.RateLimit, error) {
	if len(charges) == 0 || len(charges) > MaxCharges {
		return nil, newInvalidError("expected 1 to %d charges, got %d", MaxCharges, len(charges))
	}
	limits := make([]*lockstepv1.RateLimit, len(charges))
	for i, charge := range charges {
		l := charge.limiter
		if err := l.checkPath(); err != nil {
			return nil, err
		}
		if l.client != charges[0].limiter.client {
			return nil, newInvalidError("limiters that are charged together must use the same client")
		}
		if min(l.rate, l.burst, charge.cost) < 1 {
			return nil, newInvalidError("the rate (%d), burst (%d) and cost (%d) of %s must be positive", l.rate, l.burst, charge.cost, l.path)
		}
		limits[i] = &lockstepv1.RateLimit{
			Path: l.path, Key: []byte(l.key), Rate: uint64(l.rate), PeriodNs: int64(l.period), Burst: uint64(l.burst), Cost: uint64(charge.cost),
		}
	}
	return limits, nil
}

func (l *Limiter) checkPath() error {
	return clientapi.Of(l.client).CheckString(opRateLimit, "the path", l.path)
}

func newInvalidError(format string, args ...any) error {
	return &client.Error{Op: opRateLimit, Err: client.ErrInvalid, Detail: fmt.Sprintf(format, args...)}
}
