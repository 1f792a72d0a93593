package look

import (
	"context"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/lockstep/internal/cli"
)

// lookForOutage is how often a watch asks whether the service has a leader. An election takes less than two of these.
const lookForOutage = 2 * time.Second

// sayOutages says when the service has no leader any more, and when it has one again, until ctx ends. A watch would look
// the same while nothing happens and while nothing can happen.
func sayOutages(ctx context.Context, out cli.Output, serves func(context.Context) bool) {
	missed := 0
	for cli.Sleep(ctx, lookForOutage) {
		asking, cancel := context.WithTimeout(ctx, lookForOutage)
		well := serves(asking)
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case !well:
			missed++
			if missed == 2 {
				out.Notef(
					"the service has no leader, or does not answer; waiting for it: no event will be missing. To see which nodes answer: lockstep status")
			}
		case missed >= 2:
			out.Notef("the service works again")
			fallthrough
		default:
			missed = 0
		}
	}
}

// led reports whether the node to which the client is connected knows a leader with a quorum.
func led(c *client.Client) func(context.Context) bool {
	return func(ctx context.Context) bool {
		status, err := admin.New(c).Status(ctx, "")
		return err == nil && status.Quorum
	}
}
