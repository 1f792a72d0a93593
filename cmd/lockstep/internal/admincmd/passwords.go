package admincmd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/acledit"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/configfile"
	"lockstep/internal/prose"
	"lockstep/transport/password"
)

func passwordsCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "passwords",
		SuggestFor: []string{"tokens", "keys", "users", "login"},
		Short:      "Manage passwords for HTTP and Redis clients",
		Long: `Manage passwords, which HTTP and Redis clients can use instead of certificates. Each password
belongs to a principal and has that principal's permissions and quotas. Requires operator access.

A password's ID is the 12 characters after "lockstep_". The ID is not secret.`,
		Example: `  lockstep acl allow ci /builds acquire,value
  lockstep passwords issue ci --expires 90d
  lockstep passwords
  lockstep passwords revoke 3f9a0c51d27e`,
		Args: cmdline.RejectUnknownSubcommand,
	}
	list := &cobra.Command{
		Use: "list [PRINCIPAL]", Short: "List passwords",
		Long:    `List password IDs and restrictions. Expired passwords are listed until you revoke them.`,
		Example: `  lockstep passwords list ci -o json`, Args: cli.MinArgs(0, "PRINCIPAL"),
		ValidArgsFunction: completeFromACL(conn, principalCompletions),
	}
	configurePasswordListCommand(conn, out, cmd)
	configurePasswordListCommand(conn, out, list)
	cmd.AddCommand(list, issuePasswordCommand(conn, out), limitPasswordCommand(conn, out), revokePasswordCommand(conn, out))
	return cmd
}

func configurePasswordListCommand(conn *cli.Connector, out cli.Output, cmd *cobra.Command) {
	read := cli.AddReadFlags(conn, cmd)
	cmd.RunE = conn.WrapRunE(func(ctx context.Context, c *client.Client, args []string) error {
		current, err := fetchACLAsOperator(ctx, c, "list passwords", read.Options()...)
		if err != nil {
			return err
		}
		current.Passwords = slices.DeleteFunc(current.Passwords, func(p admin.Password) bool { return len(args) > 0 && p.Principal != args[0] })
		return render.WritePasswords(out.Stdout, *read.Format, render.NewPasswordList(current, time.Now()))
	})
}

func issuePasswordCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "issue PRINCIPAL [flags]",
		SuggestFor: []string{"add", "create", "new"},
		Short:      "Generate a password for a principal",
		Long: `Generate a password and print it to standard output. It cannot be displayed again. Clients send
it as a bearer token, or use Basic authentication with the principal as the username.

To import your own password with --file, generate it like this:

  echo lockstep_$(openssl rand -hex 6)_$(openssl rand -hex 16) > FILE`,
		Example: `  password=$(lockstep passwords issue ci --expires 90d --from 10.0.0.0/8 --note "build servers")
  curl --cacert ca.pem --user "ci:$password" -d '{"path": "/builds/1"}' \
    https://n1.example.com:7411/lockstep.v1.LeaseService/Acquire`,
		Args: cli.ExactArgs("PRINCIPAL"), ValidArgsFunction: completeFromACL(conn, principalCompletions),
	}
	format, limits := render.AddOutputFlag(cmd), addPasswordLimitFlags(cmd)
	note := cmd.Flags().String("note", "", "description of the password's purpose or owner")
	file := cmd.Flags().String("file", "", "import the password from this `file` instead of generating one")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		wanted, err := limits.parseLimits(time.Now())
		if err != nil {
			return err
		}
		if cmd.Flags().Changed("file") {
			return importPassword(conn, cmd, out, *format, *file, admin.Password{Principal: args[0], Note: *note, PasswordLimits: wanted})
		}
		ctx := cmd.Context()
		return changePasswords(conn, cmd, func(e *clusterFanout, lists []*admin.Access) error {
			source, list := e.firstHealthyIndex(), lists[e.firstHealthyIndex()].ACL
			operator := admin.New(e.clusters[source])
			issueCtx, cancel := context.WithTimeout(ctx, conn.Timeout)
			defer cancel()
			text, p, err := operator.IssuePassword(issueCtx, args[0], *note, wanted)
			if err != nil {
				return err
			}
			e.forEachHealthy(ctx, func(ctx context.Context, i int, c *client.Cluster) error {
				if i == source {
					return nil
				}
				return admin.New(c).CopyPassword(ctx, operator, p.ID)
			})
			result := render.NewPassword(p, time.Now())
			result.PlaintextPassword = text
			if cli.IsTerminal(out.Stderr) {
				out.Notef("issued a password for %s with ID %s. Save it now; it cannot be shown again.", prose.EscapeControl(p.Principal), p.ID)
			}
			warnAboutPasswordAccess(out, p, list)
			return errors.Join(render.WritePassword(out.Stdout, *format, result), e.failureSummary())
		})
	}
	return cmd
}

