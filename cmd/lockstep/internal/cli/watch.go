package cli

import (
	"cmp"
	"context"
	"iter"
	"time"

	"lockstep/client"
	"lockstep/internal/prose"
)

// confirmInterval is how often a watch proves that it is current. An election takes less.
const confirmInterval = 2500 * time.Millisecond

// Watch is client.Watch, and prints a note when the watch may be behind, and when it is current again. Otherwise an outage would
// look like an idle cluster.
func Watch(ctx context.Context, c *client.Client, out Output, prefix string, opts ...client.WatchOption) iter.Seq2[client.Event, error] {
	return func(yield func(client.Event, error) bool) {
		silent := map[string]bool{} // by cluster
		for event, err := range c.Watch(ctx, prefix, append(opts, client.WatchConfirm(confirmInterval))...) {
			switch event.Kind { //nolint:exhaustive // the caller gets all others
			case client.EventUnconfirmed:
				if !silent[event.Cluster] {
					who := cmp.Or(prose.If(event.Cluster != "", "cluster "+event.Cluster), "the service")
					out.Notef("%s has no leader, or does not answer; waiting for it. To see which nodes answer: lockstep status", who)
				}
				silent[event.Cluster] = true
			case client.EventConfirmed:
				if len(silent) > 0 {
					out.Notef("the service is available again")
				}
				clear(silent)
			default:
				if !yield(event, err) {
					return
				}
			}
		}
	}
}
