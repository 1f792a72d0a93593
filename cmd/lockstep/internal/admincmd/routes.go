package admincmd

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/api/health"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
)

func routesCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "routes [PREFIX]",
		SuggestFor: []string{"federation", "shards", "clusters", "move"},
		Short:      "Manage sharding across clusters",
		Long: `Show or change how paths are sharded across a group of clusters, called a federation. Most
deployments need only one cluster. See docs/operate/sharding.md.

Each cluster owns a set of ranges. A range is a namespace, a set of slots in a spread namespace,
or / for all other paths. Changes require operator access and are safe to interrupt and retry.`,
		Annotations: cmdline.FooterAnnotation(`Exit Codes:
  69   a cluster is unreachable or inactive, or a range has no owner
  70   two clusters claim the same range
  75   the change was rejected, or is blocked by held locks`),
		Example: `  lockstep routes init shop
  lockstep routes add 10.0.1.1:7411
  lockstep routes move /orders --to b --dry-run
  lockstep routes /orders/42        # show which cluster owns a path`,
		Args: func(cmd *cobra.Command, args []string) error {
			if strings.HasPrefix(cli.OptionalArg(args, 0), "/") {
				return cli.CheckPrefixArg(cmd, args)
			}
			return cmdline.RejectUnknownSubcommand(cmd, args)
		},
	}
	configureRoutesCommand(conn, out, cmd, func(ctx context.Context, r *routesRunner, args []string) error {
		table, _, err := admin.New(r.client).Routes(ctx)
		switch {
		case err != nil:
			return err
		case table != nil:
			return r.showRoutes(ctx, cli.PrefixFromArgs(args))
		}
		if v := describeStandaloneCluster(ctx, r.operator); r.format != render.FormatTable || v.HasCriticalProblems() {
			return r.printRoutes(v)
		}
		out.Notef("cluster %s is not part of a federation; see docs/operate/sharding.md to set up sharding", r.client.Home().Name())
		return nil
	})
	cmd.AddCommand(initRoutesCommand(conn, out), addClusterCommand(conn, out), routesSpreadCommand(conn, out), routesMoveCommand(conn, out),
		routesBalanceCommand(conn, out), routesSyncCommand(conn, out), activateClusterCommand(conn, out), removeClusterCommand(conn, out))
	return cmd
}

type routesRunner struct {
	client   *client.Client
	operator *federation.Operator
	out      cli.Output
	format   render.Format
}

// configureRoutesCommand sets up cmd to connect and call run. --timeout applies to each request rather than the
// whole command.
func configureRoutesCommand(
	conn *cli.Connector, out cli.Output, cmd *cobra.Command, run func(context.Context, *routesRunner, []string) error,
) {
	format := render.AddOutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		conn.ProcessLabel = cli.ProcessLabel("routes") // identify the user, since operators may share a certificate
		c, err := conn.Open(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		r := &routesRunner{client: c, operator: federation.New(c), out: out, format: *format}
		defer r.operator.Close()
		return run(cmd.Context(), r, args)
	}
}

func (r *routesRunner) showRoutes(ctx context.Context, prefix string) error {
	v, err := describeRoutes(ctx, r.operator, prefix)
	if err != nil {
		return err
	}
	return r.printRoutes(v)
}

// printRoutes prints the routes and converts any problems to an exit code.
func (r *routesRunner) printRoutes(v render.RoutesStatus) error {
	switch err := render.WriteRoutes(r.out.Stdout, r.format, v); {
	case err != nil:
		return err
	case len(v.RangeConflicts) > 0:
		return cli.ExitError(cli.ExitSplitBrain)
	case v.HasCriticalProblems():
		return cli.ExitError(cli.ExitUnavailable)
	}
	return nil
}

// describeStandaloneCluster describes a cluster that has no routing table. It still checks for conflicts,
// because the cluster may be a federation member that lost its table.
func describeStandaloneCluster(ctx context.Context, o *federation.Operator) render.RoutesStatus {
	s := new(federation.Status)
	v := render.NewRoutesStatus(s, "/", cli.FormatError)
	v.AddRangeConflicts(o.Conflicts(ctx, s))
	return v
}

func describeRoutes(ctx context.Context, o *federation.Operator, prefix string) (render.RoutesStatus, error) {
	s, err := o.Status(ctx)
	if err == nil && len(s.UnservedRoutes()) > 0 && cli.Sleep(ctx, cli.PollInterval) { // ranges are briefly unowned during a move
		s, err = o.Status(ctx)
	}
	if err != nil {
		return render.RoutesStatus{}, err
	}
	v := render.NewRoutesStatus(s, prefix, cli.FormatError)
	v.AddRangeConflicts(o.Conflicts(ctx, s))
	differences, err := s.SettingsDifferences(ctx)
	v.AddSettingDifferences(differences)
	if err != nil && !errors.Is(err, client.ReasonForbidden) {
		v.Problems.Add(health.FederationMismatch, "", "failed to compare permissions across all clusters: "+cli.FormatError(err),
			"try again")
	}
	return v, nil
}
