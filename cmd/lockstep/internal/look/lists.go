package look

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/query"
	"lockstep/internal/render"
	"lockstep/internal/suggest"
)

func locksCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "locks [PREFIX]",
		SuggestFor: []string{"ls", "list"},
		Short:      "List locks and who holds them",
		Long: `Lists the locks at and below PREFIX that are held, waited for, closed by a lock delay, or have
a value. HELD is how long the lock has been held, ENDS is when its lease, hold or lock delay ends.` + cli.StaleHelp,
		Example: `  lockstep locks
  lockstep locks /orders -o json | jq -r '.locks[].holders[].token'
  lockstep locks --stale -1s      # works without a quorum`,
		Args:              cli.PrefixArg,
		ValidArgsFunction: cli.CompletePath(conn),
	}
	flags := cli.AddReadFlags(conn, cmd)
	cmd.RunE = conn.RunE(func(_ context.Context, c *client.Client, args []string) error {
		ctx, options := flags.Paged(conn.Timeout)
		var l render.Locks
		var err error
		l.Locks, err = query.Collect(c.ListLocks(ctx, cli.Prefix(args), options...), &l.Read)
		if err == nil {
			l.Sessions, err = c.FindSessions(ctx, render.Involved(l.Locks, nil), options...)
		}
		if err != nil {
			return err
		}
		return render.WriteLocks(out.Stdout, *flags.Format, l, cli.Prefix(args))
	})
	return cmd
}

func sessionsCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var order string
	var noLeases bool
	cmd := &cobra.Command{
		Use:        "sessions [PREFIX]",
		SuggestFor: []string{"leases"},
		Short:      "List the clients' sessions and leases",
		Long: `Lists all sessions and leases, or those that hold or wait for a lock at or below PREFIX.

SILENT is the time since the last heartbeat. A session whose heartbeats are late is in JEOPARDY.
When SILENT reaches the TTL, the session expires and its locks are granted to waiters. A session is
LEFT between the steps of a pipeline that uses "lockstep acquire"; that is normal.

Leases have a table of their own, because they have no heartbeats. ENDS is when a lease ends
unless it is extended.

REQUESTS/S is the recent request rate, and ADDRESS is the client's address. Totals for each
principal follow the list. Only the leader knows these numbers.` + cli.StaleHelp,
		Example: `  lockstep sessions
  lockstep sessions --sort requests     # find the busiest client
  lockstep sessions /orders -o yaml`,
		Args:              cli.PrefixArg,
		ValidArgsFunction: cli.CompletePath(conn),
	}
	flags := cli.AddReadFlags(conn, cmd)
	orders := []string{"session", "requests"}
	cmd.Flags().StringVar(&order, "sort", orders[0], "order of the sessions: "+strings.Join(orders, ", "))
	cmd.Flags().BoolVar(&noLeases, "no-leases", false, "list only sessions")
	_ = cmd.RegisterFlagCompletionFunc("sort", cli.OneOf(orders...))
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !slices.Contains(orders, order) {
			return cli.Usagef("lockstep sessions: --sort: no such order: %s%s; choose one of: %s",
				cli.Quote(order), suggest.Ask(order, orders), strings.Join(orders, ", "))
		}
		return conn.Do(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			listing, options := flags.Paged(conn.Timeout)
			if noLeases {
				options = append(options, client.ReadWithoutLeases())
			}
			l, err := sessionsAt(listing, c, cli.Prefix(args), options)
			if err == nil && len(l.Sessions) == 0 {
				err = checkReadAccess(ctx, c, flags)
			}
			if err != nil {
				return err
			}
			if order == "requests" {
				slices.SortStableFunc(l.Sessions, func(a, b client.SessionInfo) int { return cmp.Compare(b.Requests, a.Requests) })
			}
			l.Sum()
			return render.WriteSessions(out.Stdout, *flags.Format, l)
		})
	}
	return cmd
}

// sessionsAt returns the sessions that hold or wait for a lock at or below a prefix. For "/" it returns the idle ones, too.
func sessionsAt(ctx context.Context, c *client.Client, prefix string, options []client.ReadOption) (l render.Sessions, err error) {
	if prefix == "/" {
		l.Sessions, err = query.Collect(c.ListSessions(ctx, options...), &l.Read)
		return l, err
	}
	locks, err := query.Collect(c.ListLocks(ctx, prefix, options...), &l.Read)
	if err != nil {
		return l, err
	}
	waiters, err := c.ListWaiters(ctx, prefix, options...).Collect()
	if err == nil {
		l.Sessions, err = c.FindSessions(ctx, render.Involved(locks, waiters), options...)
	}
	return l, err
}

func waitersCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "waiters [PREFIX]",
		Short: "List waiting requests in the order in which they will be served",
		Long: `Lists the requests that wait for a lock at or below PREFIX, in the order in which they will be
served. AHEAD is how many requests are served before this one. A request for several locks has a
row at each of them, with the same WAITER.` + cli.StaleHelp,
		Example: `  lockstep waiters
  lockstep waiters /orders/eu/42`,
		Args:              cli.PrefixArg,
		ValidArgsFunction: cli.CompletePath(conn),
	}
	flags := cli.AddReadFlags(conn, cmd)
	cmd.RunE = conn.RunE(func(ctx context.Context, c *client.Client, args []string) error {
		var l render.Waiters
		var err error
		l.Waiters, err = query.Collect(c.ListWaiters(ctx, cli.Prefix(args), flags.Options()...), &l.Read)
		if err != nil {
			return err
		}
		l.Now, err = logTime(ctx, c, cli.Prefix(args), flags)
		if err != nil {
			return err
		}
		l.Sessions, err = c.FindSessions(ctx, render.Involved(nil, l.Waiters), flags.Options()...)
		if err != nil {
			return err
		}
		return render.WriteWaiters(out.Stdout, *flags.Format, l, cli.Prefix(args))
	})
	return cmd
}

// checkReadAccess returns an error if the client may read no path at all. Nodes send such a client empty lists of sessions and
// deadlocks, but refuse to list locks.
func checkReadAccess(ctx context.Context, c *client.Client, flags *cli.ReadFlags) error {
	_, err := logTime(ctx, c, "/", flags)
	return err
}

// logTime returns the service's current log time, to which the times of waiters refer.
func logTime(ctx context.Context, c *client.Client, prefix string, flags *cli.ReadFlags) (client.LogTime, error) {
	for l, err := range c.ListLocks(ctx, prefix, append(flags.Options(), client.ReadPageSize(1))...).All() {
		return l.Now, err
	}
	status, err := admin.New(c).Status(ctx, "") // an empty listing has no log time
	return status.LogTime, err
}
