package admincmd

import (
	"slices"
	"strings"
	"time"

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

func revokeCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var serial, before string
	var undo bool
	cmd := &cobra.Command{
		Use:   "revoke PRINCIPAL [flags]",
		Short: "Stop accepting certificates of a client or a node, for example because a key was stolen",
		Long: `Revokes all certificates of a principal that have been issued so far, or before --before.
Certificates that are issued later are accepted. With --serial, it revokes only the certificate
with this serial number, as "openssl x509 -noout -serial" prints it. Without --serial, the same
applies to the principal's passwords.

Every node closes the connections of revoked certificates at once and rejects new ones. Sessions
that used them expire after their TTL.

node/n1 stands for the node n1, and node/* for all nodes. Without --before and --serial, the
command then revokes all certificates that no member uses now. So if the key of a node was stolen,
first renew its certificate. A node that uses a revoked certificate is cut off from the others until
it has a new one, so that needs --yes. If nodes share a certificate, always use node/*.`,
		Example: `  lockstep acl revoke anns-laptop
  lockstepd certs client anns-laptop      # her new certificate
  lockstep acl revoke 'node/*' --dry-run    # which certificates of nodes are unused
  lockstep acl revoke ci --serial 5F:0A:91
  lockstep acl revoke ci --serial 5F:0A:91 --undo`,
		Args: cli.ExactArgs("PRINCIPAL"),
	}
	flags := addACLFlags(cmd)
	cmd.Flags().StringVar(&serial, "serial", "", "serial number of the only certificate to revoke, in hexadecimal digits")
	cmd.Flags().StringVar(&before, "before", "",
		"revoke certificates that were issued before this time, such as 2026-01-31T12:00:00Z (default: now)")
	cmd.Flags().BoolVar(&undo, "undo", false, "accept the certificates again")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		r := admin.RevokedCertificate{Principal: args[0], Before: time.Now().UTC().Truncate(time.Second)}
		if before != "" {
			at, err := time.Parse(time.RFC3339, before)
			if err != nil {
				return cli.Usagef("lockstep acl revoke: --before %s: want a time such as 2026-01-31T12:00:00Z", before)
			}
			r.Before = at.UTC()
		}
		if serial != "" {
			if before != "" {
				return cli.Usagef("lockstep acl revoke: --serial names one certificate, regardless of when it was issued: omit --before")
			}
			digits := serial[strings.IndexByte(serial, '=')+1:] // openssl prints serial=5F0A91
			r.Serial, r.Before = strings.TrimLeft(strings.ToLower(strings.ReplaceAll(digits, ":", "")), "0"), time.Time{}
			if r.Serial == "" || strings.Trim(r.Serial, "0123456789abcdef") != "" {
				return cli.Usagef("lockstep acl revoke: --serial %s: want hexadecimal digits", serial)
			}
		}
		all := []admin.RevokedCertificate{r}
		if node, is := strings.CutPrefix(r.Principal, nodePrefix); is && serial == "" && before == "" && !undo {
			var err error
			all, err = unusedCertificates(cmd.Context(), conn, out, node)
			if err != nil {
				return err
			}
		}
		return changeACL(cmd.Context(), conn, out, flags, func(now *admin.Access) (admin.ACL, error) {
			if undo {
				next := acledit.Accept(now.ACL, r)
				if len(next.Revoked) == len(now.Revoked) {
					return next, cli.Usagef("lockstep acl revoke: no such revocation; to list them: lockstep acl")
				}
				return next, nil
			}
			next := now.ACL
			for _, r := range all {
				next = acledit.Revoke(next, r)
			}
			return next, nil
		})
	}
	return cmd
}
