package cli

import (
	"context"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
)

// outageCheckInterval is how often a watch checks that the service has a leader. An election takes less than two intervals.
const outageCheckInterval = 2 * time.Second

// reportOutages prints a message when the service loses its leader, and when it recovers, until ctx ends. Otherwise an outage
// would look like an idle cluster.
func reportOutages(ctx context.Context, out Output, serves func(context.Context) bool) {
	missed := 0
	for Sleep(ctx, outageCheckInterval) {
		asking, cancel := context.WithTimeout(ctx, outageCheckInterval)
		healthy := serves(asking)
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case !healthy:
			missed++
			if missed == 2 {
				out.Notef(
					"the service has no leader, or does not answer; waiting for it; no events will be lost. To see which nodes answer: lockstep status")
			}
		case missed >= 2:
			out.Notef("the service is available again")
			fallthrough
		default:
			missed = 0
		}
	}
}

// hasQuorum reports whether the node to which the client is connected knows a leader with a quorum.
func hasQuorum(c *client.Client) func(context.Context) bool {
	return func(ctx context.Context) bool {
		status, err := admin.New(c).Status(ctx, "")
		return err == nil && status.Quorum
	}
}

// ReportOutages says on standard error when the client's service loses its leader, and when it recovers. It returns when ctx ends.
func ReportOutages(ctx context.Context, out Output, c *client.Client) {
	reportOutages(ctx, out, hasQuorum(c))
}
