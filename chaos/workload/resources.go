package workload

import (
	"context"
	"errors"

	"lockstep/client"
	"lockstep/client/fence"
	"lockstep/linearizability/history"
)

// Act performs a fenced write using the act's token and floor, and records it when the resource accepts or
// rejects it. Implementations for real processes then recheck the grant with the callback. If act.Valid is set
// and the callback returns true, the grant was valid during the write. After an error, the outcome is unknown.
type Act func(ctx context.Context, act history.ResourceWrite, still func() bool) error

// Guarded holds one fenced resource per lock path. The resources survive client restarts. It is safe
// for concurrent use.
type Guarded struct{ guard *fence.Guard }

// NewGuarded returns an empty set of resources.
func NewGuarded() *Guarded { return &Guarded{fence.New(new(fence.Memory))} }

// Act returns an Act for processes that cannot be paused during a write. An accepted write is recorded
// before the resource handles the next one.
func (g *Guarded) Act(record func(history.Event)) Act {
	return func(ctx context.Context, act history.ResourceWrite, _ func() bool) error {
		err := g.guard.Do(ctx, act.ResourcePath(), client.Token(act.Token), client.Token(act.Floor), func(context.Context) error {
			act.Accepted = true
			record(act)
			return nil
		})
		if errors.Is(err, fence.ErrStale) {
			record(act)
			return nil
		}
		return err
	}
}
