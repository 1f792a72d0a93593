package admincmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/cmd/internal/validate"
	"lockstep/cmd/lockstep/internal/cli"
)

func initRoutesCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init NAME",
		Short: "Create a federation from this cluster",
		Long: `Create a federation with the current cluster as its first member. The cluster continues to serve
all paths, and clients are not affected.

Afterward, set "federation: NAME" on each node and perform a rolling restart.`,
		Example: `  lockstep routes init shop`,
		Args: cobra.MatchAll(cli.ExactArgs("NAME"), func(cmd *cobra.Command, args []string) error {
			return toUsageError(cmd, validate.FederationName(args[0]))
		}),
	}
	configureRoutesCommand(conn, out, cmd, func(ctx context.Context, r *routesRunner, args []string) error {
		table, _, err := admin.New(r.client).Routes(ctx)
		if err != nil {
			return err
		}
		if err := r.operator.Init(ctx, args[0]); err != nil {
			return err
		}
		if table == nil {
			defer out.Notef("next, set `federation: %s` on all nodes of %s, and restart them one by one", args[0], r.client.Home().Name())
		}
		return r.showRoutes(ctx, "/")
	})
	return cmd
}

// toUsageError converts a validation error to a usage error. It returns nil if err is nil.
func toUsageError(cmd *cobra.Command, err error) error {
	if err != nil {
		return cli.Usagef("%s: %w", cmd.CommandPath(), err)
	}
	return nil
}

func (r *routesRunner) printCopiedSettings(d federation.SettingsDifference) {
	r.out.Notef("copied from %s to %s: %s", d.OtherCluster, d.Cluster, strings.Join(d.Settings, ", "))
}

func addClusterCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add ADDRESS",
		Short: "Add a cluster to the federation",
		Long: `Add the cluster at ADDRESS to the current cluster's federation. All clusters must be reachable.

The new cluster must be empty, have the "federation" option set, and use the same CA. Cluster
and node names must be unique within the federation. To replace a lost cluster, use "lockstep
routes activate" instead.`,
		Example: `  lockstep routes add 10.0.1.1:7411`,
		Args: cobra.MatchAll(cli.ExactArgs("ADDRESS"), func(cmd *cobra.Command, args []string) error {
			return toUsageError(cmd, validate.Address(args[0]))
		}),
	}
	configureRoutesCommand(conn, out, cmd, func(ctx context.Context, r *routesRunner, args []string) error {
		if _, err := r.operator.Add(ctx, args, federation.SyncOptions{OnSettingsCopied: r.printCopiedSettings}); err != nil {
			return err
		}
		return r.showRoutes(ctx, "/")
	})
	return cmd
}

func routesSyncCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "sync",
		SuggestFor: []string{"repair"},
		Short:      "Finish interrupted moves and update node addresses",
		Long: `Synchronize routes, node addresses, revocations and password restrictions across all clusters.
Run this after an interrupted move or a membership change.`,
		Example: `  lockstep routes sync
  lockstep routes sync --from a`,
		Args: cli.ExactArgs(),
	}
	var opts federation.SyncOptions
	cmd.Flags().StringVar(&opts.SourceCluster, "from", "",
		"also copy permissions, quotas, passwords and policies from this `cluster` to all others")
	configureRoutesCommand(conn, out, cmd, func(ctx context.Context, r *routesRunner, _ []string) error {
		opts.OnSettingsCopied = r.printCopiedSettings
		if err := r.operator.Sync(ctx, opts); err != nil {
			return err
		}
		return r.showRoutes(ctx, "/")
	})
	return cmd
}
