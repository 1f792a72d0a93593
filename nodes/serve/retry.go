package serve

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
)

const (
	// RetryTimeout is how long RetryPolicy.Do keeps trying after the first failure. An election
	// usually takes less.
	RetryTimeout = 2 * time.Second
	// MinRetryInterval is the minimum pause between two attempts.
	MinRetryInterval = 20 * time.Millisecond
)

// RetryPolicy retries a gateway request across leader changes and tracks whether its outcome is in doubt.
type RetryPolicy struct {
	Clock clockwork.Clock
	// Deadline is the time after which no new attempt is started. It does not interrupt a running attempt.
	Deadline time.Time
	// ExtraRetryCodes lists additional codes to retry. Lost responses and CODE_NO_LEADER are always retried.
	ExtraRetryCodes []lockstepv1.Code
	// ReadOnly means that the request changes nothing, so its outcome is never in doubt.
	ReadOnly bool
}

// Do calls attempt until it succeeds, fails permanently or times out, or ctx is canceled. attempt must
// send the same request each time, replace the Caller if it was closed, and return the results of
// HandleRequest. inDoubt is true if an earlier attempt may have taken effect.
//
// After a lost response, only a successful retry can establish the outcome, so Do reports any failure
// as an *InDoubtError. This includes rejections, because the first attempt may have succeeded just
// before the principal lost a permission. Otherwise Do returns a *RejectionError or the last attempt's
// error, and the request had no effect.
func (r RetryPolicy) Do(ctx context.Context, attempt func(inDoubt bool) (*lockstepv1.NodeFrame, error)) (*lockstepv1.NodeFrame, error) {
	inDoubt := false
	for {
		response, err := attempt(inDoubt)
		if rejection := response.GetRejection(); rejection != nil {
			err = &RejectionError{rejection}
		}
		if err == nil {
			return response, nil
		}
		if isOutcomeUnknown(err) && !r.ReadOnly {
			inDoubt = true
		}
		if limit := r.Clock.Now().Add(RetryTimeout); limit.Before(r.Deadline) { // only the first failure can move the deadline
			r.Deadline = limit
		}
		if r.IsRetryable(err) && r.backOff(ctx, err) {
			continue
		}
		if inDoubt {
			return nil, &InDoubtError{LastErr: err}
		}
		return nil, err
	}
}

// IsRetryable reports whether Do would retry after err, time permitting.
func (r RetryPolicy) IsRetryable(err error) bool {
	code := ProblemOf(err).GetCode()
	return isOutcomeUnknown(err) || code == lockstepv1.Code_CODE_NO_LEADER || slices.Contains(r.ExtraRetryCodes, code)
}

// isOutcomeUnknown reports whether a request may have taken effect although HandleRequest returned err.
func isOutcomeUnknown(err error) bool {
	if p := ProblemOf(err); p != nil {
		return p.GetCode() == lockstepv1.Code_CODE_UNKNOWN_OUTCOME
	}
	return errors.Is(err, ErrCallerClosed) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// backOff waits before the next attempt. It returns false if ctx is canceled, or if the wait would leave no time for that attempt.
func (r RetryPolicy) backOff(ctx context.Context, err error) bool {
	wait := max(MinRetryInterval, time.Duration(ProblemOf(err).GetRetryAfterNs()))
	if r.Clock.Until(r.Deadline) < wait+MinRetryInterval {
		return false
	}
	select {
	case <-r.Clock.After(wait):
		return true
	case <-ctx.Done():
		return false
	}
}
