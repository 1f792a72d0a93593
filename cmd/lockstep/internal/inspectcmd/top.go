package inspectcmd

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
	"lockstep/cmd/lockstep/internal/top"
)

const (
	// minInterval is the minimum sampling interval.
	minInterval = 100 * time.Millisecond
	// onceInterval is the default sampling interval in non-interactive mode.
	onceInterval = 500 * time.Millisecond
	// topRows is the number of locks and sessions to print in non-interactive mode.
	topRows = 20
)

func topCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var once bool
	var every time.Duration
	cmd := &cobra.Command{
		Use:   "top [PREFIX]",
		Short: "Show a live view of the busiest locks and sessions",
		Long: `Show node request rates and the busiest locks, sessions and principals. Press s to change the
sort order and q to quit.

If the output is not a terminal, the command prints a single sample and exits.`,
		Example: `  lockstep top
  lockstep top /orders --sort hold
  lockstep top --sort requests          # find the busiest client
  lockstep top --once -o json | jq '.locks[0]'`,
		Args:              cli.PrefixArg,
		ValidArgsFunction: cli.CompletePath(conn),
	}
	format := render.OutputFlag(cmd)
	cmd.Flags().BoolVar(&once, "once", false, "print a single sample and exit")
	cmd.Flags().DurationVar(&every, "interval", 2*time.Second, "refresh interval")
	order := render.SortFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if every < minInterval {
			return cli.Usagef("lockstep top: invalid --interval %v: must be at least %v", every, minInterval)
		}
		c, err := conn.Open(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		sampler := &top.Sampler{Client: c, Nodes: multiread.Nodes, Prefix: cli.Prefix(args)}
		if !once && *format == render.Table && cli.IsTerminal(out.Stdout) {
			return top.Run(cmd.Context(), top.Config{Interval: every, Order: *order, Sample: sampler.Sample, Explain: cli.Message}, out.Stdout)
		}
		if !cmd.Flags().Changed("interval") {
			every = onceInterval
		}
		return printTop(cmd.Context(), conn, out, sampler, every, *format, *order)
	}
	return cmd
}

// printTop takes two samples to compute rates, and prints the second.
func printTop(
	ctx context.Context, conn *cli.Connector, out cli.Output, s *top.Sampler, every time.Duration, f render.Format, by render.TopOrder,
) error {
	take := func() (render.Top, error) {
		ctx, cancel := context.WithTimeout(ctx, conn.Timeout)
		defer cancel()
		return s.Sample(ctx)
	}
	if _, err := take(); err != nil {
		return err
	}
	if !cli.Sleep(ctx, every) {
		return context.Cause(ctx)
	}
	t, err := take()
	if err != nil {
		return err
	}
	t.Sort(by)
	t.Cut(topRows)
	err = render.WriteTop(out.Stdout, f, t, by, 0 /* width */)
	if err == nil && slices.ContainsFunc(t.Clusters, func(c render.TopCluster) bool { return c.Problem != "" }) {
		return cli.ExitError(cli.ExitUnavailable)
	}
	return err
}
