package admincmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
)

func aclUsageCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "usage",
		Short: "Show resource usage by principal",
		Long: `Show each principal's resource usage and quotas. Operators see the top 1,000 principals. Other
clients see only their own usage.`,
		Example: `  lockstep acl usage
  lockstep acl usage -o json | jq '.principals[0]'`,
		Args: cli.ExactArgs(),
	}
	read := cli.AddReadFlags(conn, cmd)
	cmd.RunE = conn.WrapRunE(func(ctx context.Context, c *client.Client, _ []string) error {
		return multiread.PrintPerCluster(ctx, c, out, read, "/", func(c *client.Cluster, out cli.Output, format render.Format) error {
			found, err := admin.New(c).Access(ctx, read.Options()...)
			if err != nil {
				return err
			}
			return render.WritePrincipalUsage(out.Stdout, format, render.NewPrincipalUsageList(found))
		})
	})
	return cmd
}

// maxConcurrentOrphanRemovals limits the number of concurrent requests sent by "acl orphans --free".
const maxConcurrentOrphanRemovals = 60

func aclOrphansCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var prefix string
	var free bool
	cmd := &cobra.Command{
		Use:   "orphans [PRINCIPAL]",
		Short: "List or remove resources that outlive their session",
		Long: `List orphans, along with the principal whose quota they count toward. An orphan is a resource that
outlives the session that created it: a persistent lock, lock delay, value, namespace policy or rate
limiter.

Use --free to remove a principal's orphans. Removing a rate limiter refills it for all of its
users. Lock delays cannot be removed, but expire within an hour.`,
		Annotations: cmdline.FooterAnnotation(`Exit Codes:
  75   some items could not be removed`),
		Example: `  lockstep acl orphans
  lockstep acl orphans team-a --at /shared
  lockstep acl orphans team-a --free`,
		Args: cobra.MaximumNArgs(1),
	}
	read := cli.AddReadFlags(conn, cmd)
	cmd.Flags().StringVar(&prefix, "at", "/", "show only items under this `path`")
	cmd.Flags().BoolVar(&free, "free", false, "remove all listed items (requires PRINCIPAL)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		principal := cli.OptionalArg(args, 0)
		if free && principal == "" {
			return cli.Usagef("lockstep acl orphans: PRINCIPAL is missing: --free requires one")
		}
		if err := cli.CheckPrefixArg(cmd, []string{prefix}); err != nil {
			return err
		}
		return conn.WithClient(cmd.Context(), func(_ context.Context, c *client.Client) error {
			ctx, options := read.PagedOptions(conn.Timeout)
			return multiread.PrintPerCluster(ctx, c, out, read, prefix, func(c *client.Cluster, out cli.Output, format render.Format) error {
				var remover *client.Session
				if free {
					var err error
					remover, err = c.NewSession(ctx, client.WithLabel(cli.ProcessLabel("acl orphans")))
					if err != nil {
						return err
					}
					defer cli.EndSession(out, remover)
				}
				var l render.OrphanedResourceList
				all, info, err := admin.New(c).ListOrphans(ctx, prefix, principal, options...)
				l.ReadInfo = info
				if err != nil {
					return err
				}
				for _, x := range all {
					l.Orphans = append(l.Orphans, render.OrphanedResource{OrphanedResource: x})
				}
				if free {
					if err := removeOrphanedResources(ctx, admin.InSession(remover), l.Orphans); err != nil {
						return err
					}
				}
				if err := render.WriteOrphanedResources(out.Stdout, format, l); err != nil {
					return err
				}
				if slices.ContainsFunc(l.Orphans, func(x render.OrphanedResource) bool { return x.RemovalProblem != "" }) {
					return cli.ExitError(cli.ExitNotAcquired)
				}
				return nil
			})
		})
	}
	return cmd
}

// removeOrphanedResources removes the orphans and records any failures. Locks are removed first, because a
// held lock's value cannot be cleared and some policies cannot change while the namespace has locks.
func removeOrphanedResources(ctx context.Context, operator *admin.Client, all []render.OrphanedResource) error {
	for _, kind := range []admin.OrphanKind{admin.OrphanedLock, admin.OrphanedValue, admin.OrphanedRules, admin.OrphanedLimiter} {
		var group errgroup.Group
		group.SetLimit(maxConcurrentOrphanRemovals)
		for i := range all {
			if x := &all[i]; x.Kind == kind {
				group.Go(func() error {
					err := operator.FreeOrphan(ctx, x.OrphanedResource)
					x.WasFreed = err == nil
					if err != nil {
						x.RemovalProblem = cli.FormatError(err)
					}
					return nil
				})
			}
		}
		_ = group.Wait() // errors are recorded per item
	}
	return context.Cause(ctx)
}
