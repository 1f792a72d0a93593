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
		addRecentRevocations(ctx, c, args[0], &explained)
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

// addRecentRevocations searches the audit log for recent revocations of the lock, including child locks
// in a hierarchy.
func addRecentRevocations(ctx context.Context, c *client.Client, path string, x *render.LockExplanation) {
	ctx, cancel := context.WithTimeout(ctx, historySearchTimeout)
	defer cancel()
	h, err := admin.New(c).History(ctx, admin.HistoryQuery{
		Prefix: path, Exact: !x.RawExplanation.Rules.Hierarchy, Actions: []string{"revoking", "revoked", "broken"},
		Since: time.Now().Add(-revocationLookback), Limit: 2*maxRevocationsShown + 1, Timeout: historyPerNodeTimeout,
	})
	if err != nil && (h == nil || len(h.Records) == 0) {
		x.RevocationsError = cli.FormatError(err)
		return
	}
	// A completed revocation repeats its request. A forced release has its own operator and reason.
	isCompleted := map[client.Token]bool{}
	for _, r := range h.Records {
		if r.Actor != "" && !isCompleted[r.Token] {
			isCompleted[r.Token] = r.Action == "revoked"
			x.Revocations = append(x.Revocations, r)
		}
	}
	if len(x.Revocations) > maxRevocationsShown {
		x.Revocations, x.HasOlderRevocations = x.Revocations[:maxRevocationsShown], true
	}
	x.RevocationsError = render.IncompleteSearchReason(h)
}
