package cli

import (
	"cmp"
	"context"
	"iter"
	"time"

	"lockstep/client"
	"lockstep/internal/prose"
)

// watchConfirmInterval is how often a watch confirms that it is up to date. It is longer than a typical election.
const watchConfirmInterval = 2500 * time.Millisecond

// Watch wraps client.Watch and prints a message when the cluster becomes unavailable and when it
// recovers. Otherwise an outage would look like an idle cluster.
func Watch(ctx context.Context, c *client.Client, out Output, prefix string, opts ...client.WatchOption) iter.Seq2[client.Event, error] {
	return func(yield func(client.Event, error) bool) {
		unresponsive := map[string]bool{} // keyed by cluster name
		for event, err := range c.Watch(ctx, prefix, append(opts, client.WatchConfirmInterval(watchConfirmInterval))...) {
			switch event.Kind { //nolint:exhaustive // other events are passed through
			case client.EventUnconfirmed:
				if !unresponsive[event.Cluster] {
					name := cmp.Or(prose.TextIf(event.Cluster != "", "cluster "+event.Cluster), "the cluster")
					out.Notef("%s has no leader, is unreachable or is inactive; waiting for it (see `lockstep status`)", name)
				}
				unresponsive[event.Cluster] = true
			case client.EventConfirmed:
				if len(unresponsive) > 0 {
					out.Notef("the cluster is available again")
				}
				clear(unresponsive)
			default:
				if !yield(event, err) {
					return
				}
			}
		}
	}
}
