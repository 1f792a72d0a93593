package once

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"

	"lockstep/client"
)

// Option configures Do or Begin.
type Option func(*options)

type options struct {
	retry bool
	lock  []client.LockOption
}

// WithRetry repeats a run that has failed or was never finished. The job must then be safe to repeat.
func WithRetry() Option { return func(o *options) { o.retry = true } }

// WithLock passes options to the lock that Do takes, such as client.WithWait or client.WithHold. The lock must stay exclusive.
func WithLock(opts ...client.LockOption) Option {
	return func(o *options) { o.lock = append(o.lock, opts...) }
}

func optionsOf(opts []Option) options {
	var o options
	for _, set := range opts {
		set(&o)
	}
	return o
}

// Do runs job under the lock at path, unless the run with this ID has been started before. It waits while another run holds the
// lock. A nil error means that the run is done, and ran reports whether this call has called job. The context of job ends as in
// client.Client.Do. If job panics, the run stays unfinished. Do is safe for concurrent use.
//
// Errors:
//   - [ErrUnfinished], [ErrFailed], [ErrTooOld], [ErrNoRecord]: the record forbids the run.
//   - The error of job. The run is recorded as failed.
//   - Any error of [CheckID], client.Client.Do and client.Grant.SetValue. Calling Do again is always safe.
func Do(
	ctx context.Context, c *client.Client, path, id string, job func(context.Context, *client.Grant) error, opts ...Option,
) (ran bool, err error) {
	if err := CheckID(id); err != nil {
		return false, err
	}
	err = c.Do(ctx, path, func(ctx context.Context, g *client.Grant) error {
		run, err := Begin(ctx, c, g, id, opts...)
		if run == nil {
			return err
		}
		ran = true
		err = job(ctx, g)
		return errors.Join(err, run.Finish(context.WithoutCancel(ctx), err == nil))
	}, optionsOf(opts).lock...)
	return ran, err
}

// Done reports whether the record at path has the run as done. It takes no lock. It returns ErrNoRecord, or an error of
// client.Client.Value.
func Done(ctx context.Context, c *client.Client, path, id string) (bool, error) {
	r, _, err := read(ctx, c, path)
	if err != nil {
		return false, err
	}
	t := r.find(id)
	return t != nil && t.state == done, nil
}

func read(ctx context.Context, c *client.Client, path string) (*record, client.Version, error) {
	value, err := c.Value(ctx, path)
	if err != nil {
		return nil, 0, err
	}
	r, err := parse(value.Data)
	if err != nil {
		return nil, 0, fmt.Errorf("%s: %w", path, err)
	}
	return r, value.Version, nil
}

// Run is a run that this process has started. It is not safe for concurrent use.
type Run struct {
	client *client.Client
	grant  *client.Grant
	record *record
	id     string
}

// Begin is the first half of Do, for a caller that has its own exclusive grant. It records the run as started. The caller
// then runs the job, and calls Finish. If the run is done, both results are nil. One grant may have one Run at a time.
func Begin(ctx context.Context, c *client.Client, g *client.Grant, id string, opts ...Option) (*Run, error) {
	if err := CheckID(id); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	held := g.Context()
	defer context.AfterFunc(held, func() { cancel(context.Cause(held)) })()
	r, version, err := read(ctx, c, g.Path())
	if err != nil {
		return nil, err
	}
	due, err := r.start(id, hostName(), optionsOf(opts).retry)
	if err != nil {
		return nil, fmt.Errorf("not running %s of %s: %w", id, g.Path(), err)
	}
	if !due {
		return nil, nil
	}
	run := &Run{client: c, grant: g, record: r, id: id}
	if err := run.write(ctx, client.IfVersion(version)); err != nil {
		return nil, err
	}
	return run, nil
}

// Finish records the run as done or as failed. It returns the errors of client.Grant.SetValue. The run may then stay unfinished.
func (r *Run) Finish(ctx context.Context, succeeded bool) error {
	outcome := failed
	if succeeded {
		outcome = done
	}
	r.record.find(r.id).state = outcome
	if err := r.write(ctx); err != nil {
		return fmt.Errorf("recording %s as %s: %w", r.id, outcome, err)
	}
	return nil
}

// write stores the record with the grant's token. It outlasts any outage that the grant outlasts.
func (r *Run) write(ctx context.Context, opts ...client.ValueOption) error {
	data := r.record.encode()
	for tries := 0; ; tries++ {
		_, err := r.grant.SetValue(ctx, data, opts...)
		if tries > 0 && errors.Is(err, client.ReasonValueChanged) { // an earlier try may have lost only its response
			if value, unread := r.client.Value(ctx, r.grant.Path()); unread == nil && bytes.Equal(value.Data, data) {
				return nil
			}
		}
		if !client.Retryable(err) || errors.Is(err, client.ReasonLimit) || !r.grant.Held() || !r.client.Backoff(ctx, tries) {
			return err
		}
	}
}

func hostName() string {
	host, _ := os.Hostname() // the name is only for people
	host = host[:min(len(host), maxHost)]
	if !isWord(host, maxHost) {
		return "unknown"
	}
	return host
}
