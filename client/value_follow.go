package client

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"time"
)

// watchConfirmOnce requests a confirmation when a watch starts, and rarely afterward.
func watchConfirmOnce(o *watchOptions) { o.progressInterval, o.confirmsOnce = time.Hour, true }

// FollowValue returns an iterator that yields the value at path, and then each change until ctx is done. The
// zero Value means that there is none. The first value includes every write that was acknowledged before the loop
// started. It does not require a session.
//
// The iterator waits out outages and follows the path to other clusters. It may skip values after a long
// disconnection, but only goes back to an older one if the cluster is restored from a backup. An error,
// such as [ErrNotPermitted], ends the iteration.
func (c *Client) FollowValue(ctx context.Context, path string) iter.Seq2[Value, error] {
	return func(yield func(Value, error) bool) {
		var current Value
		var reported *Value
		isConfirmed := false // the first listing may come from a lagging node; those after a gap are recent enough
		for e, err := range c.Watch(ctx, path, WatchExact(), WatchListing(), watchConfirmOnce) {
			gap, isGap := errors.AsType[*CompactedError](err)
			switch {
			case isGap && len(gap.UnavailableClusters) > 0: // another gap follows when the path's cluster responds
				continue
			case isGap:
				e = Event{Kind: EventListing, Locks: gap.Locks}
			case err != nil:
				yield(Value{}, err)
				return
			}
			current = valueAfterEvent(current, e)
			isConfirmed = isConfirmed || e.Kind == EventConfirmed
			if !isConfirmed || reported != nil && reported.Version == current.Version && bytes.Equal(reported.Data, current.Data) {
				continue
			}
			reported = new(current)
			if !yield(*current.clone(), nil) {
				return
			}
		}
	}
}

func valueAfterEvent(before Value, e Event) Value {
	switch {
	case e.Kind == EventValueSet:
		return *e.Value
	case e.Kind == EventListing && len(e.Locks) > 0 && e.Locks[0].Value != nil:
		return *e.Locks[0].Value
	case e.Kind == EventListing, e.Kind == EventValueCleared:
		return Value{}
	}
	return before
}
