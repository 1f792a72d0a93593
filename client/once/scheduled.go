package once

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/client"
	"lockstep/internal/clientapi"
)

const (
	// defaultResolveTimeout is how long to wait for a cluster that has not reported the next scheduled time yet.
	defaultResolveTimeout = time.Hour
	// maxLateStartDelay is how soon a run must start if the call was made after the next scheduled time.
	maxLateStartDelay = 10 * time.Second
	// maxLockWait is the longest lock wait that the server accepts.
	maxLockWait = 30 * 24 * time.Hour
	// serverTimeoutMargin is the extra time for the server to report a timeout.
	serverTimeoutMargin = 3 * time.Second
)

// DoScheduled is like [Do], but uses the most recent scheduled time as the run ID. It does not schedule
// anything, so call it from your scheduler.
//
// It waits for the cluster and the lock until the next scheduled time, or for one hour if the cluster is
// unavailable from the start. A run that is delayed past the next scheduled time fails with
// client.ErrTimeout. If that time has already passed, the call does not wait for the lock. To set another
// limit, pass client.WithWait to [WithLock]. The wait also ends when ctx is done.
//
// It logs a warning if it skips a run more than 5 minutes after its scheduled time, because the schedule
// or time zone may be wrong.
func DoScheduled(ctx context.Context, c *client.Client, path string, s Schedule, job Job, opts ...Option) (ran bool, err error) {
	api := clientapi.Of(c)
	start := api.Now()
	if s.StartTime.IsZero() {
		s.StartTime = start
	}
	wait, hasWait := api.WaitLimit(newJobOptions(opts).lockOptions)
	if !hasWait {
		wait = defaultResolveTimeout
	}
	deadline := start.Add(wait)
	var status Status
	err = retryUntil(ctx, c, deadline, func(ctx context.Context, _ func() bool) (err error) {
		status, err = Resolve(ctx, c, path, s)
		return err
	})
	if err != nil {
		return false, err
	}
	if !hasWait {
		deadline = start.Add(min(status.NextTime.Sub(start), maxLockWait))
	}
	startDeadline := deadline
	if !deadline.After(start) {
		startDeadline = start.Add(maxLateStartDelay)
	}
	var wasGranted bool
	attempt := func(ctx context.Context, endWait func() bool) (err error) {
		limited := append(slices.Clip(opts), WithLock(client.WithWait(max(deadline.Sub(api.Now()), 0))))
		ran, err = runUnderLock(ctx, c, path, status, job, limited, func() error {
			wasGranted = true
			// The server's wait limit excludes outages, so a grant can arrive much later.
			if isInTime := endWait(); !isInTime || !hasWait && api.Now().After(startDeadline) {
				detail := "not starting run " + status.ID + ": it was delayed past the next scheduled time or the wait limit"
				return &client.Error{Op: opStartRun, Path: path, Err: client.ErrTimeout, Detail: detail}
			}
			return nil
		})
		return err
	}
	for tries := 0; ; tries++ {
		wasGranted = false
		err = retryUntil(ctx, c, deadline, attempt)
		isLostBeforeStart := wasGranted && !ran && errors.Is(err, client.ErrLost)
		if !isLostBeforeStart || !api.Now().Before(deadline) || !c.Backoff(ctx, tries) {
			break
		}
	}
	if err == nil && !ran && status.SkipWarning != "" {
		api.Warn(status.SkipWarning, "path", path)
	}
	return ran, err
}

// retryUntil calls attempt until it fails for a reason other than an outage, or the deadline passes.
// Shortly after the deadline, it cancels the attempt's context. An attempt can prevent both the
// cancellation and further retries by calling endWait, which returns false if it is too late.
func retryUntil(ctx context.Context, c *client.Client, deadline time.Time, attempt func(context.Context, func() bool) error) error {
	api := clientapi.Of(c)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stopTimer := func() bool { return true }
	if left := deadline.Sub(api.Now()); left > 0 {
		stopTimer = api.Clock().AfterFunc(min(left, maxLockWait)+serverTimeoutMargin, func() { cancel(context.DeadlineExceeded) }).Stop
		defer stopTimer()
	}
	isWaiting := true
	endWait := func() bool {
		isWaiting = false
		return stopTimer()
	}
	for tries := 0; ; tries++ {
		err := attempt(ctx, endWait)
		if !isWaiting || !isOutage(err) || !api.Now().Before(deadline) {
			return err
		}
		if !c.Backoff(ctx, tries) {
			if cause := context.Cause(ctx); !errors.Is(err, cause) {
				return fmt.Errorf("%w: %w", err, cause)
			}
			return err
		}
	}
}

func isOutage(err error) bool {
	// ErrLost refers to an enclosing lock here.
	isPermanent := errors.Is(err, client.ErrLost) || errors.Is(err, client.ReasonLimit) || errors.Is(err, client.ReasonIncompatibleVersion)
	return client.Retryable(err) && !isPermanent
}