// importPassword reads a password from a file and stores it in every cluster.
func importPassword(conn *cli.Connector, cmd *cobra.Command, out cli.Output, format render.Format, file string, p admin.Password) error {
	text, err := configfile.ReadText(file)
	if err != nil {
		return cli.Usagef("%s: --file: %v", cmd.CommandPath(), err)
	}
	text = strings.TrimSpace(text)
	return changePasswords(conn, cmd, func(e *clusterFanout, lists []*admin.Access) error {
		id, _ := password.ParseID(text)
		trusted := e.trustedACLs(cmd.Context(), lists)
		if e.firstHealthyIndex() < 0 {
			return e.failureSummary()
		}
		if slices.ContainsFunc(trusted, revokesPassword(id)) { // only warn, because an error would block deployments
			out.Notef("the password %s is permanently revoked: put a new one in %s.", id, prose.EscapeControl(file))
			p.ID = id
			storeRevocations(cmd.Context(), e, admin.RevokedCertificate{Principal: p.Principal, Password: id})
			return errors.Join(render.WritePassword(out.Stdout, format, render.Password{Password: p, State: render.PasswordRevoked}),
				e.failureSummary())
		}
		// prefer a cluster that already has the password's limits
		source := max(e.firstHealthyIndex(), slices.IndexFunc(trusted, hasPassword(id)))
		list, operator := lists[source].ACL, admin.New(e.clusters[source])
		ctx, cancel := context.WithTimeout(cmd.Context(), conn.Timeout)
		defer cancel()
		imported, err := operator.ImportPassword(ctx, text, p.Principal, p.Note, p.PasswordLimits)
		if err != nil {
			return err
		}
		e.forEachHealthy(cmd.Context(), func(ctx context.Context, i int, c *client.Cluster) (err error) {
			switch {
			case i == source:
			case hasPassword(id)(lists[i]): // the source may be a restored cluster, with outdated limits
				_, err = admin.New(c).ImportPassword(ctx, text, p.Principal, p.Note, p.PasswordLimits)
			default:
				err = admin.New(c).CopyPassword(ctx, operator, id)
			}
			return err
		})
		warnAboutPasswordAccess(out, imported, list)
		return errors.Join(render.WritePassword(out.Stdout, format, render.NewPassword(imported, time.Now())), e.failureSummary())
	})
}

// warnAboutPasswordAccess warns if a new password has no permissions, unrestricted access or operator access.
func warnAboutPasswordAccess(out cli.Output, p admin.Password, list admin.ACL) {
	principal := prose.EscapeControl(p.Principal)
	switch permissions := acledit.ToAuthzList(list).PermissionsOf(p.Principal); {
	case len(list.Rules) == 0:
		out.Notef("the ACL is empty, so this password gives access to every lock and may have operator permissions. See `lockstep " +
			"acl allow --help`.")
	case !permissions.HasAnyPermission():
		out.Notef("%s has no permissions yet. To grant them, run: lockstep acl allow %s PATH acquire",
			principal, prose.SafeShellArg(p.Principal, "PRINCIPAL"))
	case permissions.IsOperator():
		out.Notef("%s is an operator, so anyone with this password can change permissions and issue passwords.", principal)
	}
}

func limitPasswordCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "limit ID [flags]",
		SuggestFor: []string{"extend", "expire", "set"},
		Short:      "Change a password's expiry and allowed networks",
		Long: `Change when a password expires or which networks can use it. Clients that no longer meet the
restrictions are disconnected. Extending an expired password reactivates it.`,
		Example: `  lockstep passwords limit 3f9a0c51d27e --expires 1h
  lockstep passwords limit 3f9a0c51d27e --from 10.1.0.0/16,192.0.2.7
  lockstep passwords limit 3f9a0c51d27e --expires never --from anywhere`,
		Args: cobra.MatchAll(cli.ExactArgs("ID"), checkPasswordIDArg), ValidArgsFunction: completeFromACL(conn, passwordIDCompletions),
	}
	format, limits := render.AddOutputFlag(cmd), addPasswordLimitFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		edit, err := limits.newLimitsEditFunc(time.Now())
		if err != nil {
			return err
		}
		id := extractPasswordID(args[0])
		return changePasswords(conn, cmd, func(e *clusterFanout, lists []*admin.Access) error {
			e.isRoutesSyncUnsafe = true // "routes sync" keeps the stricter limits, which could undo this change
			has, results := hasPassword(id), make([]admin.Password, len(lists))
			e.forEachHealthy(cmd.Context(), func(ctx context.Context, i int, c *client.Cluster) (err error) {
				if has(lists[i]) || !slices.ContainsFunc(lists, has) { // if no cluster has the password, let them return the error
					results[i], err = admin.New(c).LimitPassword(ctx, id, edit)
				}
				return err
			})
			incomplete := e.checkAllClustersUpdated(cmd.Context())
			for i, list := range lists {
				if has(list) && e.errs[i] == nil {
					return errors.Join(render.WritePassword(out.Stdout, *format, render.NewPassword(results[i], time.Now())),
						e.failureSummary(), incomplete)
				}
			}
			return errors.Join(e.errs...)
		})
	}
	return cmd
}

func revokePasswordCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "revoke ID",
		SuggestFor: []string{"delete", "rm"},
		Short:      "Permanently revoke a password",
		Long: `Revoke a password, given its ID or the full password. Its connections are closed immediately,
but its locks remain held, and requests that its sessions have queued can still be granted. If
the password has leaked, use "lockstep acl revoke PRINCIPAL", which cancels those requests.

Exit codes are the same as for "lockstep acl revoke".`,
		Example: `  lockstep passwords revoke 3f9a0c51d27e`,
		Args:    cobra.MatchAll(cli.ExactArgs("ID"), checkPasswordIDArg), ValidArgsFunction: completeFromACL(conn, passwordIDCompletions),
	}
	format := render.AddOutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, id := cmd.Context(), extractPasswordID(args[0])
		return changePasswords(conn, cmd, func(e *clusterFanout, lists []*admin.Access) error {
			r := newRevocationBatch(ctx, e, lists)
			if err := r.resolveAndAdd(ctx, admin.RevokedCertificate{Password: id}); err != nil {
				return err
			}
			storeRevocations(ctx, e, r.revocations...)
			if e.firstHealthyIndex() < 0 {
				return e.failureSummary()
			}
			result := render.Password{Password: admin.Password{ID: id, Principal: r.revocations[0].Principal}, State: render.PasswordRevoked}
			var err error
			result.DisconnectedClients, err = r.awaitEnforcement(ctx, out)
			return errors.Join(render.WritePassword(out.Stdout, *format, result), e.failureSummary(), err)
		})
	}
	return cmd
}

// changePasswords reads each cluster's ACL and calls change if at least one read succeeded. The
// entries for failed clusters are nil.
func changePasswords(conn *cli.Connector, cmd *cobra.Command, change func(*clusterFanout, []*admin.Access) error) error {
	conn.ProcessLabel = cli.ProcessLabel("passwords") // identify the user, since operators may share a certificate
	return changeAllClusters(cmd.Context(), conn, func(e *clusterFanout) error {
		lists := e.fetchACLs(cmd.Context(), cmd.Name()+" password")
		if e.firstHealthyIndex() < 0 {
			return e.failureSummary()
		}
		return change(e, lists)
	})
}

func storeRevocations(ctx context.Context, e *clusterFanout, entries ...admin.RevokedCertificate) {
	e.forEachHealthy(ctx, func(ctx context.Context, _ int, c *client.Cluster) error {
		return admin.New(c).RevokeCredentials(ctx, entries, false /* allowLockout */)
	})
}

func hasPassword(id string) func(*admin.Access) bool {
	return func(list *admin.Access) bool {
		return list != nil && slices.ContainsFunc(list.Passwords, func(p admin.Password) bool { return p.ID == id })
	}
}

func revokesPassword(id string) func(*admin.Access) bool {
	return func(list *admin.Access) bool {
		return list != nil && id != "" && slices.ContainsFunc(list.Revoked, func(r admin.RevokedCertificate) bool { return r.Password == id })
	}
}

// printAffectedPasswords lists the passwords that become invalid because next revokes their
// principal's credentials.
func printAffectedPasswords(out cli.Output, current *admin.Access, next admin.ACL) {
	for _, p := range current.Passwords {
		issued := admin.Credential{Principal: p.Principal, Issued: p.Issued}
		if slices.ContainsFunc(next.Revoked, func(r admin.RevokedCertificate) bool { return acledit.IsRevokedBy(r, issued) }) {
			out.Notef("this change also revokes password %s (principal %s).", p.ID, prose.EscapeControl(p.Principal))
		}
	}
}

// extractPasswordID extracts the ID if arg is a complete password, and otherwise returns arg.
func extractPasswordID(arg string) string {
	arg = strings.ToLower(strings.TrimSpace(arg))
	if id, whole := password.ParseID(arg); whole {
		return id
	}
	return arg
}

// checkPasswordIDArg validates the ID argument. The error omits the argument, which could be a mistyped password.
func checkPasswordIDArg(cmd *cobra.Command, args []string) error {
	if !password.IsID(extractPasswordID(args[0])) {
		return cli.Usagef("%s: invalid password ID: expected 12 hexadecimal digits; run `lockstep passwords` to list the IDs",
			cmd.CommandPath())
	}
	return nil
}
