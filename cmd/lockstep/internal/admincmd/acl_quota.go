package admincmd

import (
	"slices"

	"github.com/spf13/cobra"

	"lockstep/client/admin"
	"lockstep/cmd/internal/acledit"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/lockstep/internal/cli"
)

func aclQuotaCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "quota PRINCIPAL|/NAMESPACE [flags]",
		SuggestFor: []string{"limit", "limits"},
		Short:      "Set quotas for a principal or namespace",
		Long: `Limit the resources that a principal or namespace can use. Set a limit to 0 to remove it.
Lowering a quota only affects new requests.

A trailing * in PRINCIPAL matches any suffix, and the most specific match applies. Namespaces
support --locks, --limiters and --runs. Use / to set the default for all namespaces.`,
		Example: `  lockstep acl quota '*' --sessions 1000 --locks 10000 --waiters 1000 --requests 2000
  lockstep acl quota '*' --limiters 50000 --runs 50000
  lockstep acl quota ci --locks 50 --priority-below 100
  lockstep acl quota / --locks 100000
  lockstep acl quota ci --locks 0`,
		Args: cli.ExactArgs("PRINCIPAL or /NAMESPACE"),
	}
	flags := addACLFlags(cmd)
	var given admin.Quota
	for _, b := range quotaFlags {
		cmd.Flags().Uint32Var(b.quotaField(&given), b.name, 0, b.usage)
	}
	cmdline.GroupFlags(cmd, "Quota", "sessions", "locks", "waiters", "limiters", "runs", "watches", "requests", "priority-below")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		set := slices.DeleteFunc(slices.Clone(quotaFlags), func(b quotaFlag) bool { return !cmd.Flags().Changed(b.name) })
		if len(set) == 0 {
			return cli.Usagef("lockstep acl quota: no limit given: add a flag such as --locks 100")
		}
		return changeACL(cmd.Context(), conn, out, flags, func(current *admin.Access) (admin.ACL, error) {
			return acledit.SetQuota(current.ACL, args[0], func(q *admin.Quota) {
				for _, b := range set {
					*b.quotaField(q) = *b.quotaField(&given)
				}
			}), nil
		})
	}
	return cmd
}

type quotaFlag struct {
	name, usage string
	quotaField  func(*admin.Quota) *uint32
}

var quotaFlags = []quotaFlag{
	{"sessions", "maximum number of open sessions", func(q *admin.Quota) *uint32 { return &q.Sessions }},
	{"locks", "maximum number of locks held or requested", func(q *admin.Quota) *uint32 { return &q.Locks }},
	{"waiters", "maximum number of waiting requests", func(q *admin.Quota) *uint32 { return &q.Waiters }},
	{"limiters", "maximum number of rate limiters (one per key)", func(q *admin.Quota) *uint32 { return &q.Limiters }},
	{"runs", "maximum number of run records", func(q *admin.Quota) *uint32 { return &q.Runs }},
	{"watches", "maximum number of watches per node", func(q *admin.Quota) *uint32 { return &q.Watches }},
	{"requests", "maximum number of requests per second per node", func(q *admin.Quota) *uint32 { return &q.Requests }},
	{"priority-below", "allow only priorities below this value", func(q *admin.Quota) *uint32 { return &q.PriorityBelow }},
}
