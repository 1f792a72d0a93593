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
	minTopSampleInterval = 100 * time.Millisecond
	// oneShotSampleInterval is the default sampling interval in non-interactive mode.
	oneShotSampleInterval = 500 * time.Millisecond
	// oneShotTopRows is the number of locks and sessions to print in non-interactive mode.
	oneShotTopRows = 20
)

func topCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var once bool
	var interval time.Duration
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
		Args:              cli.CheckPrefixArg,
		ValidArgsFunction: cli.CompletePath(conn),
	}
	format := render.AddOutputFlag(cmd)
	cmd.Flags().BoolVar(&once, "once", false, "print a single sample and exit")
	cmd.Flags().DurationVar(&interval, "interval", 2*time.Second, "refresh interval")
	order := render.AddTopSortFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if interval < minTopSampleInterval {
			return cli.Usagef("lockstep top: invalid --interval %v: must be at least %v", interval, minTopSampleInterval)
		}
		c, err := conn.Open(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		sampler := &top.Sampler{Client: c, FetchNodeStatuses: multiread.NodeStatuses, Prefix: cli.PrefixFromArgs(args)}
		if !once && *format == render.FormatTable && cli.IsTerminal(out.Stdout) {
			return top.Run(cmd.Context(),
				top.Config{RefreshInterval: interval, SortOrder: *order, TakeSample: sampler.Sample, FormatError: cli.FormatError}, out.Stdout)
		}
		if !cmd.Flags().Changed("interval") {
			interval = oneShotSampleInterval
		}
		return printTopOnce(cmd.Context(), conn, out, sampler, interval, *format, *order)
	}
	return cmd
}

// printTopOnce takes two samples to compute rates, and prints the second.
func printTopOnce(
	ctx context.Context, conn *cli.Connector, out cli.Output, s *top.Sampler, interval time.Duration,
	f render.Format, order render.TopSortOrder,
) error {
	sample := func() (render.TopSample, error) {
		ctx, cancel := context.WithTimeout(ctx, conn.Timeout)
		defer cancel()
		return s.Sample(ctx)
	}
	if _, err := sample(); err != nil {
		return err
	}
	if !cli.Sleep(ctx, interval) {
		return context.Cause(ctx)
	}
	t, err := sample()
	if err != nil {
		return err
	}
	t.Sort(order)
	t.TruncateLists(oneShotTopRows)
	err = render.WriteTop(out.Stdout, f, t, order, 0 /* width */)
	if err == nil && slices.ContainsFunc(t.Clusters, func(c render.TopClusterSummary) bool { return c.ConnectionProblem != "" }) {
		return cli.ExitError(cli.ExitUnavailable)
	}
	return err
}
