package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/internal/render"
)

func (a *app) explainCommand() *cobra.Command {
	var most int
	cmd := &cobra.Command{
		Use:        "explain PATH",
		SuggestFor: []string{"why", "blocked", "blockers"},
		Short:      "Explain why requests for a lock are waiting, and what you can do",
		Long: `Describes the lock at PATH in plain sentences: who holds it, which requests wait for it, in the
order in which they will be served, what blocks each of them, and what you can do about it.
Holders of this lock, of locks above and below it, lock delays and earlier requests can
block a request. For each holder it says since when it has the lock, when it was last heard of,
and what happens if you free the lock. If operators took the lock, or one below it, away during
the last day, it also says who and why.` + staleHelp,
		Example: `  lockstep explain /deploy
  lockstep explain /deploy -o json | jq -r '.waiters[].because[]'`,
		Args:              exactly("PATH"),
		ValidArgsFunction: a.completePath,
	}
	read := a.readable(cmd)
	cmd.Flags().IntVar(&most, "waiters", 10, "how many waiting requests to explain, at most 100")
	cmd.RunE = a.connected(func(ctx context.Context, c *client.Client, args []string) error {
		explained, err := a.explain(ctx, c, args[0], most, read.options())
		if err != nil {
			return err
		}
		explained.Taken, explained.Unknown = takenAway(ctx, c, args[0], !explained.Facts.Rules.Hierarchy)
		return render.WriteExplained(a.stdout, *read.format, explained)
	})
	return cmd
}

// explain describes a lock, its first waiters, and the locks around it.
func (a *app) explain(
	ctx context.Context, c *client.Client, path string, waiters int, options []client.ReadOption,
) (render.Explained, error) {
	x, err := c.Explain(ctx, path, waiters, options...)
	if err != nil {
		return render.Explained{}, err
	}
	near, whole, err := around(ctx, c, x, options)
	if err != nil {
		return render.Explained{}, err
	}
	if !whole {
		say(a.stderr,
			"not all locks below %s were looked at, because there are more than %d; to see them: lockstep locks %s", path, mostLooked, path)
	}
	return render.Explain(x, x.Read, near...), nil
}

const (
	// lately is how far back explain looks for operators who took the lock away, and mostTaken how many it names.
	lately    = 24 * time.Hour
	mostTaken = 3
	// historyPatience is how long explain waits for the audit logs. It explains the rest without them. One answer
	// takes awaitNode at most, also if a node is down.
	historyPatience = 6 * time.Second
	awaitNode       = time.Second
	// mostAround is how many held locks below the explained one are counted, and described how many of them are read
	// with their sessions.
	mostAround = 100
	described  = 10
	// mostLooked is how many locks below the explained one are listed. Most may only have values.
	mostLooked = 2000
)

// around returns the locks above and below that are in the way of an exclusive request: those that are held, and after them
// those that are closed or waited for. It adds the sessions of the holders to x.
// whole is false if there are so many locks below that it has not looked at all.
func around(
	ctx context.Context, c *client.Client, x *client.Explanation, options []client.ReadOption,
) (all []client.LockInfo, whole bool, err error) {
	if !x.Rules.Hierarchy {
		return nil, true, nil
	}
	path := x.Lock.Path
	var others []client.LockInfo
	add := func(l client.LockInfo) {
		if len(l.Holders) > 0 {
			all = append(all, l)
		} else if len(l.LockDelays) > 0 || l.Waiters > 0 {
			others = append(others, l)
		}
	}
	for above := parent(path); above != ""; above = parent(above) {
		l, _, err := lockAt(ctx, c, above, options...)
		if err != nil && !errors.Is(err, client.ErrNotPermitted) {
			return nil, false, err
		}
		l.Holders = slices.DeleteFunc(l.Holders, func(h client.GrantInfo) bool { return intends(h.Mode) })
		l.LockDelays = slices.DeleteFunc(l.LockDelays, func(d client.LockDelayInfo) bool { return intends(d.Mode) })
		add(l)
	}
	whole = true
	looked := 0
	for l, err := range c.ListLocks(ctx, path, append(options, client.ReadPageSize(mostLooked))...).All() {
		if err != nil {
			return nil, false, err
		}
		if l.Path != path {
			add(l)
		}
		if len(all) == mostAround {
			break
		}
		looked++
		if looked == mostLooked {
			whole = false
			break
		}
	}
	for _, l := range all[:min(len(all), described)] {
		y, err := c.Explain(ctx, l.Path, 1, options...)
		if err != nil {
			return nil, false, err
		}
		x.Sessions = append(x.Sessions, y.Sessions...)
	}
	return append(all, others...), whole, nil
}

// intends reports whether a mode leaves the locks below to others.
func intends(m client.Mode) bool {
	return m == client.ModeIntentShared || m == client.ModeIntentExclusive
}

// parent returns the path above, or "".
func parent(path string) string { return path[:max(0, strings.LastIndexByte(path, '/'))] }

// lockAt returns the lock at a path, which is zero if nobody uses it, and which node answered.
func lockAt(ctx context.Context, c *client.Client, path string, options ...client.ReadOption) (client.LockInfo, client.ReadInfo, error) {
	list := c.ListLocks(ctx, path, append(options, client.ReadPageSize(1))...)
	for l, err := range list.All() {
		if err != nil || l.Path == path {
			return l, list.Read(), err
		}
		break // the lock itself comes first
	}
	return client.LockInfo{}, list.Read(), nil
}

// takenAway returns who took the lock away lately, as far as the audit logs know, and why they may not know it.
// Unless exact is set, the locks below count, too.
func takenAway(ctx context.Context, c *client.Client, path string, exact bool) (taken []client.HistoryRecord, unknown string) {
	ctx, cancel := context.WithTimeout(ctx, historyPatience)
	defer cancel()
	h, err := c.Admin().History(ctx, client.HistoryQuery{
		Prefix: path, Exact: exact, Actions: []string{"revoking", "revoked", "broken"},
		Since: time.Now().Add(-lately), Limit: 2 * mostTaken, Wait: awaitNode,
	})
	if err != nil && (h == nil || len(h.Records) == 0) {
		return nil, plain(err)
	}
	told := map[client.Token]bool{}
	for _, r := range h.Records {
		if r.By != "" && !told[r.Token] && len(taken) < mostTaken { // a revocation has two records
			told[r.Token] = true
			taken = append(taken, r)
		}
	}
	return taken, render.Unknown(h)
}
