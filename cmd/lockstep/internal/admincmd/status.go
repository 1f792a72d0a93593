package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"lockstep/api/health"
	"lockstep/client"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
	"lockstep/internal/localcluster"
)

func statusCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "status",
		SuggestFor: []string{"nodes", "leader", "health"},
		Short:      "Show cluster and node health",
		Long: `Show the health of the cluster and each node, with suggested fixes for any problems. In a
federation, all clusters are included.

Use --wait during a rolling restart to wait until every member has caught up.`,
		Annotations: cmdline.FooterAnnotation(`Health States:
  OK         all nodes are serving, possibly with warnings
  DEGRADED   the cluster is available, but at least one node is not
  DOWN       the cluster is unavailable or has a split brain
  UNKNOWN    only nodes with an empty data directory were found

Exit Codes:
  0    OK or DEGRADED
  69   the cluster is unavailable, its health is unknown, or --wait timed out
  70   split brain detected`),
		Example: `  lockstep status
  lockstep status --capacity
  lockstep status --wait 1m && systemctl restart lockstepd
  lockstep status -o json | jq -r .health`,
		Args: cli.ExactArgs(),
	}
	format := render.AddOutputFlag(cmd)
	wait := cmd.Flags().Duration("wait", 0, "maximum time to wait for all members to be healthy and up to date")
	allLimits := cmd.Flags().Bool("capacity", false, "show usage for all limits and quotas")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *wait < 0 {
			return cli.Usagef("lockstep status: invalid --wait %v: must not be negative", *wait)
		}
		timeout := conn.Timeout - conn.Timeout/5 // leave time for follow-up requests
		if *wait > 0 {
			conn.Timeout = max(conn.Timeout, *wait+multiread.NodeStatusTimeout+timeout) // allow time for the final poll
		}
		err := conn.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			var federation *render.FederationStatus
			var wg sync.WaitGroup
			var local health.Problems
			switch {
			case *wait > 0:
				conn.PrintSingleClusterNotice(c)
			case c.Federated():
				wg.Go(func() { federation = fetchFederationStatus(cmd.Context(), c, timeout) })
			default:
				wg.Go(func() { local = findMissingRoutesSplitBrain(ctx, c) })
			}
			cluster, missing, err := awaitMembersReady(ctx, c, *wait, timeout)
			if err != nil {
				return err
			}
			if cause := context.Cause(ctx); errors.As(cause, new(cli.SignalError)) {
				return cause // interrupted before the nodes could respond
			}
			addAddressChangeHints(ctx, c, &cluster)
			wg.Wait()
			addDevNodeFailureReasons(conn, cluster.Nodes)
			if own, _ := cli.CheckCertificate(conn.ResolveConfig(), time.Now()); own.ExpiryWarning != "" {
				local.Add(health.CertificateExpiring, "", own.ExpiryWarning, "renew it with `lockstepd certs renew` or through the CA that issued it")
			}
			cluster.Diagnose(local...)
			if federation != nil {
				cluster.Cluster = c.Home().Name() // set the name even if no node responded
				cluster.SetFederation(federation)
			}
			cluster.ShowAllLimits = *allLimits
			if err := render.WriteStatus(out.Stdout, *format, cluster); err != nil {
				return err
			}
			if hasSplitBrain(cluster) {
				return cli.ExitError(cli.ExitSplitBrain)
			}
			if cluster.Problems.HasCode(health.NoQuorum) || cluster.Health == health.StateUnknown ||
				*wait == 0 && cluster.Health == health.StateDown {
				return cli.ExitError(cli.ExitUnavailable)
			}
			if len(missing) > 0 {
				return fmt.Errorf("%w after %v: %s", errMembersNotReady, *wait, strings.Join(missing, ", "))
			}
			return nil
		})
		if cmd.Context().Err() != nil {
			return err // an interrupted connection attempt does not indicate an outage
		}
		if errors.Is(err, client.ErrUnavailable) && !errors.Is(err, client.ReasonIncompatibleVersion) ||
			errors.Is(err, context.DeadlineExceeded) {
			return errors.Join(fmt.Errorf("%w: %w", cli.ErrStatusUnavailable, err),
				render.WriteStatus(out.Stdout, *format, unreachableClusterStatus()))
		}
		return err
	}
	return cmd
}

func hasSplitBrain(home render.ClusterStatus) bool {
	return home.Federation != nil && home.Federation.Problems.HasCode(health.SplitBrain) ||
		slices.ContainsFunc(home.AllClusters(), func(c render.ClusterStatus) bool { return c.Problems.HasCode(health.SplitBrain) })
}

func unreachableClusterStatus() render.ClusterStatus {
	return render.NewClusterStatus([]render.NodeStatus{})
}

// addAddressChangeHints adds a hint for nodes that the client cannot reach even though the leader reports them
// as connected. This usually means that their address has changed. It can apply to the leader too,
// because other nodes forward our requests to it.
func addAddressChangeHints(ctx context.Context, c client.Target, cluster *render.ClusterStatus) {
	if len(cluster.SplitBrain) > 0 {
		return // the client may be rejecting nodes because of the split brain
	}
	hasQuorum := func(n render.NodeStatus) bool { return n.Status != nil && n.Status.Quorum }
	if !slices.ContainsFunc(cluster.Nodes, hasQuorum) || !slices.ContainsFunc(cluster.Nodes, multiread.IsUnreachable) {
		return
	}
	members, _ := fetchMembersFromLeader(ctx, c) // succeeds only if the leader has a quorum
	for i, n := range cluster.Nodes {
		m, _ := findMember(members, n.Node)
		if !n.Unreachable || !m.Connected {
			continue
		}
		evidence := "it is connected to the leader"
		if m.Leader {
			evidence = "it is the leader"
			cluster.HasQuorum = true
			cluster.Leader = n.Node
		}
		cluster.Nodes[i].ConnectionProblem += fmt.Sprintf(", but %s; if it has moved, run `lockstep members set-address %s ADDRESS`; "+
			"otherwise, check your network connection to %s", evidence, n.Node, n.Address)
	}
}

// addDevNodeFailureReasons adds the failure reason for nodes that `lockstepd dev` has stopped restarting.
func addDevNodeFailureReasons(conn *cli.Connector, nodes []render.NodeStatus) {
	layout := localcluster.DirLayout{RootDir: conn.ResolveConfig().DataDir}
	for i, n := range nodes {
		if layout.RootDir != "" && n.Status == nil {
			nodes[i].ConnectionProblem = cmp.Or(layout.DownReason(n.Node), n.ConnectionProblem)
		}
	}
}
