package once

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

const (
	opStartRun  = "start a run of"
	opFinishRun = "finish a run of"
)

// Attempt is a run that this process has started.
type Attempt struct {
	client       *client.Client
	grant        *client.Grant
	runID, nonce string
	// forcedReleaseErr is set once Finish has found that the lock was force-released, so that a retry fails too.
	forcedReleaseErr error
}

// Begin records the start of a run, for a caller that manages its own exclusive grant. The caller
// then runs the job and calls Finish. If the run has already succeeded, both results are nil. A grant
// can have one running attempt at a time.
//
// Errors:
//   - [ErrUnfinished], [ErrFailed], [ErrTooOld]: the job's history prevents the run.
//   - client.ReasonLimit: there is no capacity for a new run ID.
//   - client.ErrLost, client.ErrUnavailable: the lock was lost or ctx is done. If the start was recorded, the
//     run stays unfinished.
func Begin(ctx context.Context, c *client.Client, g *client.Grant, id string, opts ...Option) (*Attempt, error) {
	api, o := clientapi.Of(c), newJobOptions(opts)
	if err := api.CheckString("", "the run ID", id); err != nil {
		return nil, err
	}
	if o.retention != 0 && o.retention < time.Millisecond {
		return nil, &client.Error{Op: opStartRun, Path: g.Path(), Err: client.ErrInvalid, Detail: "the retention must be at least 1ms"}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	grantCtx := g.Context()
	if grantCtx.Err() != nil {
		return nil, context.Cause(grantCtx)
	}
	defer context.AfterFunc(grantCtx, func() { cancel(context.Cause(grantCtx)) })()

	a := &Attempt{client: c, grant: g, runID: id, nonce: api.NewNonce()}
	err := a.sendWithRetry(ctx, opStartRun, &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_StartRun{StartRun: &lockstepv1.StartRun{
		Path: g.Path(), Id: id, Token: uint64(g.Token()), Nonce: a.nonce, Host: api.Host(),
		Retry: o.retry, Rerun: o.rerun, RetentionMs: uint64(o.retention.Milliseconds()),
	}}})
	if earlier := api.RunFromError(err); earlier != nil {
		return nil, runFromProto(earlier).rejectionError()
	}
	// If the response was slow, the next holder may already be running.
	if err := cmp.Or(err, context.Cause(g.Context())); err != nil {
		return nil, err
	}
	return a, nil
}

// Finish records the outcome. Do not report success for a job that was interrupted. Finish also
// works after the grant has ended, unless the run was deleted or started again
// (client.ReasonRunUnknown). After an error, the run may stay unfinished; Finish is safe to retry.
//
// If the grant appears valid, Finish confirms that with the server before it records a success. It returns
// client.ErrLost if an operator has force-released the lock. It skips the check if the server does not
// respond before the grant could have expired.
func (a *Attempt) Finish(ctx context.Context, succeeded bool) error {
	return a.finish(ctx, succeeded, a.grant.HeldUntil())
}

// finish implements Finish. heldUntil is the grant's validity when the job ended.
func (a *Attempt) finish(ctx context.Context, succeeded bool, heldUntil time.Time) (err error) {
	m := &lockstepv1.FinishRun{Path: a.grant.Path(), Id: a.runID, Nonce: a.nonce, Outcome: lockstepv1.RunState_RUN_STATE_FAILED}
	if succeeded {
		m.Outcome = lockstepv1.RunState_RUN_STATE_SUCCEEDED
		err = a.checkNotForceReleased(ctx, heldUntil)
	}
	if err == nil {
		err = a.sendWithRetry(ctx, opFinishRun, &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_FinishRun{FinishRun: m}})
	}
	if err != nil {
		return fmt.Errorf("recording run %q as %s: %w", a.runID, runStatesByProto[m.GetOutcome()], err)
	}
	return nil
}

// checkNotForceReleased asks the server, because the event that reports a forced release may not have
// arrived yet. A grant that may have expired since the job ended passes the check.
func (a *Attempt) checkNotForceReleased(ctx context.Context, heldUntil time.Time) error {
	if a.forcedReleaseErr != nil || heldUntil.IsZero() {
		return a.forcedReleaseErr
	}
	mayHaveExpired := func() bool { return !clientapi.Of(a.client).Clock().Now().Before(heldUntil) }
	err := a.retryWhileHeld(ctx, func() error {
		err := a.grant.Validate(ctx)
		// A response no longer matters once the grant may have expired, and only FinishRun can overdraw the request quota.
		if client.Retryable(err) && mayHaveExpired() {
			return client.ReasonNotHeld
		}
		return err
	})
	if !errors.Is(err, client.ReasonNotHeld) && !errors.Is(err, client.ErrSessionExpired) {
		if errors.Is(err, client.ErrLost) { // the server still has the grant
			return nil
		}
		return err
	}
	if !mayHaveExpired() || errors.Is(context.Cause(a.grant.Context()), client.ReasonRevoked) {
		a.forcedReleaseErr = &client.Error{
			Op: opFinishRun, Path: a.grant.Path(), Err: client.ErrLost, Reason: client.ReasonRevoked, Detail: "the lock was force-released",
		}
	}
	return a.forcedReleaseErr
}

func (a *Attempt) sendWithRetry(ctx context.Context, op string, frame *lockstepv1.ClientFrame) error {
	return a.retryWhileHeld(ctx, func() error {
		_, err := clientapi.Of(a.client).SendRouted(ctx, op, a.grant.Path(), frame)
		return err
	})
}

// retryWhileHeld retries a request during outages for as long as the grant is valid.
func (a *Attempt) retryWhileHeld(ctx context.Context, send func() error) error {
	for tries := 0; ; tries++ {
		err := send()
		if !client.Retryable(err) || errors.Is(err, client.ReasonLimit) || !a.grant.Held() || !a.client.Backoff(ctx, tries) {
			return err
		}
	}
}
