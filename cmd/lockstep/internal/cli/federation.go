package cli

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/clientconfig"
)

// maxRangeMovedErrors is how many consecutive ReasonMoved errors WithOwningCluster tolerates
// from the same cluster. A retry can succeed if the range has since moved back to that cluster.
const maxRangeMovedErrors = 3

// clusterLookupTimeout is the timeout for discovering the addresses for --cluster.
const clusterLookupTimeout = 3 * time.Second

// WithOwningCluster calls try with the cluster that owns path, and retries if try returns [client.ReasonMoved].
func WithOwningCluster(ctx context.Context, c *client.Client, path string, try func(owner *client.Cluster) error) error {
	last, rejections := "", 0
	for {
		owner, err := c.ClusterFor(ctx, path)
		if err != nil {
			return err
		}
		if owner.Name() != last {
			last, rejections = owner.Name(), 0
		}
		err = try(owner)
		rejections++
		if !errors.Is(err, client.ReasonMoved) || rejections == maxRangeMovedErrors {
			return err
		}
	}
}

// MarkSingleClusterCommand makes cmd and its subcommands print which cluster in a federation they apply
// to. It returns cmd.
func (conn *Connector) MarkSingleClusterCommand(cmd *cobra.Command) *cobra.Command {
	cmd.PersistentPreRun = func(*cobra.Command, []string) { conn.isSingleClusterCommand = true }
	return cmd
}

// PrintSingleClusterNotice prints a reminder that the command applies to only one cluster in the
// federation, unless --cluster was specified.
func (conn *Connector) PrintSingleClusterNotice(c *client.Client) {
	if c.Federated() && conn.ConfigOptions.Cluster == "" {
		Output{Stderr: conn.logWriter}.Notef("this command applies only to cluster %s; use --cluster to select another cluster in the federation",
			c.Home().Name())
	}
}

// dialInFederation is the fallback when --cluster is not in the configuration or does not match the
// endpoints. It reuses the default cluster's certificates and, if necessary, looks up the addresses in
// that cluster's routing table. On success, it updates ConfigOptions. If the cluster is not in the
// federation, it returns the original error, failure.
func (conn *Connector) dialInFederation(ctx context.Context, connections int, failure error) (*client.Client, error) {
	misdirected := errors.Is(failure, client.ReasonWrongCluster)
	if conn.ConfigOptions.Cluster == "" || !misdirected && !errors.As(failure, new(*clientconfig.Error)) {
		return nil, failure
	}
	defaultConn, other := *conn, *conn
	defaultConn.ConfigOptions.Cluster = ""
	if misdirected || len(conn.ConfigOptions.Endpoints) == 0 {
		other.ConfigOptions.Endpoints = defaultConn.lookUpClusterAddresses(ctx, conn.ConfigOptions.Cluster)
	}
	if len(other.ConfigOptions.Endpoints) == 0 {
		return nil, failure
	}
	found := defaultConn.ResolveConfig()
	other.ConfigOptions.Transport = found.Transport.Value
	if found.CA.Value != clientconfig.InlinePEMPlaceholder && found.Cert.Value != clientconfig.InlinePEMPlaceholder &&
		found.Key.Value != clientconfig.InlinePEMPlaceholder {
		other.ConfigOptions.CA, other.ConfigOptions.Cert, other.ConfigOptions.Key = found.CA.Value, found.Cert.Value, found.Key.Value
	}
	c, err := other.dial(ctx, connections)
	if err != nil {
		return nil, err
	}
	if !c.Federated() {
		c.Close()
		return nil, failure
	}
	conn.ConfigOptions = other.ConfigOptions
	return c, nil
}

// lookUpClusterAddresses returns the addresses of another cluster in the federation, or nil if they are unknown.
func (conn *Connector) lookUpClusterAddresses(ctx context.Context, cluster string) []string {
	// Use a short timeout so that a mistyped name fails quickly even if the default cluster is down.
	ctx, cancel := context.WithTimeout(ctx, clusterLookupTimeout)
	defer cancel()
	c, err := conn.dial(ctx, 1)
	if err != nil {
		return nil
	}
	defer c.Close()
	if !c.Federated() {
		return nil
	}
	table, _, _ := admin.New(c).Routes(ctx, client.ReadStale(client.AnyAge))
	if table == nil {
		return nil
	}
	entry, _ := table.Clusters.Find(cluster)
	return entry.Addresses
}
