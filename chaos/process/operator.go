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

// operator is the client that changes the cluster. It has no machine that faults could affect.
const operator = "operator"

// Replace lets a node's new disk replace the lost one, and returns when the node has its vote back.
func (w *Cluster) Replace(ctx context.Context, name string) error {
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
		if err := w.Wait(ctx, w.Now()+settlePoll); err != nil {
			return err
		}
	}
}

// loseOwn gives up the contents of the node's own disk, so that its current contents may replace
// them. world.mu is held.
func (n *node) loseOwn() error {
	if _, err := os.Stat(n.data() + ownSuffix); err != nil {
		return nil //nolint:nilerr // already lost
	}
	n.world.own.Record(history.Disk{Name: n.name, Holds: history.HoldsOwn})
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
		Network: network, Clocks: system.Clocks(), Rand: random.New(w.plan.Seed, random.ForClients, 0), Logger: logger,
		Closed: func() { network.Close() },
	})
	if err != nil {
		return nil, errors.Join(err, network.Close())
	}
	return c, nil
}
