package election

import (
	"context"
	"errors"
	"iter"

	"lockstep/client"
	"lockstep/client/internal/backend"
)

// Election is an election for one role, which one candidate at a time has.
type Election struct {
	holder  client.Holder
	path    string
	options []client.LockOption
}

// New returns the election at path for the candidates of a client or session. The options apply to the lock: for example
// client.WithHold limits a term, and client.WithLockDelay adds a pause after a leader was lost.
func New(holder client.Holder, path string, options ...client.LockOption) *Election {
	return &Election{holder: holder, path: path, options: options}
}

// Term is the time during which a candidate leads.
type Term struct{ grant *client.Grant }

// Campaign waits in fair order until the candidate leads, and then publishes the proclamation. It
// must have 1 to client.MaxValue bytes. Each call is a separate candidate. It returns the same errors as
// client.Lock.Acquire and client.Grant.SetValue. If Campaign fails, the candidate does not lead.
func (e *Election) Campaign(ctx context.Context, proclamation []byte) (*Term, error) {
	if len(proclamation) == 0 {
		return nil, errEmptyProclamation
	}
	grant, err := e.holder.Acquire(ctx, e.path, e.options...)
	if err != nil {
		return nil, err
	}
	backend.Of(grant.Session().Cluster()).EndOnJeopardy(grant)
	t := &Term{grant}
	if err := t.Proclaim(ctx, proclamation); err != nil {
		return nil, errors.Join(err, t.Resign(context.WithoutCancel(ctx)))
	}
	return t, nil
}

// errEmptyProclamation is the error for an empty proclamation, which would make the leader invisible.
var errEmptyProclamation = &client.Error{Op: "campaign", Err: client.ErrInvalid, Detail: "the proclamation must not be empty"}

// Proclaim replaces the proclamation for the rest of the term. It returns client.ReasonNotHeld if the
// term is over.
func (t *Term) Proclaim(ctx context.Context, proclamation []byte) error {
	if len(proclamation) == 0 {
		return errEmptyProclamation
	}
	_, err := t.grant.SetValue(ctx, proclamation, client.UntilReleased())
	return err
}

// Resign ends the term, and the next candidate leads. It returns the same errors as client.Grant.Release.
func (t *Term) Resign(ctx context.Context) error { return t.grant.Release(ctx) }

// Context returns a context that ends when this process can no longer be sure that it leads. The term
// is then over, even if the session recovers. The next candidate leads after Resign, or after the stop margin.
func (t *Term) Context() context.Context { return t.grant.Context() }

// Grant returns the grant of the election's lock, with its token, floor and validity.
func (t *Term) Grant() *client.Grant { return t.grant }

// Leader describes the current leader.
type Leader struct {
	// Proclamation is the leader's latest proclamation.
	Proclamation []byte
	// Token is the token of the leader's grant. Each later leader has a higher one. 0 means that
	// nobody leads.
	Token client.Token
}

func leaderOf(v *client.Value) Leader {
	if v == nil || v.Grant == 0 {
		return Leader{}
	}
	return Leader{Proclamation: v.Data, Token: v.Grant}
}

// Current returns the current leader. It returns the zero Leader if nobody leads or the leader has
// not published its proclamation yet. It needs no session.
func Current(ctx context.Context, c *client.Client, path string, options ...client.ReadOption) (Leader, error) {
	v, err := c.Value(ctx, path, options...)
	return leaderOf(&v), err
}

// Observe yields the current leader and then every change, without gaps, until ctx ends or the
// caller leaves the loop. It needs no session. It returns the same errors as client.Client.Watch, except
// client.ReasonCompacted: after a gap in the history, Observe continues with the current leader.
func Observe(ctx context.Context, c *client.Client, path string) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		for e, err := range c.Watch(ctx, path, client.WatchExact(), client.WatchListing()) {
			var gone *client.CompactedError
			switch {
			case errors.As(err, &gone):
				e = client.Event{Kind: client.EventListing, Locks: gone.Locks}
			case err != nil:
				yield(Leader{}, err)
				return
			}
			leader, changed := follow(e)
			if changed && !yield(leader, nil) {
				return
			}
		}
	}
}

// follow returns the leader after an event. changed is false if the event is about something else.
func follow(e client.Event) (leader Leader, changed bool) {
	switch e.Kind { //nolint:exhaustive // the others change no leader
	case client.EventListing:
		for _, l := range e.Locks {
			leader = leaderOf(l.Value)
		}
		return leader, true
	case client.EventValueSet:
		return leaderOf(e.Value), true
	case client.EventValueCleared:
		return Leader{}, true
	}
	return Leader{}, false
}
