//go:build unix

package process

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"

	"lockstep/chaos/random"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/linearizability/history"
	"lockstep/transport"
	"lockstep/transport/clocks/system"
)

// operatorName is the name of the admin client, which is not subject to faults.
const operatorName = "operator"

// rngOperator is the operator's stream of random.StreamClients.
const rngOperator = 0

// initCluster waits for the nodes to start, and creates the cluster.
func (cluster *Cluster) initCluster(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, firstLeaderTimeout)
	defer cancel()
	c, err := cluster.newOperatorClient(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := admin.New(c).InitCluster(ctx); !errors.Is(err, client.ReasonClusterExists) { // the relay may lose the response
		return err
	}
	return nil
}

// AcceptNewDisk asks the cluster to accept a node's new disk and waits until the node is a voter again.
func (cluster *Cluster) AcceptNewDisk(ctx context.Context, name string) error {
	if err := cluster.withNode(name, (*nodeMachine).deleteOriginalDisk); err != nil {
		return err
	}
	c, err := cluster.newOperatorClient(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	for members, err := admin.New(c).ReplaceMember(ctx, name); ; members, err = admin.New(c).ListMembers(ctx) {
		if err != nil {
			return err
		}
		if slices.ContainsFunc(members, func(m admin.MemberInfo) bool { return m.Node == name && m.Voter && !m.Joining }) {
			return nil
		}
		if err := cluster.WaitUntil(ctx, cluster.Now()+settlePollInterval); err != nil {
			return err
		}
	}
}

// deleteOriginalDisk deletes the node's original disk, making the current one permanent. The caller
// must hold cluster.mu.
func (n *nodeMachine) deleteOriginalDisk() error {
	if _, err := os.Stat(n.dataDir() + originalDiskDirSuffix); err != nil {
		return nil //nolint:nilerr // already lost
	}
	n.cluster.parentEvents.Record(history.DiskSwap{Name: n.name, Contents: history.DiskOriginal})
	return os.RemoveAll(n.dataDir() + originalDiskDirSuffix)
}

// newOperatorClient connects the operator to the cluster. The caller must close the client.
func (cluster *Cluster) newOperatorClient(ctx context.Context) (*client.Client, error) {
	logger := slog.New(slog.DiscardHandler)
	network, err := cluster.fileLayout.NewClientNetwork(cluster.subnet.hostIP(hostKindOperator, 1).String()+":0", transport.Auto)
	if err != nil {
		return nil, fmt.Errorf("process: %w", err)
	}
	cfg := clientapi.DefaultConfig(slices.Sorted(maps.Values(cluster.addressesByNode()))...)
	cfg.Cluster, cfg.Agent = clusterName, operatorName
	c, err := clientext.New(ctx, cfg, clientapi.Deps{
		Network: network, Clocks: system.Clocks(), Rand: random.New(cluster.plan.Seed, random.StreamClients, rngOperator), Logger: logger,
		OnClosed: func() { network.Close() },
	})
	if err != nil {
		return nil, errors.Join(err, network.Close())
	}
	return c, nil
}
