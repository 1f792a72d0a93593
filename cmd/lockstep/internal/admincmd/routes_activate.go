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

func activateCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var opts federation.ActivateOptions
	cmd := &cobra.Command{
		Use:        "activate CLUSTER",
		SuggestFor: []string{"confirm"},
		Short:      "Let a wiped, restored or recovered cluster serve",
		Long: `Gives CLUSTER its predecessor's ranges, and the current permissions, passwords and rules. Until
then, a wiped, restored or recovered cluster serves no path. All clusters must respond. A new
cluster joins with "lockstep routes add" instead.

The cluster does not know all the locks that its predecessor granted. Make sure that the old nodes
stay off, wait for the longest session or lease TTL, and pass --old-cluster-stopped. The flag covers
all inactive clusters. The command fails if an old node responds.

The command names each range whose data the cluster lacks, because it was wiped or its backup was
taken before the range arrived.

Pass --address for each cluster that has new addresses. At a wiped cluster, also pass the address
of an active one. If no cluster is active, list all of them with --clusters. If none has ever
served, because the option "federation" was set before "lockstep routes init", use --first.

Never put --old-cluster-stopped, --clusters or --first in a script. If one is wrong, two clients
can hold the same lock.`,
		Example: `  lockstep routes activate b --old-cluster-stopped
  lockstep routes activate b --old-cluster-stopped --address 10.0.2.1:7411`,
		Args: cobra.MatchAll(cli.ExactArgs("CLUSTER"), func(cmd *cobra.Command, _ []string) error {
			for _, address := range opts.Addresses {
				if err := validate.Address(address); err != nil {
					return usageOf(cmd, err)
				}
			}
			return nil
		}),
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&opts.Addresses, "address", nil, "`host:port` of a cluster that the routes do not lead to; repeatable")
	flags.BoolVar(&opts.OldClusterStopped, "old-cluster-stopped", false, "assert that the old nodes and lock holders have stopped for good")
	flags.BoolVar(&opts.First, "first", false, "assert that no cluster of this federation has ever served")
	flags.StringSliceVar(&opts.Clusters, "clusters", nil, "assert that these comma-separated `names` are all the clusters")
	runRoutes(conn, out, cmd, func(ctx context.Context, r *routesRun, args []string) error {
		opts.Copied = r.noteCopied
		opts.DataMissing = func(route routes.Route) {
			out.Notef("warning: cluster %s lacks the data of %s: its values and run records may be missing or outdated",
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
		// Other clusters may still be waiting for their activation, which is not a failure of this one.
		return render.WriteRoutes(out.Stdout, r.format, render.NewRoutes(s, "/", cli.Message))
	})
	return cmd
}
