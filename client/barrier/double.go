package barrier

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"lockstep/client"
	"lockstep/internal/clientapi"
)

// maxRedirects limits how many times Enter follows the barrier to another cluster.
const maxRedirects = 10

// watchProgressInterval is how often Leave's watch is confirmed. Leave only needs the first confirmation,
// which is requested immediately.
const watchProgressInterval = 10 * time.Second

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
	// participantsAtOpen holds the participants that had entered when the barrier opened.
	participantsAtOpen participantSet
}

// participantSet is a set of participants, identified by their fencing tokens.
type participantSet map[client.Token]bool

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
		participant := &Participant{client: c, participantsAtOpen: participantSet{}}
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
	watchCtx, stop := context.WithCancel(ctx)
	defer stop()
	for e, err := range c.Watch(watchCtx, d.path, client.WatchExact(), client.WatchListing()) {
		if err != nil {
			return errors.Join(err, participant.releaseGrant(ctx))
		}
		participant.participantsAtOpen.applyEvent(e)
		if participant.grant == nil {
			participant.grant, err = acquire(ctx, d.path, client.WithMode(client.ModeShared))
			if err != nil {
				return err
			}
			clientapi.Of(c).EndOnJeopardy(participant.grant)
			context.AfterFunc(participant.grant.Context(), stop)
		}
		if participant.participantsAtOpen[participant.grant.Token()] && len(participant.participantsAtOpen) >= d.participantCount &&
			participant.grant.Held() {
			return nil
		}
	}
	if ctx.Err() == nil && participant.grant != nil {
		lost := context.Cause(participant.grant.Context())
		_ = participant.grant.Release(watchCtx) // watchCtx is canceled, so the release continues in the background
		return lost
	}
	return errors.Join(newTimeoutError(ctx, d.path), participant.releaseGrant(ctx))
}

// releaseGrant releases the participant's lock after a failed Enter.
func (p *Participant) releaseGrant(ctx context.Context) error {
	if p.grant == nil {
		return nil
	}
	return p.grant.Release(context.WithoutCancel(ctx))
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
	// Leave does not wait for participants of the next round. It keeps the set intact for retries.
	remaining, current := maps.Clone(p.participantsAtOpen), participantSet{}
	// Start from a snapshot, because a restore may have invalidated the positions that Enter saw. A
	// lagging node's snapshot can omit participants, so it only counts once the watch is confirmed.
	confirmed := false
	for e, err := range p.client.Watch(ctx, p.grant.Path(), client.WatchExact(), client.WatchListing(),
		client.WatchConfirmInterval(watchProgressInterval)) {
		var compacted *client.CompactedError
		switch {
		case errors.As(err, &compacted):
			e = client.Event{Kind: client.EventListing, Locks: compacted.Locks}
		case err != nil:
			return err
		}
		current.applyEvent(e)
		confirmed = confirmed || e.Kind == client.EventConfirmed
		switch {
		case !confirmed:
			continue
		case e.Kind == client.EventGrantEnded:
			delete(remaining, e.Token)
		case e.Kind == client.EventListing, e.Kind == client.EventConfirmed:
			maps.DeleteFunc(remaining, func(t client.Token, _ bool) bool { return !current[t] })
		}
		if len(remaining) == 0 {
			return nil
		}
	}
	return newTimeoutError(ctx, p.grant.Path())
}

func (p participantSet) applyEvent(e client.Event) {
	switch e.Kind { //nolint:exhaustive // other events do not affect the participants
	case client.EventListing:
		clear(p)
		for _, l := range e.Locks {
			for _, h := range l.Holders {
				p[h.Token] = true
			}
		}
	case client.EventGranted:
		p[e.Token] = true
	case client.EventGrantEnded:
		delete(p, e.Token)
	}
}
