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

// confirmInterval is how often Leave's watch is confirmed. Leave only needs the first confirmation,
// which is requested immediately.
const confirmInterval = 10 * time.Second

// Double is a double barrier. Enter blocks until n participants have arrived, and Leave blocks until
// all of them have finished. Each participant holds a shared lock. If a participant dies before the
// barrier opens, another must take its place. If it dies afterward, Leave does not wait for it.
type Double struct {
	path string
	n    int
}

// NewDouble returns a double barrier at path for n participants. n must be at least 1.
func NewDouble(path string, n int) Double { return Double{path, n} }

// Inside represents a participant that has entered a [Double] barrier.
type Inside struct {
	grant *client.Grant
	c     *client.Client
	// present holds the participants that had entered when the barrier opened.
	present participants
}

// participants is a set of participants, identified by their fencing tokens.
type participants map[client.Token]bool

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
func (d Double) Enter(ctx context.Context, c *client.Client, s *client.Session) (*Inside, error) {
	if d.n < 1 {
		return nil, &client.Error{
			Op: "enter", Path: d.path, Err: client.ErrInvalid, Detail: fmt.Sprintf("invalid participant count %d: must be at least 1", d.n),
		}
	}
	for tries := 0; ; tries++ {
		owner, err := c.For(ctx, d.path)
		if err != nil {
			return nil, err
		}
		in := &Inside{c: c, present: participants{}}
		err = d.enter(ctx, in, owner, s)
		if err == nil {
			return in, nil
		}
		canFollow := in.grant == nil && (s == nil || s.Cluster().Name() == owner.Name()) && tries < maxRedirects
		if !errors.Is(err, client.ReasonMoved) || !canFollow || !c.Backoff(ctx, tries) {
			return nil, err
		}
	}
}

// enter makes one attempt on a single cluster. The barrier cannot move while any participant holds its lock.
func (d Double) enter(ctx context.Context, in *Inside, c *client.Cluster, s *client.Session) error {
	acquire := clientapi.Of(c).Acquire
	if s != nil {
		acquire = s.Acquire
	}
	// Start watching before acquiring the lock, so that we cannot miss the last arrival.
	listen, stop := context.WithCancel(ctx)
	defer stop()
	for e, err := range c.Watch(listen, d.path, client.WatchExact(), client.WatchListing()) {
		if err != nil {
			return errors.Join(err, in.withdraw(ctx))
		}
		in.present.apply(e)
		if in.grant == nil {
			in.grant, err = acquire(ctx, d.path, client.WithMode(client.ModeShared))
			if err != nil {
				return err
			}
			clientapi.Of(c).EndOnJeopardy(in.grant)
			context.AfterFunc(in.grant.Context(), stop)
		}
		if in.present[in.grant.Token()] && len(in.present) >= d.n && in.grant.Held() {
			return nil
		}
	}
	if ctx.Err() == nil && in.grant != nil {
		lost := context.Cause(in.grant.Context())
		_ = in.grant.Release(listen) // listen is canceled, so the release continues in the background
		return lost
	}
	return errors.Join(ended(ctx), in.withdraw(ctx))
}

// withdraw releases the participant's lock after a failed Enter.
func (in *Inside) withdraw(ctx context.Context) error {
	if in.grant == nil {
		return nil
	}
	return in.grant.Release(context.WithoutCancel(ctx))
}

// Grant returns the participant's grant. Once its context is canceled, the other participants may stop
// waiting for this one.
func (in *Inside) Grant() *client.Grant { return in.grant }

// Leave leaves the barrier and blocks until every participant from the same round has left or died.
// The caller has left even if Leave fails, unless the error is [client.ErrOutcomeUnknown].
//
// Errors:
//   - [client.ErrTimeout]: ctx was done.
//   - Any error from [client.Grant.Release] and [client.Client.Watch].
func (in *Inside) Leave(ctx context.Context) error {
	if err := in.grant.Release(ctx); err != nil && !errors.Is(err, client.ErrLost) {
		return err
	}
	// Leave does not wait for participants of the next round. It keeps in.present intact for retries.
	mine, current := maps.Clone(in.present), participants{}
	// Start from a snapshot, because a restore may have invalidated the positions that Enter saw. A
	// lagging node's snapshot can omit participants, so it only counts once the watch is confirmed.
	confirmed := false
	for e, err := range in.c.Watch(ctx, in.grant.Path(), client.WatchExact(), client.WatchListing(), client.WatchConfirm(confirmInterval)) {
		var gone *client.CompactedError
		switch {
		case errors.As(err, &gone):
			e = client.Event{Kind: client.EventListing, Locks: gone.Locks}
		case err != nil:
			return err
		}
		current.apply(e)
		confirmed = confirmed || e.Kind == client.EventConfirmed
		if !confirmed {
			continue
		}
		maps.DeleteFunc(mine, func(t client.Token, _ bool) bool { return !current[t] })
		if len(mine) == 0 {
			return nil
		}
	}
	return ended(ctx)
}

// apply updates the set of participants.
func (p participants) apply(e client.Event) {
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
