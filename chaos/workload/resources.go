package workload

import (
	"context"
	"errors"

	"lockstep/client"
	"lockstep/client/fence"
	"lockstep/linearizability/history"
)

// WriteFunc performs a fenced write using the write's token and floor, and records it when the
// resource accepts or rejects it. Implementations for real processes then recheck the grant with
// the callback. If write.GrantValid is set and the callback returns true, the grant was valid
// during the write. After an error, the outcome is unknown.
type WriteFunc func(ctx context.Context, write history.ResourceWrite, stillValid func() bool) error

// GuardedResources holds one fenced resource per lock path. The resources survive client restarts. It is safe
// for concurrent use.
type GuardedResources struct{ guard *fence.Guard }

// NewGuardedResources returns an empty set of resources.
func NewGuardedResources() *GuardedResources { return &GuardedResources{fence.New(new(fence.Memory))} }

// NewWriteFunc returns a WriteFunc for processes that cannot be paused during a write. An accepted
// write is recorded before the resource handles the next one.
func (g *GuardedResources) NewWriteFunc(record func(history.Event)) WriteFunc {
	return func(ctx context.Context, write history.ResourceWrite, _ func() bool) error {
		err := g.guard.Do(ctx, write.ResourcePath(), client.Token(write.Token), client.Token(write.Floor), func(context.Context) error {
			write.Accepted = true
			record(write)
			return nil
		})
		if errors.Is(err, fence.ErrStale) {
			record(write)
			return nil
		}
		return err
	}
}
