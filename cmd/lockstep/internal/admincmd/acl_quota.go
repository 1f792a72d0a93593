package admincmd

import (
	"slices"

	"github.com/spf13/cobra"

	"lockstep/client/admin"
	"lockstep/cmd/internal/acledit"
	"lockstep/cmd/lockstep/internal/cli"
)

func quotaCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "quota PRINCIPAL|/NAMESPACE [flags]",
		SuggestFor: []string{"limit", "limits"},
		Short:      "Limit what a client may use",
		Long: `Limits what all sessions of a principal use together, so that one client cannot exhaust the
cluster. A * at the end of PRINCIPAL matches any suffix, and * alone matches every client. Each
limit comes from the quota for the exact name, or else from the longest matching pattern. 0
removes a limit.

For a namespace, --locks limits the locks in use, whoever uses them: with a holder, a waiter, a
lock delay or a value. --limiters and --runs also apply to namespaces. / sets the default for all
namespaces.

Lowering a quota takes nothing away. New requests are rejected until usage is below the limit.`,
		Example: `  lockstep acl quota '*' --sessions 1000 --locks 10000 --waiters 1000 --requests 2000
  lockstep acl quota ci --locks 50 --priority-below 100
  lockstep acl quota / --locks 100000
  lockstep acl quota ci --locks 0`,
		Args: cli.ExactArgs("PRINCIPAL or /NAMESPACE"),
	}
	flags := addACLFlags(cmd)
	var given admin.Quota
	for _, b := range quotaLimits {
		cmd.Flags().Uint32Var(b.of(&given), b.name, 0, b.usage)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		set := slices.DeleteFunc(slices.Clone(quotaLimits), func(b quotaLimit) bool { return !cmd.Flags().Changed(b.name) })
		if len(set) == 0 {
			return cli.Usagef("lockstep acl quota: no limit given: add a flag such as --locks 100")
		}
		return changeACL(cmd.Context(), conn, out, flags, func(now *admin.Access) (admin.ACL, error) {
			return acledit.SetQuota(now.ACL, args[0], func(q *admin.Quota) {
				for _, b := range set {
					*b.of(q) = *b.of(&given)
				}
			}), nil
		})
	}
	return cmd
}

// quotaLimit is the flag for one limit of a quota.
type quotaLimit struct {
	name, usage string
	of          func(*admin.Quota) *uint32
}

var quotaLimits = []quotaLimit{
	{"sessions", "open sessions", func(q *admin.Quota) *uint32 { return &q.Sessions }},
	{"locks", "locks held or waited for", func(q *admin.Quota) *uint32 { return &q.Locks }},
	{"waiters", "waiting requests", func(q *admin.Quota) *uint32 { return &q.Waiters }},
	{"limiters", "rate limiters in use, one for each key", func(q *admin.Quota) *uint32 { return &q.Limiters }},
	{"runs", "run records", func(q *admin.Quota) *uint32 { return &q.Runs }},
	{"watches", "watches at each node", func(q *admin.Quota) *uint32 { return &q.Watches }},
	{"requests", "requests per second, at each node", func(q *admin.Quota) *uint32 { return &q.Requests }},
	{"priority-below", "requests must have a lower priority than this", func(q *admin.Quota) *uint32 { return &q.PriorityBelow }},
}
