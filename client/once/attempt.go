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

const opStartRun = "start a run of"

// Attempt is a run that this process has started.
type Attempt struct {
	client       *client.Client
	grant        *client.Grant
	runID, nonce string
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
func (a *Attempt) Finish(ctx context.Context, succeeded bool) error {
	m := &lockstepv1.FinishRun{Path: a.grant.Path(), Id: a.runID, Nonce: a.nonce, Outcome: lockstepv1.RunState_RUN_STATE_FAILED}
	if succeeded {
		m.Outcome = lockstepv1.RunState_RUN_STATE_SUCCEEDED
	}
	if err := a.sendWithRetry(ctx, "finish a run of",
		&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_FinishRun{FinishRun: m}}); err != nil {
		return fmt.Errorf("recording run %q as %s: %w", a.runID, runStatesByProto[m.GetOutcome()], err)
	}
	return nil
}

// sendWithRetry retries a request during outages for as long as the grant is valid.
func (a *Attempt) sendWithRetry(ctx context.Context, op string, frame *lockstepv1.ClientFrame) error {
	for tries := 0; ; tries++ {
		_, err := clientapi.Of(a.client).SendRouted(ctx, op, a.grant.Path(), frame)
		if !client.Retryable(err) || errors.Is(err, client.ReasonLimit) || !a.grant.Held() || !a.client.Backoff(ctx, tries) {
			return err
		}
	}
}
