package federation_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/health"
	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin/federation"
	"lockstep/nodes/nodestest"
)

func (b *fixture) routes() routes.Routes {
	s, err := b.Operator.Status(b.t.Context())
	require.NoError(b.t, err)
	return s.Routes
}

func (b *fixture) shares() map[string]uint32 {
	shares := map[string]uint32{}
	for _, r := range b.routes().ForPrefix("/orders") {
		shares[r.Cluster] += r.SlotCount
	}
	return shares
}

func TestSlotsRebalanceOnAddAndRemove(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		for i := range 12 {
			b.set("a", fmt.Sprint("/orders/", i), fmt.Sprint(i))
		}
		var moved uint32
		opts := federation.MoveOptions{DryRun: true, Progress: func(s federation.Step) {
			require.LessOrEqual(t, s.Range.SlotCount, uint32(16))
			if s.Phase == federation.PhaseChecked {
				moved += s.Range.SlotCount
			}
		}}
		require.NoError(t, b.Operator.Spread(t.Context(), "/orders"))
		require.NoError(t, b.Operator.Balance(t.Context(), "", opts))
		require.EqualValues(t, 170, moved)
		require.Equal(t, map[string]uint32{"a": 256}, b.shares())

		opts.DryRun = false
		require.NoError(t, b.Operator.Balance(t.Context(), "", opts))
		require.Equal(t, map[string]uint32{"a": 86, "b": 85, "c": 85}, b.shares())
		require.NoError(t, b.Operator.Remove(t.Context(), "a", "c", opts))
		require.Equal(t, map[string]uint32{"b": 128, "c": 128}, b.shares())
		require.Equal(t, []string{"c"}, b.owners("/users"))
		require.ErrorContains(t, b.Operator.Move(t.Context(), orders, "a", opts), "cluster a was permanently removed")

		moved = 0
		b.Clusters["a"].RestoreFromDisk(nil)
		b.Operator = b.NewOperator(t, "b")
		_, err := b.NewOperator(t, "b").Add(t.Context(), b.Clusters["a"].Addresses(), federation.SyncOptions{})
		require.NoError(t, err)
		require.NoError(t, b.Operator.Balance(t.Context(), "/orders", opts))
		require.EqualValues(t, 85, moved)
		for i := range 12 {
			path := fmt.Sprint("/orders/", i)
			require.Equal(t, fmt.Sprint(i), b.get(b.routes().Find(path).Cluster, path))
		}
	})
}

func TestChangedMembersAreReportedUntilSync(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		leader := b.Clusters["b"].Node(b.Clusters["b"].AwaitLeader())
		require.False(t, leader.Problems().HasCode(health.StaleAddresses))
		require.NoError(t, leader.AddReplica(t.Context(), "added", "added:1"))
		require.True(t, leader.Problems().HasCode(health.StaleAddresses))
		require.NoError(t, b.sync("a"))
		require.False(t, leader.Problems().HasCode(health.StaleAddresses))
	})
}

func TestAddDoesNotAdviseDeactivatingAStandaloneCluster(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		standalone := nodestest.Start(t, nodestest.Config{Name: "billing", Nodes: 1, ShareNetworkWith: b.Clusters["a"].Cluster})
		standalone.AwaitLeader()
		_, err := b.Operator.Add(t.Context(), standalone.Addresses(), federation.SyncOptions{})
		require.ErrorIs(t, err, client.ReasonRouteConflict)
		require.ErrorContains(t, err, "billing is standalone and cannot be added")
		require.NotContains(t, err.Error(), "restart")
	})
}

func TestNoMoveToRemovedCluster(t *testing.T) {
	for _, phase := range phases {
		withFixture(t, func(t *testing.T, b *fixture) {
			b.set("a", "/orders/1", "kept")
			err := b.moveWith("b", phase, func() { require.NoError(t, b.Operator.Remove(t.Context(), "b", "", federation.MoveOptions{})) })
			require.ErrorIs(t, err, client.ReasonRouteConflict, phase)
			require.Equal(t, "kept", b.get("a", "/orders/1"), phase)
		})
	}
}

func TestRestoredClusterWaitsForAllClusters(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.set("a", "/orders/1", "old")
		ghost := b.hold("a", "/orders/1", client.WithPersistence())
		backup := b.Clusters["a"].CloneLeaderDisk()
		require.NoError(t, ghost.Release(t.Context()))
		b.Move(t, "/orders", "b")
		b.set("b", "/orders/1", "new")
		lost := b.hold("a", "/users/1")

		b.Clusters["a"].RestoreFromDisk(backup)
		b.Clusters["c"].Crash("c1")
		require.ErrorContains(t, b.activate("a", "a"), "if it is permanently lost, restore it or start an empty cluster named c")
		b.Clusters["c"].StartNode("c1")
		require.Empty(t, b.owners("/users/1"))
		require.Equal(t, []string{"b"}, b.owners("/orders/1"))

		require.NoError(t, b.activate("a", "a"))
		require.Equal(t, []string{"b"}, b.owners("/orders/1"))
		require.GreaterOrEqual(t, b.hold("a", "/users/1").Floor(), lost.Token())
		require.Zero(t, b.state("a", orders).BusyLocks)
		b.Move(t, "/orders", "a")
		require.Equal(t, "new", b.get("a", "/orders/1"))
	})
}

func TestWipedClusterRecoversRanges(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Move(t, "/orders", "b")
		lost := b.hold("b", "/orders/1")
		b.Clusters["b"].RestoreFromDisk(nil)
		require.Empty(t, b.owners("/orders/1"))
		require.Equal(t, []string{"a"}, b.owners("/users/1"))
		require.ErrorContains(t, b.activate("b", "b"), "no active cluster was found")
		require.NoError(t, b.activate("c", "b"))
		require.GreaterOrEqual(t, b.hold("b", "/orders/1").Floor(), lost.Token())
	})
}

func TestBackupsMayOmitClusters(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		for _, c := range b.Clusters {
			c.RestoreFromDisk(c.CloneLeaderDisk())
		}
		require.ErrorContains(t, b.activate("a", "a"), "list all clusters")
		require.ErrorContains(t, b.activate("a", "a", "a", "b", "c", "d"), "list all clusters")
		require.Empty(t, b.owners("/orders"))
		require.NoError(t, b.activate("a", "a", "c", "b", "a"))
		require.Equal(t, []string{"a"}, b.owners("/orders"))
	})
}

func TestFirstClusterOfAnotherFederationIsNotAdded(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		d := b.StartCluster(t, "d")
		require.NoError(t, b.NewOperator(t, "d").Activate(t.Context(), "d", federation.ActivateOptions{First: true}))
		_, err := b.Operator.Add(t.Context(), d.Addresses(), federation.SyncOptions{})
		require.ErrorContains(t, err, "cluster d has routes, locks")
	})
}

func TestReadTimeoutNamesUnconfirmedCluster(t *testing.T) {
	withCluster(t, nodestest.Config{Nodes: 1, Latency: 20 * time.Millisecond}, func(t *testing.T, b *fixture) {
		c, _ := b.StartCluster(t, "d").Connect(t)
		b.Clusters["d"].AwaitLeader()
		ctx, cancel := context.WithTimeout(t.Context(), 1060*time.Millisecond) // during the second attempt
		defer cancel()
		_, err := c.Value(ctx, "/x")
		require.ErrorContains(t, err, "inactive")

		ctx, cancel = context.WithTimeout(t.Context(), 1060*time.Millisecond)
		defer cancel()
		_, err = c.ListLocks(ctx, "/").Collect()
		require.ErrorContains(t, err, "inactive")
	})
}
