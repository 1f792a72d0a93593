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
		Short: "Make this cluster the first one of a federation",
		Long: `Makes the cluster the first one of the federation NAME. It keeps all paths, and its clients
notice nothing. Afterwards, set the option "federation: NAME" on its nodes, and restart them one
by one.

It only works on a standalone cluster that is serving, so it is safe to repeat. Other clusters join
with "lockstep routes add". A wiped or restored cluster needs "lockstep routes activate".`,
		Example: `  lockstep routes init shop`,
		Args: cobra.MatchAll(cli.ExactArgs("NAME"), func(cmd *cobra.Command, args []string) error {
			return usageOf(cmd, validate.FederationName(args[0]))
		}),
	}
	runRoutes(conn, out, cmd, func(ctx context.Context, r *routesRun, args []string) error {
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
		return r.show(ctx, "/")
	})
	return cmd
}

// usageOf turns what is wrong with an argument into a usage error. err may be nil.
func usageOf(cmd *cobra.Command, err error) error {
	if err != nil {
		return cli.Usagef("%s: %w", cmd.CommandPath(), err)
	}
	return nil
}

func (r *routesRun) noteCopied(d federation.Difference) {
	r.out.Notef("copied from %s to %s: %s", d.From, d.Cluster, strings.Join(d.In, ", "))
}

func addClusterCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add ADDRESS",
		Short: "Add a cluster to the federation",
		Long: `Adds the cluster that has a node at ADDRESS. Run this at a cluster that belongs to the federation.
All clusters must answer.

The new cluster must be empty, and its nodes need the option "federation". Its name and those of
its nodes must differ from all others, and its certificates must come from the same CA. It
gets the permissions, passwords and rules of the others, and owns nothing until you move ranges to
it.

To replace a lost cluster, use "lockstep routes activate".`,
		Example: `  lockstep routes add 10.0.1.1:7411`,
		Args: cobra.MatchAll(cli.ExactArgs("ADDRESS"), func(cmd *cobra.Command, args []string) error {
			return usageOf(cmd, validate.Address(args[0]))
		}),
	}
	runRoutes(conn, out, cmd, func(ctx context.Context, r *routesRun, args []string) error {
		if _, err := r.operator.Add(ctx, args, federation.SyncOptions{Copied: r.noteCopied}); err != nil {
			return err
		}
		return r.show(ctx, "/")
	})
	return cmd
}

func syncCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "sync",
		SuggestFor: []string{"repair"},
		Short:      "Finish interrupted moves, and update node addresses",
		Long: `Gives all clusters the same routes, and the current addresses of all nodes. Run it after a move
was killed, and after the members of a cluster have changed. It never activates a cluster. It
deactivates a replaced cluster that has returned.

Every cluster gets the revocations of all others, and the strictest limits of each password. With
--from, all clusters also get that cluster's permissions, quotas, passwords and rules. Passwords
that it lacks are kept and reported. To compare them first: lockstep acl --cluster NAME.`,
		Example: `  lockstep routes sync
  lockstep routes sync --from a`,
		Args: cli.ExactArgs(),
	}
	var opts federation.SyncOptions
	cmd.Flags().StringVar(&opts.From, "from", "", "copy the permissions, passwords and rules of this `cluster` to all others")
	runRoutes(conn, out, cmd, func(ctx context.Context, r *routesRun, _ []string) error {
		opts.Copied = r.noteCopied
		if err := r.operator.Sync(ctx, opts); err != nil {
			return err
		}
		return r.show(ctx, "/")
	})
	return cmd
}
