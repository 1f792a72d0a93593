package look

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/query"
	"lockstep/internal/render"
)

func explainCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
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
the last day, it also says who and why.` + cli.StaleHelp,
		Example: `  lockstep explain /deploy
  lockstep explain /deploy -o json | jq -r '.waiters[].because[]'`,
		Args:              cli.ExactArgs("PATH"),
		ValidArgsFunction: cli.CompletePath(conn),
	}
	read := cli.AddReadFlags(conn, cmd)
	cmd.Flags().IntVar(&most, "waiters", 10, "how many waiting requests to explain, at most 100")
	cmd.RunE = conn.RunE(func(ctx context.Context, c *client.Client, args []string) error {
		explained, err := query.Explain(ctx, out, c, args[0], most, read.Options())
		if err != nil {
			return err
		}
		explained.Taken, explained.Unknown = takenAway(ctx, c, args[0], !explained.Facts.Rules.Hierarchy)
		return render.WriteExplained(out.Stdout, *read.Format, explained)
	})
	return cmd
}

const (
	// lately is how far back explain looks for operators who took the lock away, and mostTaken how many it names.
	lately    = 24 * time.Hour
	mostTaken = 3
	// historyPatience is how long explain waits for the audit logs. It explains the rest without them. One answer
	// takes awaitNode at most, also if a node is down.
	historyPatience = 6 * time.Second
	awaitNode       = time.Second
)

// takenAway returns who took the lock away lately, as far as the audit logs know, and why they may not know it.
// Unless exact is set, the locks below count, too.
func takenAway(ctx context.Context, c *client.Client, path string, exact bool) (taken []admin.HistoryRecord, unknown string) {
	ctx, cancel := context.WithTimeout(ctx, historyPatience)
	defer cancel()
	h, err := admin.New(c).History(ctx, admin.HistoryQuery{
		Prefix: path, Exact: exact, Actions: []string{"revoking", "revoked", "broken"},
		Since: time.Now().Add(-lately), Limit: 2 * mostTaken, Wait: awaitNode,
	})
	if err != nil && (h == nil || len(h.Records) == 0) {
		return nil, cli.Message(err)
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
