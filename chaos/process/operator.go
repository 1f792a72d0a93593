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
	"lockstep/linearizability/history"
	"lockstep/transport"
	"lockstep/transport/clocks/system"
)

// operator is the name of the admin client, which is not subject to faults.
const operator = "operator"

// streamOperator is the operator's stream of random.StreamClients.
const streamOperator = 0

// initCluster waits for the nodes to start, and creates the cluster.
func (w *Cluster) initCluster(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	c, err := w.operate(ctx)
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
func (w *Cluster) AcceptNewDisk(ctx context.Context, name string) error {
	if err := w.onNode(name, (*node).loseOwn); err != nil {
		return err
	}
	c, err := w.operate(ctx)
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
		if err := w.WaitUntil(ctx, w.Now()+settlePoll); err != nil {
			return err
		}
	}
}

// loseOwn deletes the node's original disk, making the current one permanent. The caller must hold world.mu.
func (n *node) loseOwn() error {
	if _, err := os.Stat(n.data() + ownSuffix); err != nil {
		return nil //nolint:nilerr // already lost
	}
	n.world.own.Record(history.DiskSwap{Name: n.name, Contents: history.DiskOriginal})
	return os.RemoveAll(n.data() + ownSuffix)
}

// operate connects the operator to the cluster. The caller must close the client.
func (w *Cluster) operate(ctx context.Context) (*client.Client, error) {
	logger := slog.New(slog.DiscardHandler)
	network, err := w.layout.Network(w.block.ip(kindOperator, 1).String()+":0", transport.Auto)
	if err != nil {
		return nil, fmt.Errorf("process: %w", err)
	}
	settings := client.DefaultConfig(slices.Sorted(maps.Values(w.addresses()))...)
	settings.Cluster, settings.Agent = clusterName, operator
	c, err := client.New(ctx, settings, client.Deps{
		Network: network, Clocks: system.Clocks(), Rand: random.New(w.plan.Seed, random.StreamClients, streamOperator), Logger: logger,
		Closed: func() { network.Close() },
	})
	if err != nil {
		return nil, errors.Join(err, network.Close())
	}
	return c, nil
}
