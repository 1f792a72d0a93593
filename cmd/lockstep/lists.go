package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/internal/render"
	"lockstep/internal/suggest"
)

// errUpToDate is returned if a node answers, and the cluster does not.
var errUpToDate = errors.New("an answer that is up to date needs a quorum")

// readFlags holds the flags that all listings share.
type readFlags struct {
	format *render.Format
	stale  time.Duration
	cmd    *cobra.Command
}

func (a *app) readable(cmd *cobra.Command) *readFlags {
	r := &readFlags{format: render.OutputFlag(cmd), cmd: cmd}
	cmd.Flags().DurationVar(&r.stale, "stale", 0,
		"accept an answer that is at most this old, from any node; -1s: of any age (default: up to date)")
	cmd.PreRun = func(cmd *cobra.Command, _ []string) {
		a.anyNode = cmd.Flags().Changed("stale")
		a.upToDate = !a.anyNode
	}
	return r
}

func (r *readFlags) options() []client.ReadOption {
	if !r.cmd.Flags().Changed("stale") {
		return nil
	}
	return []client.ReadOption{client.ReadStale(max(r.stale, client.AnyAge))} // every negative time means any age
}

// byPages returns the context and the options for a listing that may be long. --timeout then bounds each page, and not their sum:
// nodes slow down clients that are no operators.
func (a *app) byPages(r *readFlags) (context.Context, []client.ReadOption) {
	return r.cmd.Context(), append(r.options(), client.ReadPageTimeout(a.timeout))
}

// collect returns all items of a listing, and stores which node answered in read.
func collect[T any](list *client.List[T], read *client.ReadInfo) ([]T, error) {
	all, err := list.Collect()
	*read = list.Read()
	return all, err
}

// prefixOf returns the requested prefix without a slash at its end, or "/" for all paths.
func prefixOf(args []string) string { return cmp.Or(strings.TrimSuffix(optional(args, 0), "/"), "/") }

const staleHelp = `

The answer is up to date unless --stale allows an older one. Any node can give a stale answer,
even without a quorum. With --endpoints, the nodes given there do, such as a replica nearby.`

func (a *app) locksCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "locks [PREFIX]",
		SuggestFor: []string{"ls", "list"},
		Short:      "List locks and who holds them",
		Long: `Lists the locks at and below PREFIX that are held, waited for, closed by a lock delay, or have
a value. HELD is how long the lock has been held, ENDS is when its lease, hold or lock delay ends.` + staleHelp,
		Example: `  lockstep locks
  lockstep locks /orders -o json | jq -r '.locks[].holders[].token'
  lockstep locks --stale -1s      # works without a quorum`,
		Args:              atMostPrefix,
		ValidArgsFunction: a.completePath,
	}
	flags := a.readable(cmd)
	cmd.RunE = a.connected(func(_ context.Context, c *client.Client, args []string) error {
		ctx, options := a.byPages(flags)
		var l render.Locks
		var err error
		l.Locks, err = collect(c.ListLocks(ctx, prefixOf(args), options...), &l.Read)
		if err == nil {
			l.Sessions, err = c.FindSessions(ctx, render.Involved(l.Locks, nil), options...)
		}
		if err != nil {
			return err
		}
		return render.WriteLocks(a.stdout, *flags.format, l, prefixOf(args))
	})
	return cmd
}

