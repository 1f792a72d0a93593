package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
)

const (
	// initTimeout is the default --timeout for init, which often runs while the nodes are still starting.
	initTimeout = 30 * time.Second
	// initProgressDelay is how long init runs before it prints what it is waiting for.
	initProgressDelay = 5 * time.Second
)

// errInitUnfinished is returned if the nodes accepted the request, but did not elect a leader in time.
var errInitUnfinished error = &cli.Error{
	Message:  "the cluster is being created, but has no leader yet",
	ExitCode: cli.ExitUnavailable,
	Hint:     "the nodes finish on their own once they can all reach each other; run `lockstep status` for details",
}

// errNodesUnreachable is returned if a node did not respond, and nothing has changed.
var errNodesUnreachable error = &cli.Error{
	Message:  "the cluster was not created",
	ExitCode: cli.ExitUnavailable,
	Hint:     "start all nodes; if an endpoint is a load balancer or a node that has never run, list only the new members in --endpoints",
}

type initOutput struct {
	Cluster   string             `json:"cluster"`
	ClusterID string             `json:"cluster_id"`
	Members   []admin.MemberInfo `json:"members"`
}

func initCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "init",
		SuggestFor: []string{"bootstrap", "create"},
		Short:      "Create a new cluster",
		Long: `Create a cluster from the nodes in their "members" option. Run this once, as an operator, after
starting the nodes for the first time. Every member and endpoint must be reachable and have an empty
data directory. The command waits 30 seconds for them, unless you set --timeout. If the cluster
already exists, it fails and changes nothing.

Never run this command from a startup script or deployment hook. Nodes whose volumes are not mounted
look empty, so it would create a second cluster that grants locks already held in the real one.`,
		Annotations: cmdline.FooterAnnotation(`Exit Codes:
  69   a member or endpoint is unreachable
  75   the cluster already exists, or the member lists differ
  77   the certificate is not an operator's`),
		Example: `  lockstep init
  lockstep init --timeout 5m`,
		Args: cli.ExactArgs(),
	}
	format := render.AddOutputFlag(cmd)
	cmd.PreRun = func(cmd *cobra.Command, _ []string) {
		if !cmd.Flags().Changed("timeout") {
			conn.Timeout = initTimeout
		}
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		notice := time.AfterFunc(initProgressDelay, func() {
			fmt.Fprintf(out.Stderr, "lockstep: waiting up to %v for all members and endpoints to respond\n", conn.Timeout)
		})
		defer notice.Stop()
		return conn.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			created, err := createCluster(ctx, admin.New(c))
			if err != nil {
				return err
			}
			if *format != render.FormatTable {
				return render.EncodeDocument(out.Stdout, *format, created)
			}
			var names []string
			for _, m := range created.Members {
				names = append(names, m.Node)
			}
			return render.Fprintf(out.Stdout, "Created cluster %s with ID %s (members: %s).\n",
				created.Cluster, created.ClusterID, strings.Join(names, ", "))
		})
	}
	return cmd
}

func createCluster(ctx context.Context, operator *admin.Client) (initOutput, error) {
	err := operator.InitCluster(ctx)
	if errors.Is(err, client.ErrUnavailable) && !errors.Is(err, client.ErrOutcomeUnknown) {
		return initOutput{}, fmt.Errorf("%w: %w", errNodesUnreachable, err)
	}
	if err != nil {
		return initOutput{}, err
	}
	members, listErr := operator.ListMembers(ctx)
	status, statusErr := operator.Status(ctx, "" /* connected node */)
	if err := cmp.Or(listErr, statusErr); err != nil {
		return initOutput{}, fmt.Errorf("%w: %w", errInitUnfinished, err)
	}
	return initOutput{Cluster: status.Cluster, ClusterID: status.ClusterID, Members: members}, nil
}
