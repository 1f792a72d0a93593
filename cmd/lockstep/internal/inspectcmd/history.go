package inspectcmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lockstep/client/admin"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
)

// historyActions returns the audit log's actions. Importing them would link the server, so a test
// keeps the two lists equal.
func historyActions() []string {
	return []string{
		"granted", "converted", "released", "expired", "revoking", "revoked", "broken", "key-dropped", "left-locked",
		"value-set", "value-cleared", "policy-set", "permissions-set", "routes-set", "run-repeated", "run-deleted",
		"session-opened", "session-ended", "session-expired", "lease-queued",
		"members-changed", "backup-sent", "rejected", "connection-rejected",
	}
}

func historyCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	q, actions := admin.HistoryQuery{}, historyActions()
	since := sinceFlag{now: time.Now}
	cmd := &cobra.Command{
		Use:        "history [PREFIX]",
		SuggestFor: []string{"audit", "log", "last"},
		Short:      "Show who used a lock, and who took it away",
		Long: `Shows the audit log of the locks at and below PREFIX, newest first: who was
granted a lock, who released or lost it, and which operator took it away and why. HELD is how
long the lock was held. "released" does not mean that the command has succeeded: it may have been
killed. Without PREFIX it also shows expired sessions, changes of the cluster's members, and
rejected connections. WHY begins with the node that relayed the request, if it matters: "through
n2". A line "new epoch" marks a restore or a recovery. Grants from before it may have no end.

Every node keeps an audit log. The node that answers asks all others, so nothing is missing if a
node was down. No quorum is needed. If the log does not go back far enough, or has a gap, the
answer says so. If nothing is found and a node did not answer, the exit code is 69, because that
node may know more. Nodes write records in batches, so those of the last second may not show yet.

--action selects one or more of: granted, converted, released, expired, revoking (the holder was
asked to release the lock), revoked, broken (taken away without asking), key-dropped (a client of
Redis deleted or overwrote a key of its principal without comparing the value), left-locked (the
session of a persistent lock ended), value-set, value-cleared, policy-set, permissions-set,
routes-set, run-repeated, run-deleted, session-opened, session-ended, session-expired, lease-queued,
members-changed, backup-sent, rejected, connection-rejected. Without --action, it shows all except
session-opened and session-ended.`,
		Example: `  lockstep history /deploy --since 7d
  lockstep history --action broken,revoked --since 24h
  lockstep history /orders --principal ci -o json | jq -r '.records[].client'`,
		Args:              cli.PrefixArg,
		ValidArgsFunction: cli.CompletePath(conn),
	}
	format := render.OutputFlag(cmd)
	flags := cmd.Flags()
	flags.Var(&since, "since", "how far back, such as 90m, 24h or 7d, or a date such as 2006-01-02 (default: all)")
	flags.StringVar(&q.Principal, "principal", "", "only what this principal did, as holder or as operator")
	flags.StringSliceVar(&q.Actions, "action", nil, "only these actions, separated by commas")
	flags.BoolVar(&q.Exact, "exact", false, "only the lock at the path itself, not those below it")
	flags.IntVar(&q.Limit, "limit", 100, "maximum number of records to show, newest first")
	_ = cmd.RegisterFlagCompletionFunc("action", cli.OneOf(actions...))
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for _, action := range q.Actions {
			if !slices.Contains(actions, action) {
				return cli.Usagef("lockstep history: --action: unknown action %s%s; choose from: %s",
					cli.Quote(action), cmdline.DidYouMean(action, actions), strings.Join(actions, ", "))
			}
		}
		if len(q.Actions) == 0 {
			q.Actions = slices.DeleteFunc(slices.Clone(actions), func(action string) bool {
				return action == "session-opened" || action == "session-ended" // each command has its own session
			})
		}
		q.Prefix, q.Since = cli.Prefix(args), since.at
		if q.Limit < 1 {
			return cli.Usagef("lockstep history: --limit %d is not positive", q.Limit)
		}
		c, err := conn.Open(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		// The search may take longer than --timeout, which bounds each of its requests.
		notice := time.AfterFunc(slowSearch, func() { out.Notef("still searching: the audit logs are large, or a node does not answer") })
		defer notice.Stop()
		h, err := searchHistory(cmd.Context(), c, q)
		if err != nil && (h == nil || len(h.Records) == 0) {
			return err
		}
		return errors.Join(writeHistory(out, *format, h,
			render.HistoryView{Prefix: q.Prefix, Since: q.Since, Epoch: c.Home().Epoch(), Zone: time.Local}),
			err)
	}
	return cmd
}

// slowSearch is how long a search runs before the command prints a progress message.
const slowSearch = 3 * time.Second

// errIncompleteSearch is returned if an incomplete search finds nothing.
var errIncompleteSearch error = &cli.Error{
	Text: "nothing was found, but the search was incomplete",
	Code: cli.ExitUnavailable,
	Hint: "ask again when all nodes answer: lockstep status",
}

func writeHistory(out cli.Output, format render.Format, h *admin.History, v render.HistoryView) error {
	unknown := render.Unknown(h)
	if unknown == "" || format != render.Table {
		if err := render.WriteHistory(out.Stdout, format, h, v); err != nil || unknown == "" {
			return err
		}
	}
	return fmt.Errorf("%w: %s", errIncompleteSearch, unknown)
}

// sinceFlag is a flag for a time in the past: an age, or a date.
type sinceFlag struct {
	now  func() time.Time
	text string
	at   time.Time
}

var _ pflag.Value = (*sinceFlag)(nil)

// Set implements pflag.Value.
func (m *sinceFlag) Set(s string) error {
	m.text = s
	for _, layout := range []string{time.RFC3339, time.DateTime, time.DateOnly} {
		if at, err := time.ParseInLocation(layout, s, time.Local); err == nil {
			m.at = at
			return nil
		}
	}
	age, err := cmdline.ParseDuration(s)
	if err != nil || age <= 0 {
		return fmt.Errorf("%s is not a time in the past: want an age such as 90m, 24h or 7d, or a date such as 2006-01-02", cli.Quote(s))
	}
	m.at = m.now().Add(-age)
	return nil
}

// String implements pflag.Value.
func (m *sinceFlag) String() string { return m.text }

// Type implements pflag.Value.
func (m *sinceFlag) Type() string { return "time" }
