package admincmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/acledit"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/configfile"
	"lockstep/internal/prose"
)

var (
	// errPermissionsInUse is returned if a change would remove permissions that are in use.
	errPermissionsInUse error = &cli.Error{
		Message:  "change not applied: it would remove permissions that are in use",
		ExitCode: cli.ExitNotAcquired,
		Hint:     "use --yes to apply the change anyway",
	}
	errFirstRuleLacksOperator error = &cli.Error{
		Message:  "the first rule must add an operator, or no client could change permissions afterward",
		ExitCode: cli.ExitUsage,
	}
)

const permissionsHelp = `Permissions:
  read      list, explain and watch locks (included in every other permission)
  acquire   acquire and convert locks
  value     write lock values
  force     force-release locks held by other clients
  admin     all of the above, plus policies; on /, also members, permissions and quotas`

func aclCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "acl",
		SuggestFor: []string{"permissions", "rights", "auth"},
		Short:      "Manage permissions and quotas",
		Long: `Show or change the access control list (ACL). Each rule grants permissions on a path and
everything under it to a principal, which is the name in a client certificate.

While the ACL is empty, any client can use any lock. Once you add a rule, access is denied
unless a rule allows it.`,
		Example: `  lockstep acl allow ops / admin          # first, add an operator
  lockstep acl allow team-a /team-a admin # team-a owns the namespace /team-a
  lockstep acl test team-b acquire /team-a/deploy
  lockstep acl usage                      # show usage by principal
  lockstep acl -o yaml > permissions.yaml; vi permissions.yaml; lockstep acl load permissions.yaml --dry-run`,
		Args: cmdline.RejectUnknownSubcommand,
	}
	configureACLListCommand(conn, out, cmd)
	list := &cobra.Command{
		Use: "list", Short: "List ACL rules and quotas", Long: `List ACL rules and quotas. Non-operators see only their own rules.`,
		Example: `  lockstep acl list -o yaml`, Args: cli.ExactArgs(),
	}
	configureACLListCommand(conn, out, list)
	cmd.AddCommand(list, aclAllowCommand(conn, out), aclRemoveCommand(conn, out), aclTestCommand(conn, out), aclLoadCommand(conn, out),
		aclQuotaCommand(conn, out), aclRevokeCommand(conn, out), aclUsageCommand(conn, out), aclOrphansCommand(conn, out))
	return cmd
}

func configureACLListCommand(conn *cli.Connector, out cli.Output, cmd *cobra.Command) {
	read := cli.AddReadFlags(conn, cmd)
	cmd.RunE = conn.WrapRunE(func(ctx context.Context, c *client.Client, _ []string) error {
		found, err := admin.New(c).Access(ctx, read.Options()...)
		if err != nil {
			return err
		}
		return render.WriteACL(out.Stdout, *read.Format, render.NewACLOutput(found))
	})
}

type aclFlags struct {
	format            *render.Format
	dryRun, assumeYes bool
	// fileName and fileVersion are the name and ACL version of the file being loaded. A nonzero version must
	// match the home cluster's ACL version.
	fileName    string
	fileVersion uint64
	// revocations are as the user entered them.
	revocations []admin.RevokedCertificate
	// revokeUntilNow is set if revocations is a single entry with no cutoff time. revokeUnusedCerts is
	// set if the entries came from unusedCertRevocations.
	revokeUntilNow, revokeUnusedCerts bool
}

func addACLFlags(cmd *cobra.Command) *aclFlags {
	f := &aclFlags{format: render.AddOutputFlag(cmd)}
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "preview the change and the affected clients without applying it")
	cmd.Flags().BoolVar(&f.assumeYes, "yes", false,
		"allow removing permissions that are in use, including your own operator access")
	return f
}

func aclAllowCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "allow PRINCIPAL PATH PERMISSIONS",
		SuggestFor: []string{"add", "grant", "set"},
		Short:      "Grant permissions to a principal",
		Long: `Grant a comma-separated list of permissions on PATH and everything under it. A trailing * in
PRINCIPAL matches any suffix.

The first rule must grant admin on /, so that the cluster still has an operator.`,
		Annotations: cmdline.FooterAnnotation(permissionsHelp),
		Example: `  lockstep acl allow ops / admin
  lockstep acl allow team-a /team-a admin
  lockstep acl allow 'ci-*' /builds acquire,value`,
		Args: cli.ExactArgs("PRINCIPAL", "PATH or /", "PERMISSIONS"),
	}
	flags := addACLFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkRulePath(cmd, args[1]); err != nil {
			return err
		}
		permissions, err := admin.ParsePermissions(args[2])
		if err != nil {
			return cli.Usagef("lockstep acl allow: %w", err)
		}
		rule := admin.AccessRule{Principal: args[0], Path: args[1], Permissions: permissions}
		return changeACL(cmd.Context(), conn, out, flags, func(current *admin.Access) (admin.ACL, error) {
			if len(current.Rules) == 0 && (rule.Path != "/" || rule.Permissions&admin.PermissionAdmin == 0) {
				return admin.ACL{}, fmt.Errorf("%w; to add yourself, run: lockstep acl allow %s / admin",
					errFirstRuleLacksOperator, prose.SafeShellArg(current.Principal, "PRINCIPAL"))
			}
			return acledit.AddPermissions(current.ACL, rule), nil
		})
	}
	return cmd
}

func aclRemoveCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "remove PRINCIPAL [PATH]",
		SuggestFor: []string{"delete", "deny", "disallow", "rm"},
		Short:      "Remove permissions from a principal",
		Long: `Remove a principal's rule on PATH, or all of its rules if PATH is omitted.

Removing a permission that is in use requires --yes. Existing holders keep their locks, but
waiting requests fail.`,
		Example: `  lockstep acl remove team-a /shared --dry-run
  lockstep acl remove team-a`,
		Args: cli.MinArgs(1, "PRINCIPAL", "PATH or /"),
	}
	flags := addACLFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		principal, path := args[0], cli.OptionalArg(args, 1)
		if err := checkRulePath(cmd, path); err != nil && len(args) == 2 {
			return err
		}
		return changeACL(cmd.Context(), conn, out, flags, func(current *admin.Access) (admin.ACL, error) {
			next := acledit.RemoveRules(current.ACL, principal, path)
			if len(next.Rules) == len(current.Rules) {
				return next, cli.Usagef("lockstep acl remove: no such rule; run `lockstep acl` to list the rules")
			}
			return next, nil
		})
	}
	return cmd
}

func aclTestCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:        "test PRINCIPAL PERMISSION PATH",
		SuggestFor: []string{"can", "check", "can-i"},
		Short:      "Check whether a principal has a permission",
		Long: `Check whether a principal has a permission on PATH, and show the rule that grants it. Exits with
code 77 if the permission is denied.`,
		Annotations: cmdline.FooterAnnotation(permissionsHelp),
		Example: `  lockstep acl test team-a acquire /team-a/deploy
  lockstep acl test team-a force /team-b/x --file permissions.yaml`,
		Args: cli.ExactArgs("PRINCIPAL", "PERMISSION", "PATH or /"),
	}
	read := cli.AddReadFlags(conn, cmd)
	cmd.Flags().StringVar(&file, "file", "", "check offline against an ACL `file` exported with \"lockstep acl -o yaml\"")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		permission, err := admin.ParsePermissions(args[1])
		if err == nil && strings.Contains(args[1], ",") {
			err = errors.New("test one permission at a time")
		}
		if err != nil {
			return cli.Usagef("lockstep acl test: %w", err)
		}
		if err := checkRulePath(cmd, args[2]); err != nil {
			return err
		}
		if file != "" {
			list, _, err := readACLFile(file)
			if err != nil {
				return err
			}
			return printPermissionTest(out, *read.Format, list, args[0], permission, args[2])
		}
		return conn.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			current, err := admin.New(c).Access(ctx, read.Options()...)
			if err != nil {
				return err
			}
			if !current.Operator && current.Principal != args[0] {
				return &client.Error{
					Op: "test the permissions of " + args[0], Err: client.ErrNotPermitted, Reason: client.ReasonForbidden,
					Detail: fmt.Sprintf("%q is not an operator, and can only test its own permissions", current.Principal),
				}
			}
			return printPermissionTest(out, *read.Format, current.ACL, args[0], permission, args[2])
		})
	}
	return cmd
}

