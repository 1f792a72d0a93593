package inspectcmd

import (
	"context"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
)

func locksCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "locks [PREFIX]",
		SuggestFor: []string{"ls", "list"},
		Short:      "List locks and their holders",
		Long: `List the locks under PREFIX that have a holder, waiter, lock delay or value. Text filters are
case-insensitive.`,
		Annotations: cmdline.FooterAnnotation(`Columns:
  STATE      HELD, DELAYED (lock delay), QUEUED (waiters are blocked by another lock) or FREE
  TOKEN      the holder's fencing token; use -o json to see its floor
  HELD       how long the lock has been held
  EXPIRES    when the lease, hold limit or lock delay expires
  REJECTED   percentage of recent attempts that failed because the lock was held`),
		Example: `  lockstep locks
  lockstep locks --search deploy
  lockstep locks --host ci-7 --sort age
  lockstep locks /orders -o json | jq -r '.locks[].holders[].token'
  lockstep locks --stale -1s      # works without a quorum`,
		Args:              cli.CheckPrefixArg,
		ValidArgsFunction: cli.CompletePath(conn),
	}
	flags, limit := cli.AddReadFlags(conn, cmd), addLimitFlag(cmd, out)
	var search inspect.LockSearch
	cmd.Flags().StringVar(&search.Path, "search", "", "show only locks whose path contains `TEXT`")
	cmd.Flags().StringVar(&search.Client, "client", "", "filter by `TEXT` in a holder's or waiter's label or principal")
	cmd.Flags().StringVar(&search.Host, "host", "", "filter by `TEXT` in a holder's or waiter's hostname or address")
	cmd.Flags().Uint64Var((*uint64)(&search.Session), "session", 0, "show only locks held or requested by this session or lease `ID`")
	cmdline.GroupFlags(cmd, "Filter", "search", "client", "host", "session")
	order := render.AddSortFlag(cmd, "path", "waiters", "age") // same order as inspect.LockOrder
	cmd.RunE = conn.WrapRunE(func(_ context.Context, c *client.Client, args []string) error {
		ctx, options := flags.PagedOptions(conn.Timeout)
		search.Prefix, search.Order, search.Limit = cli.PrefixFromArgs(args), inspect.LockOrder(order()), limit.effectiveLimit(*flags.Format)
		return multiread.StreamPerCluster(ctx, c, out, flags, search.Prefix,
			func(c *client.Cluster, out cli.Output, part *render.ClusterSection) error {
				return multiread.StreamLocks(ctx, c, search, options, func(l render.LocksPage) error {
					printOmittedCount(out, search.Limit, l.TotalMatches, "PREFIX, --search, --client or --host")
					return part.WriteLocks(l, search.Prefix)
				})
			})
	})
	return cmd
}

func sessionsCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "sessions [PREFIX]",
		SuggestFor: []string{"leases"},
		Short:      "List sessions and leases",
		Long: `List client sessions and leases. Specify PREFIX to show only clients that hold or are waiting
for a lock under that path. Text filters are case-insensitive.`,
		Annotations: cmdline.FooterAnnotation(`Columns:
  HEARTBEAT    time since the last heartbeat; the session expires when this reaches the TTL
  EXPIRES      when the lease expires unless it is renewed
  REQUESTS/S   recent request rate, as seen by the leader`),
		Example: `  lockstep sessions
  lockstep sessions --sort requests     # find the busiest client
  lockstep sessions --expiring --sort remaining
  lockstep sessions --host ci-7
  lockstep sessions /orders -o yaml`,
		Args:              cli.CheckPrefixArg,
		ValidArgsFunction: cli.CompletePath(conn),
	}
	flags, limit := cli.AddReadFlags(conn, cmd), addLimitFlag(cmd, out)
	var search inspect.SessionSearch
	cmd.Flags().StringVar(&search.Client, "client", "", "filter by `TEXT` in the label or principal")
	cmd.Flags().StringVar(&search.Host, "host", "", "filter by `TEXT` in the hostname or address")
	cmd.Flags().BoolVar(&search.NearExpiry, "expiring", false, "show only sessions and leases that are about to expire")
	noLeases := cmd.Flags().Bool("no-leases", false, "list only sessions")
	cmdline.GroupFlags(cmd, "Filter", "client", "host", "expiring", "no-leases")
	order := render.AddSortFlag(cmd, "number", "remaining", "grants", "requests") // same order as inspect.SessionOrder
	cmd.RunE = conn.WrapRunE(func(_ context.Context, c *client.Client, args []string) error {
		ctx, options := flags.PagedOptions(conn.Timeout)
		if *noLeases {
			options = append(options, inspect.ReadWithoutLeases())
		}
		search.Order, search.Limit = inspect.SessionOrder(order()), limit.effectiveLimit(*flags.Format)
		return multiread.StreamPerCluster(ctx, c, out, flags, cli.PrefixFromArgs(args),
			func(c *client.Cluster, out cli.Output, part *render.ClusterSection) error {
				return multiread.StreamSessions(ctx, c, cli.PrefixFromArgs(args), search, options, func(l render.SessionsPage) error {
					if len(l.Sessions) == 0 {
						if err := checkReadAccess(ctx, c, options); err != nil {
							return err
						}
					}
					printOmittedCount(out, search.Limit, l.TotalMatches, "--client, --host, --expiring or --no-leases")
					return part.WriteSessions(l)
				})
			})
	})
	return cmd
}

func waitersCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "waiters [PREFIX]",
		Short: "List waiting requests in queue order",
		Long: `List the requests that are waiting for locks under PREFIX. The AHEAD column shows how many
requests will be served first.

Use --tree to trace blocked requests back to the holder that is blocking them.`,
		Example: `  lockstep waiters
  lockstep waiters --tree      # find the blocking holders
  lockstep waiters /orders/eu/42`,
		Args:              cli.CheckPrefixArg,
		ValidArgsFunction: cli.CompletePath(conn),
	}
	flags := cli.AddReadFlags(conn, cmd)
	tree := cmd.Flags().Bool("tree", false, "group waiters into trees by the lock that blocks them")
	cmd.RunE = conn.WrapRunE(func(_ context.Context, c *client.Client, args []string) error {
		ctx, options := flags.PagedOptions(conn.Timeout)
		trees := maxWaitTrees
		if *flags.Format == render.FormatTable && cli.IsTerminal(out.Stdout) {
			trees = maxWaitTreesOnTerminal
		}
		return multiread.PrintPerCluster(ctx, c, out, flags, cli.PrefixFromArgs(args),
			func(c *client.Cluster, out cli.Output, format render.Format) error {
				if *tree {
					return printWaitTrees(ctx, c, out, format, cli.PrefixFromArgs(args), trees, options)
				}
				var l render.WaiterList
				var err error
				l.Waiters, err = multiread.CollectWithReadInfo(c.ListWaiters(ctx, cli.PrefixFromArgs(args), options...), &l.ReadInfo)
				if err != nil {
					return err
				}
				l.Now = l.ReadInfo.Now
				l.Sessions, err = inspect.New(c).FindSessions(ctx, render.CollectSessionIDs(nil, l.Waiters), options...)
				if err != nil {
					return err
				}
				return render.WriteWaiters(out.Stdout, format, l, cli.PrefixFromArgs(args))
			})
	})
	return cmd
}

// These limits apply to "waiters --tree". maxWaitTrees is the most that the server returns.
const maxWaitTreesOnTerminal, maxWaitTrees = 20, 500

func printWaitTrees(
	ctx context.Context, c *client.Cluster, out cli.Output, format render.Format, prefix string, limit int, options []client.ReadOption,
) error {
	g, err := inspect.New(c).WaitGraph(ctx, prefix, limit, options...)
	if err != nil {
		return err
	}
	if err := render.WriteWaitGraph(out.Stdout, format, *g, prefix); err != nil {
		return err
	}
	if len(g.Roots) < int(g.TotalRoots) {
		out.Notef("showing the top %d of %d trees; filter by PREFIX, or omit --tree to list all waiters", len(g.Roots), g.TotalRoots)
	}
	return nil
}

// checkReadAccess returns an error if the client has no read permission on any path. It tries to list
// locks, because session and deadlock listings return empty results instead of a permission error.
func checkReadAccess(ctx context.Context, c multiread.LockLister, options []client.ReadOption) error {
	_, err := multiread.CheckPrefixListable(ctx, c, "/", options...)
	return err
}
