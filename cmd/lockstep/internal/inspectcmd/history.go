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

// auditActionNames returns the audit log action names. The list is duplicated to avoid linking the
// server into the CLI, and a test keeps the two copies in sync.
func auditActionNames() []string {
	return []string{
		"granted", "converted", "released", "expired", "revoking", "revoked", "broken", "key-dropped", "left-locked",
		"value-set", "value-cleared", "policy-set", "permissions-set", "routes-set", "run-repeated", "run-deleted",
		"session-opened", "session-ended", "session-expired", "lease-queued",
		"members-changed", "backup-sent", "rejected", "connection-rejected",
	}
}

func historyCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	q, actions := admin.HistoryQuery{}, auditActionNames()
	since := sinceFlag{now: time.Now}
	cmd := &cobra.Command{
		Use:        "history [PREFIX]",
		SuggestFor: []string{"audit", "log", "last"},
		Short:      "Search the audit log",
		Long: `Show audit records for the locks under PREFIX, newest first. If you omit PREFIX, the output
also includes cluster events such as membership changes.

The command searches all reachable nodes and does not require a quorum. Records can take about a
second to appear.`,
		Annotations: cmdline.FooterAnnotation(`Actions:
  Locks      granted, converted, released, expired, lease-queued, left-locked (persistent lock)
  Forced     revoking, revoked, broken (released with --now), key-dropped (by a Redis client)
  Data       value-set, value-cleared, run-repeated, run-deleted
  Sessions   session-expired, session-opened, session-ended (the last two are hidden by default)
  Cluster    policy-set, permissions-set, routes-set, members-changed, backup-sent
  Access     rejected, connection-rejected

Exit Codes:
  69   no records were found, and at least one node did not respond`),
		Example: `  lockstep history /deploy --since 7d
  lockstep history --action revoking,broken --since 24h
  lockstep history /orders --principal ci -o json | jq -r '.records[].client'`,
		Args:              cli.CheckPrefixArg,
		ValidArgsFunction: cli.CompletePath(conn),
	}
	format := render.AddOutputFlag(cmd)
	flags := cmd.Flags()
	flags.Var(&since, "since", "show records newer than a duration (24h, 7d) or date (2006-01-02)")
	flags.StringVar(&q.Principal, "principal", "", "filter by the holder's or operator's principal")
	flags.StringSliceVar(&q.Actions, "action", nil, "filter by action (comma-separated)")
	flags.BoolVar(&q.Exact, "exact", false, "match only the exact path, excluding child locks")
	flags.IntVar(&q.Limit, "limit", 100, "maximum number of records to show, newest first")
	_ = cmd.RegisterFlagCompletionFunc("action", cli.CompleteChoices(actions...))
	cmdline.GroupFlags(cmd, "Filter", "since", "principal", "action", "exact")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for _, action := range q.Actions {
			if !slices.Contains(actions, action) {
				return cli.Usagef("lockstep history: --action: unknown action %s%s; choose from: %s",
					cli.QuoteUserInput(action), cmdline.DidYouMean(action, actions), strings.Join(actions, ", "))
			}
		}
		if len(q.Actions) == 0 {
			q.Actions = slices.DeleteFunc(slices.Clone(actions), func(action string) bool {
				return action == "session-opened" || action == "session-ended" // too noisy: each command opens a session
			})
		}
		q.Prefix, q.Since = cli.PrefixFromArgs(args), since.cutoffTime
		if q.Limit < 1 {
			return cli.Usagef("lockstep history: invalid --limit %d: must be positive", q.Limit)
		}
		c, err := conn.Open(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		// --timeout applies to each request, so the whole search may take longer.
		notice := time.AfterFunc(slowSearchNoticeDelay,
			func() { out.Notef("still searching: the audit logs are large or a node is not responding") })
		defer notice.Stop()
		h, err := searchHistory(cmd.Context(), c, q)
		if err != nil && (h == nil || len(h.Records) == 0) {
			return err
		}
		return errors.Join(writeHistory(out, *format, h,
			render.HistoryOptions{Prefix: q.Prefix, Since: q.Since, Epoch: c.Home().Epoch(), TimeZone: time.Local}),
			err)
	}
	return cmd
}

const slowSearchNoticeDelay = 3 * time.Second

// errIncompleteSearch is returned if an incomplete search finds nothing.
var errIncompleteSearch error = &cli.Error{
	Message:  "nothing was found, but the search was incomplete",
	ExitCode: cli.ExitUnavailable,
	Hint:     "try again when all nodes are reachable (see `lockstep status`)",
}

func writeHistory(out cli.Output, format render.Format, h *admin.History, v render.HistoryOptions) error {
	unknown := render.IncompleteSearchReason(h)
	if unknown == "" || format != render.FormatTable {
		if err := render.WriteHistory(out.Stdout, format, h, v); err != nil || unknown == "" {
			return err
		}
	}
	return fmt.Errorf("%w: %s", errIncompleteSearch, unknown)
}

// sinceFlag is a flag that accepts either a date or a duration before now.
type sinceFlag struct {
	now        func() time.Time
	rawValue   string
	cutoffTime time.Time
}

var _ pflag.Value = (*sinceFlag)(nil)

// Set implements pflag.Value.
func (f *sinceFlag) Set(s string) error {
	f.rawValue = s
	for _, layout := range []string{time.RFC3339, time.DateTime, time.DateOnly} {
		if parsed, err := time.ParseInLocation(layout, s, time.Local); err == nil {
			f.cutoffTime = parsed
			return nil
		}
	}
	age, err := cmdline.ParseDuration(s)
	if err != nil || age <= 0 {
		return fmt.Errorf("%s is not a time in the past: expected a duration such as 90m, 24h or 7d, or a date such as 2006-01-02",
			cli.QuoteUserInput(s))
	}
	f.cutoffTime = f.now().Add(-age)
	return nil
}

// String implements pflag.Value.
func (f *sinceFlag) String() string { return f.rawValue }

// Type implements pflag.Value.
func (f *sinceFlag) Type() string { return "time" }