func printPermissionTest(
	out cli.Output, format render.Format, list admin.ACL, principal string, permission admin.Permissions, path string,
) error {
	rule, allowed := acledit.CheckPermission(list, principal, permission, path)
	if err := render.WritePermissionTest(out.Stdout, format,
		render.PermissionTest{Principal: principal, Permission: permission, Path: path, Allowed: allowed, GrantingRule: rule}); err != nil {
		return err
	}
	if !allowed {
		return cli.ExitError(cli.ExitNotPermitted)
	}
	return nil
}

func aclLoadCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "load FILE",
		SuggestFor: []string{"apply", "import", "replace"},
		Short:      "Replace all rules and quotas from a file",
		Long: `Atomically replace all rules and quotas with the contents of FILE ("-" for standard input). Use
"lockstep acl -o yaml" to export the current ACL. If the file includes a version, it must match
the cluster's ACL version. Existing revocations are always kept.

A file with no rules gives every client access to every lock, and requires --yes.`,
		Example: `  lockstep acl -o yaml > permissions.yaml
  lockstep acl load permissions.yaml --dry-run
  lockstep acl load permissions.yaml`,
		Args: cli.ExactArgs("FILE"),
	}
	flags := addACLFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		loaded, version, err := readACLFile(args[0])
		if err != nil {
			return err
		}
		flags.fileName, flags.fileVersion = args[0], version
		flags.revocations = loaded.Revoked
		return changeACL(cmd.Context(), conn, out, flags, func(*admin.Access) (admin.ACL, error) { return loaded, nil })
	}
	return cmd
}

// readACLFile reads an ACL from a file, or from standard input if name is "-".
func readACLFile(name string) (list admin.ACL, version uint64, err error) {
	in := os.Stdin
	if name != "-" {
		in, err = configfile.Open(name)
		if err != nil {
			return list, 0, fmt.Errorf("%w cannot be read: %w", acledit.ErrInvalidFile, err)
		}
		defer in.Close()
	}
	data, err := io.ReadAll(io.LimitReader(in, acledit.MaxFileBytes+1))
	if err != nil {
		return list, 0, fmt.Errorf("%w cannot be read: %w", acledit.ErrInvalidFile, err)
	}
	return acledit.ParseFile(data)
}

func checkRulePath(cmd *cobra.Command, path string) error {
	if path == "/" {
		return nil
	}
	return cli.CheckPath(cmd.CommandPath(), path)
}

// fetchACLAsOperator returns the whole access control list, or an error for op if the client is not an operator.
func fetchACLAsOperator(ctx context.Context, c client.Target, op string, options ...client.ReadOption) (*admin.Access, error) {
	current, err := admin.New(c).Access(ctx, options...)
	if err == nil && !current.Operator {
		detail := fmt.Sprintf("%q is not an operator of this cluster", current.Principal)
		if len(current.Rules) == 0 {
			detail += "; while the ACL is empty, operators are set by the \"operators\" option on the nodes"
		}
		return nil, &client.Error{Op: op, Err: client.ErrNotPermitted, Reason: client.ReasonForbidden, Detail: detail}
	}
	return current, err
}

// setDifference returns the entries of the first list that are not in the second.
func setDifference[T comparable](a, b []T) []T {
	return slices.DeleteFunc(append([]T{}, a...), func(r T) bool { return slices.Contains(b, r) })
}
