package once

import (
	"cmp"
	"context"
	"errors"
	"time"

	"lockstep/client"
)

// Job is the function to run. Its context carries the [RunID] and is canceled as described in
// [client.Client.Do].
type Job = func(context.Context, *client.Grant) error

// Option configures Do, DoScheduled or Begin.
type Option func(*jobOptions)

type jobOptions struct {
	retry, rerun bool
	retention    time.Duration
	lockOptions  []client.LockOption
}

// WithRetry runs the job again if the last attempt failed or never finished. The job must be safe
// to repeat.
func WithRetry() Option { return func(o *jobOptions) { o.retry = true } }

// WithRerun runs the job again even if it has succeeded. Every call with this option runs the job.
func WithRerun() Option { return func(o *jobOptions) { o.rerun = true } }

// WithRetention deletes the record this long after the run ends. A named ID can then run again, and
// a scheduled time is rejected with [ErrTooOld]. The default, 0, sets no time limit.
func WithRetention(d time.Duration) Option { return func(o *jobOptions) { o.retention = d } }

// WithLock passes options to the job's lock, such as client.WithWait. The lock must stay exclusive.
func WithLock(opts ...client.LockOption) Option {
	return func(o *jobOptions) { o.lockOptions = append(o.lockOptions, opts...) }
}

func newJobOptions(opts []Option) jobOptions {
	var o jobOptions
	for _, set := range opts {
		set(&o)
	}
	return o
}

// Do runs job under the lock at path, unless a run with this ID has already started. It blocks while
// another run holds the lock. A nil error means that the run succeeded, either in this call or an
// earlier one. The ran result reports whether this call ran the job.
//
// The run succeeds if job returns nil while the lock is still held, and fails if job returns an error
// or panics. It is left unfinished if its lock or an enclosing lock is lost first, or if job returns
// an error after ctx is done. A job that stops early because ctx is done must return an error.
//
// Errors:
//   - [ErrUnfinished], [ErrFailed], [ErrTooOld]: the job's history prevents the run.
//   - The error returned by job.
//   - Any error from [Get], [Begin], [Attempt.Finish] and client.Client.Do. Calling Do again is safe.
func Do(ctx context.Context, c *client.Client, path, id string, job Job, opts ...Option) (ran bool, err error) {
	status, err := Get(ctx, c, path, id)
	if err != nil {
		return false, err
	}
	return runUnderLock(ctx, c, path, status, job, opts, func() error { return nil })
}

// runUnderLock runs the job unless status shows a success. Once it holds the lock, it calls
// onGrant, which can prevent the run.
func runUnderLock(ctx context.Context, c *client.Client, path string, status Status, job Job, opts []Option, onGrant func() error) (bool,
	error,
) {
	if job == nil {
		return false, &client.Error{Op: opStartRun, Path: path, Err: client.ErrInvalid, Detail: "the job is nil"}
	}
	o := newJobOptions(opts)
	if status.Succeeded() && !o.rerun {
		return false, nil
	}
	ran, succeeded := false, false
	err := c.Do(ctx, path, func(ctx context.Context, g *client.Grant) error {
		if err := onGrant(); err != nil {
			return err
		}
		attempt, err := Begin(ctx, c, g, status.ID, opts...)
		if attempt != nil {
			ran = true
			err = attempt.runJob(ctx, job)
		}
		succeeded = err == nil
		return err
	}, o.lockOptions...)
	if succeeded {
		return ran, nil // it is harmless to lose the lock after the job returns
	}
	return ran, err
}

// runJob calls job and records its outcome, even if it panics.
func (a *Attempt) runJob(ctx context.Context, job Job) (err error) {
	returned := false
	defer func() {
		heldUntil := a.grant.HeldUntil() // read first, so that a loss after the next checks cannot skip the validation
		cause := context.Cause(ctx)
		lost := context.Cause(a.grant.Context())
		if errors.Is(cause, client.ErrLost) || errors.Is(cause, client.ReasonJeopardy) {
			lost = cause // possibly an enclosing lock
		}
		if lost != nil || cause != nil && err != nil {
			err = cmp.Or(err, lost)
			return // interrupted, so the run stays unfinished
		}
		if finishErr := a.finish(context.WithoutCancel(ctx), returned && err == nil, heldUntil); finishErr != nil {
			err = errors.Join(err, finishErr)
		}
	}()
	err = job(context.WithValue(ctx, runIDKey{}, a.runID), a.grant)
	returned = true
	return err
}

type runIDKey struct{}

// RunID returns the normalized run ID from a job's context, or "" for any other context.
func RunID(ctx context.Context) string {
	id, _ := ctx.Value(runIDKey{}).(string)
	return id
}
