package admincmd

import (
	"context"

	"github.com/spf13/cobra"

	"lockstep/api/routes"
	"lockstep/client/admin/federation"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/internal/validate"
	"lockstep/cmd/lockstep/internal/cli"
)

func activateClusterCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var opts federation.ActivateOptions
	cmd := &cobra.Command{
		Use:        "activate CLUSTER",
		SuggestFor: []string{"confirm"},
		Short:      "Activate a wiped, restored or recovered cluster",
		Long: `Return a wiped, restored or recovered cluster to service in its federation. All clusters must be
reachable.

Clients may still hold locks granted by the old cluster. Make sure that the old nodes cannot
restart, wait for the longest session or lease TTL, and then pass --old-cluster-stopped.

Never use --old-cluster-stopped, --clusters or --first in a script. Using them incorrectly can
allow two clients to hold the same lock.`,
		Example: `  lockstep routes activate b --old-cluster-stopped
  lockstep routes activate b --old-cluster-stopped --address 10.0.2.1:7411`,
		Args: cobra.MatchAll(cli.ExactArgs("CLUSTER"), func(cmd *cobra.Command, _ []string) error {
			for _, address := range opts.Addresses {
				if err := validate.Address(address); err != nil {
					return toUsageError(cmd, err)
				}
			}
			return nil
		}),
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&opts.Addresses, "address", nil, "`host:port` of a cluster whose address is unknown or has changed (repeatable)")
	flags.BoolVar(&opts.OldClusterStopped, "old-cluster-stopped", false,
		"confirm that the old nodes and lock holders of all inactive clusters are permanently stopped")
	flags.BoolVar(&opts.NewFederation, "first", false, "confirm that no cluster in this federation has ever served requests")
	flags.StringSliceVar(&opts.Clusters, "clusters", nil, "`names` of all clusters in the federation, required if none is active")
	configureRoutesCommand(conn, out, cmd, func(ctx context.Context, r *routesRunner, args []string) error {
		opts.OnSettingsCopied = r.printCopiedSettings
		opts.OnDataMissing = func(route routes.Route) {
			out.Notef("warning: cluster %s does not have the data for %s; values and run records may be missing or outdated",
				route.Cluster, route.String())
		}
		if err := r.operator.Activate(ctx, args[0], opts); err != nil {
			return err
		}
		out.Notef("cluster %s is active", args[0])
		s, err := r.operator.Status(ctx)
		if err != nil {
			return err
		}
		// Do not fail just because other clusters are still inactive.
		return render.WriteRoutes(out.Stdout, r.format, render.NewRoutesStatus(s, "/", cli.FormatError))
	})
	return cmd
}
