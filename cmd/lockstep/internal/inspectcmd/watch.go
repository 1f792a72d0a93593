package inspectcmd

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
)

func watchCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var from string
	var listing, exact bool
	cmd := &cobra.Command{
		Use:   "watch [PREFIX]",
		Short: "Stream lock events",
		Long: `Stream events for the locks under PREFIX. Events are delivered in order, without gaps or
duplicates, even across leader changes.

Each line starts with a position that you can pass to --from to resume. If that position is no
longer available, the command reports the gap and lists the current locks.`,
		Example: `  lockstep watch
  lockstep watch /orders -o json | jq 'select(.kind == "granted") | .token'
  lockstep watch /orders --from 1042.1`,
		Args:              cli.CheckPrefixArg,
		ValidArgsFunction: cli.CompletePath(conn),
	}
	format := render.AddOutputFlag(cmd)
	flags := cmd.Flags()
	flags.StringVar(&from, "from", "", "resume after this position, such as 1042.1 (default: show only new events)")
	flags.BoolVar(&listing, "listing", false, "list the currently held locks first")
	flags.BoolVar(&exact, "exact", false, "watch only the exact path, excluding child locks")
	flags.BoolVar(&conn.UseNearestNode, "nearest", false, "use the node with the lowest latency")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var options []client.WatchOption
		if exact {
			options = append(options, client.WatchExact())
		}
		switch {
		case from != "" && listing:
			return cli.Usagef("lockstep watch: --listing and --from cannot be used together")
		case from != "":
			after, err := client.ParsePosition(from)
			if err != nil {
				return cli.Usagef("lockstep watch: --from: %w", err)
			}
			options = append(options, client.WatchAfter(after))
		case listing:
			options = append(options, client.WatchListing())
		}
		return runWatch(cmd.Context(), conn, out, cli.PrefixFromArgs(args), *format, options)
	}
	return cmd
}

func runWatch(
	ctx context.Context, conn *cli.Connector, out cli.Output, prefix string, format render.Format, options []client.WatchOption,
) error {
	ctx, stop := cli.CancelOnPipeClose(ctx, out.Stdout)
	defer stop()
	conn.UseAnyNode = true
	c, err := conn.Open(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	for event, err := range cli.Watch(ctx, c, out, prefix, options...) {
		var gap *client.CompactedError
		switch {
		case errors.As(err, &gap):
			gap.Time, gap.WallTime = snapshotTimestamps(ctx, c, gap.Time, gap.WallTime)
			err = render.WriteWatchGap(out.Stdout, format, gap)
		case err == nil:
			if event.Kind == client.EventListing {
				event.Time, event.WallTime = snapshotTimestamps(ctx, c, event.Time, event.WallTime)
			}
			err = render.WriteEvent(out.Stdout, format, event)
		}
		if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// snapshotTimestamps returns the timestamps to print for a watch's snapshot of locks. An empty snapshot has
// no timestamps, so the node's current time is used instead.
func snapshotTimestamps(ctx context.Context, c *client.Client, log client.LogTime, clock time.Time) (client.LogTime, time.Time) {
	if log == 0 {
		if status, err := admin.New(c).Status(ctx, ""); err == nil {
			return status.LogTime, status.LogWallTime
		}
	}
	return log, clock
}
