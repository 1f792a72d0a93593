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

func (f *fixture) mergedRoutes() routes.Routes {
	s, err := f.Operator.Status(f.t.Context())
	require.NoError(f.t, err)
	return s.Routes
}

func (f *fixture) slotCountsByCluster() map[string]uint32 {
	counts := map[string]uint32{}
	for _, r := range f.mergedRoutes().ForPrefix("/orders") {
		counts[r.Cluster] += r.SlotCount
	}
	return counts
}

func TestSlotsRebalanceOnAddAndRemove(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		for i := range 12 {
			b.setValue("a", fmt.Sprint("/orders/", i), fmt.Sprint(i))
		}
		var moved uint32
		opts := federation.MoveOptions{DryRun: true, OnProgress: func(s federation.Step) {
			require.LessOrEqual(t, s.Range.SlotCount, uint32(16))
			if s.Phase == federation.PhaseChecked {
				moved += s.Range.SlotCount
			}
		}}
		require.NoError(t, b.Operator.Spread(t.Context(), "/orders"))
		require.NoError(t, b.Operator.Balance(t.Context(), "", opts))
		require.EqualValues(t, 170, moved)
		require.Equal(t, map[string]uint32{"a": 256}, b.slotCountsByCluster())

		opts.DryRun = false
		require.NoError(t, b.Operator.Balance(t.Context(), "", opts))
		require.Equal(t, map[string]uint32{"a": 86, "b": 85, "c": 85}, b.slotCountsByCluster())
		require.NoError(t, b.Operator.Remove(t.Context(), "a", "c", opts))
		require.Equal(t, map[string]uint32{"b": 128, "c": 128}, b.slotCountsByCluster())
		require.Equal(t, []string{"c"}, b.servingClusters("/users"))
		require.ErrorContains(t, b.Operator.Move(t.Context(), ordersRange, "a", opts), "cluster a was permanently removed")

		moved = 0
		b.Clusters["a"].RestoreFromDisk(nil)
		b.Operator = b.NewOperator(t, "b")
		_, err := b.NewOperator(t, "b").Add(t.Context(), b.Clusters["a"].Addresses(), federation.SyncOptions{})
		require.NoError(t, err)
		require.NoError(t, b.Operator.Balance(t.Context(), "/orders", opts))
		require.EqualValues(t, 85, moved)
		for i := range 12 {
			path := fmt.Sprint("/orders/", i)
			require.Equal(t, fmt.Sprint(i), b.mustReadValue(b.mergedRoutes().Find(path).Cluster, path))
		}
	})
}

func TestChangedMembersAreReportedUntilSync(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		leader := b.Clusters["b"].Node(b.Clusters["b"].AwaitLeader())
		require.False(t, leader.HealthProblems().HasCode(health.StaleAddresses))
		require.NoError(t, leader.AddReplica(t.Context(), "added", "added:1"))
		require.True(t, leader.HealthProblems().HasCode(health.StaleAddresses))
		require.NoError(t, b.syncFederation("a"))
		require.False(t, leader.HealthProblems().HasCode(health.StaleAddresses))
	})
}

func TestAddDoesNotAdviseDeactivatingAStandaloneCluster(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		standalone := nodestest.Start(t, nodestest.Config{Name: "billing", NodeCount: 1, ShareNetworkWith: b.Clusters["a"].Cluster})
		standalone.AwaitLeader()
		_, err := b.Operator.Add(t.Context(), standalone.Addresses(), federation.SyncOptions{})
		require.ErrorIs(t, err, client.ReasonRouteConflict)
		require.ErrorContains(t, err, "billing is standalone and cannot be added")
		require.NotContains(t, err.Error(), "restart")
	})
}

func TestNoMoveToRemovedCluster(t *testing.T) {
	for _, phase := range movePhases {
		withFixture(t, func(t *testing.T, b *fixture) {
			b.setValue("a", "/orders/1", "kept")
			err := b.moveWithHook("b", phase, func() { require.NoError(t, b.Operator.Remove(t.Context(), "b", "", federation.MoveOptions{})) })
			require.ErrorIs(t, err, client.ReasonRouteConflict, phase)
			require.Equal(t, "kept", b.mustReadValue("a", "/orders/1"), phase)
		})
	}
}

func TestActivationRequiresAllClustersReachable(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setValue("a", "/orders/1", "old")
		staleGrant := b.mustAcquire("a", "/orders/1", client.WithPersistence())
		backup := b.Clusters["a"].CloneLeaderDisk()
		require.NoError(t, staleGrant.Release(t.Context()))
		b.Move(t, "/orders", "b")
		b.setValue("b", "/orders/1", "new")
		lost := b.mustAcquire("a", "/users/1")

		b.Clusters["a"].RestoreFromDisk(backup)
		b.Clusters["c"].Crash("c1")
		require.ErrorContains(t, b.activate("a", "a"), "if it is permanently lost, restore it or start an empty cluster named c")
		b.Clusters["c"].StartNode("c1")
		require.Empty(t, b.servingClusters("/users/1"))
		require.Equal(t, []string{"b"}, b.servingClusters("/orders/1"))

		require.NoError(t, b.activate("a", "a"))
		require.Equal(t, []string{"b"}, b.servingClusters("/orders/1"))
		require.GreaterOrEqual(t, b.mustAcquire("a", "/users/1").Floor(), lost.Token())
		require.Zero(t, b.rangeState("a", ordersRange).BusyLocks)
		b.Move(t, "/orders", "a")
		require.Equal(t, "new", b.mustReadValue("a", "/orders/1"))
	})
}

func TestWipedClusterRecoversRanges(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Move(t, "/orders", "b")
		lost := b.mustAcquire("b", "/orders/1")
		b.Clusters["b"].RestoreFromDisk(nil)
		require.Empty(t, b.servingClusters("/orders/1"))
		require.Equal(t, []string{"a"}, b.servingClusters("/users/1"))
		require.ErrorContains(t, b.activate("b", "b"), "no active cluster was found")
		require.NoError(t, b.activate("c", "b"))
		require.GreaterOrEqual(t, b.mustAcquire("b", "/orders/1").Floor(), lost.Token())
	})
}

func TestActivationAfterFullRestoreRequiresClusterList(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		for _, c := range b.Clusters {
			c.RestoreFromDisk(c.CloneLeaderDisk())
		}
		require.ErrorContains(t, b.activate("a", "a"), "list all clusters")
		require.ErrorContains(t, b.activate("a", "a", "a", "b", "c", "d"), "list all clusters")
		require.Empty(t, b.servingClusters("/orders"))
		require.NoError(t, b.activate("a", "a", "c", "b", "a"))
		require.Equal(t, []string{"a"}, b.servingClusters("/orders"))
	})
}

func TestFirstClusterOfAnotherFederationIsNotAdded(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		d := b.StartCluster(t, "d")
		require.NoError(t, b.NewOperator(t, "d").Activate(t.Context(), "d", federation.ActivateOptions{NewFederation: true}))
		_, err := b.Operator.Add(t.Context(), d.Addresses(), federation.SyncOptions{})
		require.ErrorContains(t, err, "cluster d has routes, locks")
	})
}

func TestReadTimeoutNamesUnconfirmedCluster(t *testing.T) {
	withFixtureConfig(t, nodestest.Config{NodeCount: 1, Latency: 20 * time.Millisecond}, func(t *testing.T, b *fixture) {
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
