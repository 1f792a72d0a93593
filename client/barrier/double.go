package barrier

import (
	"context"
	"errors"
	"fmt"

	"lockstep/client"
	"lockstep/internal/clientapi"
)

// maxRedirects limits how many times Enter follows the barrier to another cluster.
const maxRedirects = 10

// Double is a double barrier. Enter blocks until n participants have arrived, and Leave blocks until
// all of them have finished. Each participant holds a shared lock. If a participant dies before the
// barrier opens, another must take its place. If it dies afterward, Leave does not wait for it.
type Double struct {
	path             string
	participantCount int
}

// NewDouble returns a double barrier at path for n participants. n must be at least 1.
func NewDouble(path string, n int) Double { return Double{path, n} }

// Participant represents a participant that has entered a [Double] barrier.
type Participant struct {
	grant  *client.Grant
	client *client.Client
	round  *barrierRound
}

// Enter blocks until n participants, including the caller, have arrived. If ctx is done first, the
// caller is removed from the barrier. If s is nil, Enter uses the client's default session and follows
// the barrier across clusters.
//
// Errors:
//   - [client.ErrTimeout]: ctx was done.
//   - [client.ErrUnavailable] with [client.ReasonCompacted]: the client was disconnected for too long
//     to tell whether the barrier opened.
//   - [client.ErrLost]: the caller lost its lock while waiting, for example during an outage.
//   - [client.ErrInvalid]: n is less than 1.
//   - Any error from [client.Lock.Acquire] or [client.Client.Watch].
func (d Double) Enter(ctx context.Context, c *client.Client, s *client.Session) (*Participant, error) {
	if d.participantCount < 1 {
		return nil, &client.Error{
			Op: "enter", Path: d.path, Err: client.ErrInvalid,
			Detail: fmt.Sprintf("invalid participant count %d: must be at least 1", d.participantCount),
		}
	}
	for tries := 0; ; tries++ {
		owner, err := c.ClusterFor(ctx, d.path)
		if err != nil {
			return nil, err
		}
		participant := &Participant{client: c}
		err = d.enterOnCluster(ctx, participant, owner, s)
		if err == nil {
			return participant, nil
		}
		canFollow := participant.grant == nil && (s == nil || s.Cluster().Name() == owner.Name()) && tries < maxRedirects
		if !errors.Is(err, client.ReasonMoved) || !canFollow || !c.Backoff(ctx, tries) {
			return nil, err
		}
	}
}

// enterOnCluster makes one attempt on a single cluster. The barrier cannot move while any
// participant holds its lock.
func (d Double) enterOnCluster(ctx context.Context, participant *Participant, c *client.Cluster, s *client.Session) error {
	acquire := clientapi.Of(c).Acquire
	if s != nil {
		acquire = s.Acquire
	}
	// Start watching before acquiring the lock, so that we cannot miss the last arrival.
	a := retainArrivals(c, d)
	defer a.release()
	select {
	case <-a.listedCh:
	case <-a.doneCh:
		return a.err
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		return newTimeoutError(ctx, d.path)
	}
	grant, err := acquire(ctx, d.path, client.WithMode(client.ModeShared))
	if err != nil {
		return err
	}
	participant.grant = grant
	clientapi.Of(c).EndOnJeopardy(grant)
	participant.round, err = d.awaitRound(ctx, a, grant)
	if err == nil {
		return nil
	}
	if grantCtx := grant.Context(); ctx.Err() == nil && grantCtx.Err() != nil {
		_ = grant.Release(grantCtx) // grantCtx is canceled, so the release continues in the background
		return context.Cause(grantCtx)
	}
	return errors.Join(err, grant.Release(context.WithoutCancel(ctx)))
}

// awaitRound waits until the barrier opens for a participant whose grant is still valid.
func (d Double) awaitRound(ctx context.Context, a *arrivalTracker, grant *client.Grant) (*barrierRound, error) {
	grantCtx := grant.Context()
	var watchErr error
	for {
		r, nextRoundCh := a.findRound(grant.Token())
		switch {
		case r != nil && grant.Held():
			return r, r.gapErr
		case watchErr != nil:
			return nil, watchErr
		}
		select {
		case <-nextRoundCh:
		case <-a.doneCh:
			watchErr = a.err // the barrier may have opened first
		case <-grantCtx.Done():
			return nil, context.Cause(grantCtx)
		case <-ctx.Done():
			return nil, newTimeoutError(ctx, d.path)
		}
	}
}

// Grant returns the participant's grant. Once its context is canceled, the other participants may stop
// waiting for this one.
func (p *Participant) Grant() *client.Grant { return p.grant }

// Leave leaves the barrier and blocks until every participant from the same round has left or died.
// The caller has left even if Leave fails, unless the error is [client.ErrOutcomeUnknown].
//
// Errors:
//   - [client.ErrTimeout]: ctx was done.
//   - Any error from [client.Grant.Release] and [client.Client.Watch].
func (p *Participant) Leave(ctx context.Context) error {
	if err := p.grant.Release(ctx); err != nil && !errors.Is(err, client.ErrLost) {
		return err
	}
	return p.round.awaitDepartures(ctx, p.client, p.grant.Path())
}
