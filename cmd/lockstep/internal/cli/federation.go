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

// maxRejections is how often in a row AtOwner lets one cluster reject a path that it claims. A range may have left and come back.
const maxRejections = 3

// lookupTimeout bounds the search for the addresses of a --cluster.
const lookupTimeout = 3 * time.Second

// AtOwner calls try with the cluster that serves a path, and again whenever try returns [client.ReasonMoved].
func AtOwner(ctx context.Context, c *client.Client, path string, try func(owner *client.Cluster) error) error {
	last, rejections := "", 0
	for {
		owner, err := c.For(ctx, path)
		if err != nil {
			return err
		}
		if owner.Name() != last {
			last, rejections = owner.Name(), 0
		}
		err = try(owner)
		rejections++
		if !errors.Is(err, client.ReasonMoved) || rejections == maxRejections {
			return err
		}
	}
}

// PerCluster lets a command, and those below it, say on which cluster of a federation they act. It returns cmd.
func (conn *Connector) PerCluster(cmd *cobra.Command) *cobra.Command {
	cmd.PersistentPreRun = func(*cobra.Command, []string) { conn.perCluster = true }
	return cmd
}

// NoteCluster says that the command concerns only one cluster of a federation, unless the user has named that cluster.
func (conn *Connector) NoteCluster(c *client.Client) {
	if c.Federated() && conn.Target.Cluster == "" {
		Output{Stderr: conn.log}.Notef("this concerns only cluster %s of the federation; --cluster chooses another one", c.Home().Name())
	}
}

// dialInFederation is for a --cluster that is neither configured nor at the configured endpoints. It uses the certificates of the usual
// cluster, and asks that for the addresses unless --endpoints has them. It changes the Target if it succeeds. If there is no such cluster
// in a federation, it returns failure, the error of the first attempt.
func (conn *Connector) dialInFederation(ctx context.Context, connections int, failure error) (*client.Client, error) {
	misdirected := errors.Is(failure, client.ReasonWrongCluster)
	if conn.Target.Cluster == "" || !misdirected && !errors.As(failure, new(*clientconfig.Error)) {
		return nil, failure
	}
	usual, other := *conn, *conn
	usual.Target.Cluster = ""
	if misdirected || len(conn.Target.Endpoints) == 0 {
		other.Target.Endpoints = usual.addressesOf(ctx, conn.Target.Cluster)
	}
	if len(other.Target.Endpoints) == 0 {
		return nil, failure
	}
	found := usual.Locate()
	other.Target.Transport = found.Transport.Value
	if found.CA.Value != clientconfig.AsText && found.Cert.Value != clientconfig.AsText && found.Key.Value != clientconfig.AsText {
		other.Target.CA, other.Target.Cert, other.Target.Key = found.CA.Value, found.Cert.Value, found.Key.Value
	}
	c, err := other.dial(ctx, connections)
	if err != nil {
		return nil, err
	}
	if !c.Federated() {
		c.Close()
		return nil, failure
	}
	conn.Target = other.Target
	return c, nil
}

// addressesOf returns the addresses of another cluster of the federation, or nil.
func (conn *Connector) addressesOf(ctx context.Context, cluster string) []string {
	// A mistyped name should not take all of --timeout if the usual cluster is down.
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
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
