package election

import (
	"context"
	"errors"
	"iter"

	"lockstep/client"
	"lockstep/internal/clientapi"
)

// Election selects one leader at a time from a set of candidates.
type Election struct {
	holder  client.Holder
	path    string
	options []client.LockOption
}

// New returns the election at path. The holder is a client or session. The options apply to the
// underlying lock. For example, [client.WithHold] limits the length of a term, and
// [client.WithLockDelay] delays the next term after a leader fails.
func New(holder client.Holder, path string, options ...client.LockOption) *Election {
	return &Election{holder: holder, path: path, options: options}
}

// Term represents one candidate's period of leadership.
type Term struct{ grant *client.Grant }

// Campaign blocks until the caller is elected, then publishes the proclamation, which must be 1 to
// [client.MaxValueBytes] bytes long. Each call is a separate candidate, and candidates are elected in queue
// order. If Campaign fails, the caller is not the leader. It returns the same errors as
// [client.Lock.Acquire] and [client.Grant.SetValue].
func (e *Election) Campaign(ctx context.Context, proclamation []byte) (*Term, error) {
	if len(proclamation) == 0 {
		return nil, errEmptyProclamation
	}
	grant, err := e.holder.Acquire(ctx, e.path, e.options...)
	if err != nil {
		return nil, err
	}
	clientapi.Of(grant.Session().Cluster()).EndOnJeopardy(grant)
	t := &Term{grant}
	if err := t.Proclaim(ctx, proclamation); err != nil {
		return nil, errors.Join(err, t.Resign(context.WithoutCancel(ctx)))
	}
	return t, nil
}

// errEmptyProclamation rejects an empty proclamation, which would hide the leader from observers.
var errEmptyProclamation = &client.Error{Op: "campaign", Err: client.ErrInvalid, Detail: "the proclamation must not be empty"}

// Proclaim updates the leader's proclamation. It returns [client.ReasonNotHeld] if the term has ended.
func (t *Term) Proclaim(ctx context.Context, proclamation []byte) error {
	if len(proclamation) == 0 {
		return errEmptyProclamation
	}
	_, err := t.grant.SetValue(ctx, proclamation, client.UntilReleased())
	return err
}

// Resign ends the term so that the next candidate can be elected. It returns the same errors as
// [client.Grant.Release].
func (t *Term) Resign(ctx context.Context) error { return t.grant.Release(ctx) }

// Context returns a context that is canceled when this process may no longer be the leader. The term
// does not resume even if the session recovers. The client keeps the lock until Resign is called, so
// call it once the work has stopped.
func (t *Term) Context() context.Context { return t.grant.Context() }

// Grant returns the underlying grant, which provides the fencing token and floor.
func (t *Term) Grant() *client.Grant { return t.grant }

// Leader describes the current leader.
type Leader struct {
	// Proclamation is the leader's latest proclamation.
	Proclamation []byte
	// Token is the leader's fencing token, which increases with every term. It is 0 if there is no leader.
	Token client.Token
}

func leaderFromValue(v *client.Value) Leader {
	if v == nil || v.GrantToken == 0 {
		return Leader{}
	}
	return Leader{Proclamation: v.Data, Token: v.GrantToken}
}

// Current returns the current leader, or the zero Leader if there is none or it has not yet published
// a proclamation. It does not require a session.
func Current(ctx context.Context, c *client.Client, path string, options ...client.ReadOption) (Leader, error) {
	v, err := c.Value(ctx, path, options...)
	return leaderFromValue(&v), err
}

// Observe returns an iterator that yields the current leader and then every change until ctx is done.
// It does not require a session. It yields the same errors as [client.Client.Watch], except that it
// recovers from [client.ReasonCompacted] by skipping to the current leader.
func Observe(ctx context.Context, c *client.Client, path string) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		for e, err := range c.Watch(ctx, path, client.WatchExact(), client.WatchListing()) {
			var compacted *client.CompactedError
			switch {
			case errors.As(err, &compacted):
				e = client.Event{Kind: client.EventListing, Locks: compacted.Locks}
			case err != nil:
				yield(Leader{}, err)
				return
			}
			leader, changed := leaderAfterEvent(e)
			if changed && !yield(leader, nil) {
				return
			}
		}
	}
}

// leaderAfterEvent returns the leader after an event. changed is false for unrelated events.
func leaderAfterEvent(e client.Event) (leader Leader, changed bool) {
	switch e.Kind { //nolint:exhaustive // other events do not affect the leader
	case client.EventListing:
		for _, l := range e.Locks {
			leader = leaderFromValue(l.Value)
		}
		return leader, true
	case client.EventValueSet:
		return leaderFromValue(e.Value), true
	case client.EventValueCleared:
		return Leader{}, true
	}
	return Leader{}, false
}
