package members

import (
	"context"
	"errors"
	"iter"

	"lockstep/client"
	"lockstep/internal/clientext"
)

// Watch returns an iterator that yields the current view of a group and a new view after every change. The first
// view includes every change that was acknowledged before the loop started. If events are missed, Watch skips to the
// current view. Otherwise it behaves like [client.Client.Watch]. Positions increase unless the cluster is restored or the
// group moves to another one.
func Watch(ctx context.Context, c *client.Client, group string) iter.Seq2[View, error] {
	return func(yield func(View, error) bool) {
		views := viewBuilder{group: group, current: map[string]Member{}, reported: map[string]Member{}}
		isConfirmed := false // the first listing may come from a lagging node
		isComplete := true   // don't report members in an unavailable cluster as having left
		var position client.Position
		for e, err := range c.Watch(ctx, group, client.WatchListing(), clientext.WatchConfirmOnce()) {
			if gap, ok := errors.AsType[*client.CompactedError](err); ok {
				e, err = client.Event{Kind: client.EventListing, Position: gap.Position, Locks: gap.Locks}, nil
				isComplete = len(gap.UnavailableClusters) == 0
			}
			switch {
			case err != nil:
				yield(View{}, err)
				return
			case e.Kind == client.EventListing:
				views.applyListing(e.Locks)
				position = e.Position
			case e.Kind == client.EventValueSet, e.Kind == client.EventValueCleared:
				views.applyValue(e.Path, e.Value)
				position = e.Position
			case e.Kind == client.EventConfirmed:
				isConfirmed = true
			}
			if !isConfirmed || !isComplete {
				continue
			}
			if view, hasChanged := views.nextView(position); hasChanged && !yield(view, nil) {
				return
			}
		}
	}
}