func (a *app) sessionsCommand() *cobra.Command {
	var order string
	var noLeases bool
	cmd := &cobra.Command{
		Use:        "sessions [PREFIX]",
		SuggestFor: []string{"leases"},
		Short:      "List the clients' sessions and leases",
		Long: `Lists all sessions and leases, or those that hold or wait for a lock at or below PREFIX.

SILENT is the time since the last heartbeat. A session whose heartbeats are late is in JEOPARDY.
When SILENT reaches the TTL, the session expires and its locks are granted to waiters. A session is
LEFT between the steps of a pipeline that uses "lockstep acquire": it is as it should be.

Leases have a table of their own, because they have no heartbeats. ENDS is when a lease ends
unless it is extended.

REQUESTS/S is how many requests arrived in a second lately, and ADDRESS where they come from. Below
the list are the sums of each principal. Only the leader knows these numbers.` + staleHelp,
		Example: `  lockstep sessions
  lockstep sessions --sort requests     # who makes the noise?
  lockstep sessions /orders -o yaml`,
		Args:              atMostPrefix,
		ValidArgsFunction: a.completePath,
	}
	flags := a.readable(cmd)
	orders := []string{"session", "requests"}
	cmd.Flags().StringVar(&order, "sort", orders[0], "order of the sessions: "+strings.Join(orders, ", "))
	cmd.Flags().BoolVar(&noLeases, "no-leases", false, "list only sessions")
	_ = cmd.RegisterFlagCompletionFunc("sort", oneOf(orders...))
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !slices.Contains(orders, order) {
			return usage("lockstep sessions: --sort: no such order: %s%s; choose one of: %s",
				shown(order), suggest.Ask(order, orders), strings.Join(orders, ", "))
		}
		return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			listing, options := a.byPages(flags)
			if noLeases {
				options = append(options, client.ReadWithoutLeases())
			}
			l, err := sessionsAt(listing, c, prefixOf(args), options)
			if err == nil && len(l.Sessions) == 0 {
				err = mayRead(ctx, c, flags)
			}
			if err != nil {
				return err
			}
			if order == "requests" {
				slices.SortStableFunc(l.Sessions, func(a, b client.SessionInfo) int { return cmp.Compare(b.Requests, a.Requests) })
			}
			l.Sum()
			return render.WriteSessions(a.stdout, *flags.format, l)
		})
	}
	return cmd
}

// sessionsAt returns the sessions that hold or wait for a lock at or below a prefix. For "/" it returns the idle ones, too.
func sessionsAt(ctx context.Context, c *client.Client, prefix string, options []client.ReadOption) (l render.Sessions, err error) {
	if prefix == "/" {
		l.Sessions, err = collect(c.ListSessions(ctx, options...), &l.Read)
		return l, err
	}
	locks, err := collect(c.ListLocks(ctx, prefix, options...), &l.Read)
	if err != nil {
		return l, err
	}
	waiters, err := c.ListWaiters(ctx, prefix, options...).Collect()
	if err == nil {
		l.Sessions, err = c.FindSessions(ctx, render.Involved(locks, waiters), options...)
	}
	return l, err
}

func (a *app) waitersCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "waiters [PREFIX]",
		Short: "List waiting requests in the order in which they will be served",
		Long: `Lists the requests that wait for a lock at or below PREFIX, in the order in which they will be
served. AHEAD is how many requests are served before this one.` + staleHelp,
		Example: `  lockstep waiters
  lockstep waiters /orders/eu/42`,
		Args:              atMostPrefix,
		ValidArgsFunction: a.completePath,
	}
	flags := a.readable(cmd)
	cmd.RunE = a.connected(func(ctx context.Context, c *client.Client, args []string) error {
		var l render.Waiters
		var err error
		l.Waiters, err = collect(c.ListWaiters(ctx, prefixOf(args), flags.options()...), &l.Read)
		if err != nil {
			return err
		}
		l.Now, err = logTime(ctx, c, prefixOf(args), flags)
		if err != nil {
			return err
		}
		l.Sessions, err = c.FindSessions(ctx, render.Involved(nil, l.Waiters), flags.options()...)
		if err != nil {
			return err
		}
		return render.WriteWaiters(a.stdout, *flags.format, l, prefixOf(args))
	})
	return cmd
}

// mayRead returns an error if the client may read no path at all. Nodes send such a client empty lists of sessions and
// deadlocks, but refuse to list locks.
func mayRead(ctx context.Context, c *client.Client, flags *readFlags) error {
	_, err := logTime(ctx, c, "/", flags)
	return err
}

// logTime returns the service's current log time, to which the times of waiters refer.
func logTime(ctx context.Context, c *client.Client, prefix string, flags *readFlags) (client.LogTime, error) {
	for l, err := range c.ListLocks(ctx, prefix, append(flags.options(), client.ReadPageSize(1))...).All() {
		return l.Now, err
	}
	status, err := c.Status(ctx, "") // only locks come with the time
	return status.LogTime, err
}

// with connects, runs fn with the command's timeout, and closes the connection.
func (a *app) with(ctx context.Context, fn func(context.Context, *client.Client) error) error {
	c, err := a.open(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	err = fn(ctx, c)
	if a.upToDate && errors.Is(err, client.ErrUnavailable) {
		return fmt.Errorf("%w: %w", errUpToDate, err)
	}
	return err
}
