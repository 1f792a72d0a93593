package workload

import (
	"context"
	"errors"

	"lockstep/client"
	"lockstep/client/fence"
	"lockstep/linearizability/history"
)

// Act writes to the resource that a lock guards, with the act's token and floor. It records the act at the moment of the
// resource's decision. A process that may be stopped at any moment calls still afterwards, which reports whether the
// grant is still valid. If act.Valid is true as well, the grant was valid at the decision. An error leaves the outcome
// unknown.
type Act func(ctx context.Context, act history.Act, still func() bool) error

// Guarded holds the resources that the locks guard, one for each path, behind the fence that the client package
// provides. They outlive all processes. Guarded is safe for concurrent use.
type Guarded struct{ guard *fence.Guard }

// NewGuarded returns resources without any writes.
func NewGuarded() *Guarded { return &Guarded{fence.New(new(fence.Memory))} }

// Act returns the Act of processes that are never stopped during a write. It records an accepted write before the
// resource decides on any other.
func (g *Guarded) Act(record func(history.Event)) Act {
	return func(ctx context.Context, act history.Act, _ func() bool) error {
		err := g.guard.Do(ctx, act.To(), client.Token(act.Token), client.Token(act.Floor), func(context.Context) error {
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
