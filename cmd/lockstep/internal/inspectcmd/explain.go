package inspectcmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/inspect"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
)

func explainCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var limit int
	cmd := &cobra.Command{
		Use:        "explain PATH",
		SuggestFor: []string{"why", "blocked", "blockers"},
		Short:      "Explain why a lock is blocked",
		Long: `Show who holds the lock at PATH, what is blocking each waiter, and how to unblock it. The output
also includes forced releases from the last 24 hours.`,
		Example: `  lockstep explain /deploy
  lockstep explain /deploy -o json | jq -r '.waiters[].reasons[]'`,
		Args:              cli.ExactArgs("PATH"),
		ValidArgsFunction: cli.CompletePath(conn),
	}
	read := cli.AddReadFlags(conn, cmd)
	cmd.Flags().IntVar(&limit, "waiters", 10, "number of waiters to explain, up to 100")
	cmd.RunE = conn.WrapRunE(func(ctx context.Context, c *client.Client, args []string) error {
		x, err := inspect.New(c).Describe(ctx, args[0], limit, read.Options()...)
		if err != nil {
			return err
		}
		explained := render.NewLockExplanation(x)
		explained.Revocations, explained.RevocationsError = recentRevocations(ctx, c, args[0], !explained.RawExplanation.Rules.Hierarchy)
		return render.WriteLockExplanation(out.Stdout, *read.Format, explained)
	})
	return cmd
}

const (
	// explain lists up to maxRevocationsShown forced releases from the last revocationLookback.
	revocationLookback  = 24 * time.Hour
	maxRevocationsShown = 3
	// historySearchTimeout is the timeout for the audit log search, after which the history is omitted.
	// historyPerNodeTimeout is the timeout for each node.
	historySearchTimeout  = 6 * time.Second
	historyPerNodeTimeout = time.Second
)

// recentRevocations searches the audit log for recent revocations of the lock, including child locks
// unless exact is set. If the result may be incomplete, unknown describes the reason.
func recentRevocations(ctx context.Context, c *client.Client, path string, exact bool) (revocations []admin.HistoryRecord, unknown string) {
	ctx, cancel := context.WithTimeout(ctx, historySearchTimeout)
	defer cancel()
	h, err := admin.New(c).History(ctx, admin.HistoryQuery{
		Prefix: path, Exact: exact, Actions: []string{"revoking", "revoked", "broken"},
		Since: time.Now().Add(-revocationLookback), Limit: 2 * maxRevocationsShown, Timeout: historyPerNodeTimeout,
	})
	if err != nil && (h == nil || len(h.Records) == 0) {
		return nil, cli.FormatError(err)
	}
	seen := map[client.Token]bool{}
	for _, r := range h.Records {
		// a revocation is logged when it starts and when it completes
		if r.Actor != "" && !seen[r.Token] && len(revocations) < maxRevocationsShown {
			seen[r.Token] = true
			revocations = append(revocations, r)
		}
	}
	return revocations, render.IncompleteSearchReason(h)
}
