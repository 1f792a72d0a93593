package federation_test

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/client/clienttest"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

func TestTokensAheadOfTheClockPreventAnEmptyReplacement(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.startClusterAtSite("d", "d", func(node *nodes.Config) { node.FirstToken = 8e15 })
		require.NoError(t, b.addCluster("d"))
		b.Move(t, "/orders", "b")
		backup := b.Clusters["b"].CloneLeaderDisk()
		lost := b.mustAcquire("b", "/orders/1")

		b.Clusters["b"].RestoreFromDisk(nil)
		require.ErrorContains(t, b.activate("a", "b"), "--above-token")
		require.Empty(t, b.servingClusters("/orders/1"))
		b.Clusters["b"].RestoreFromDisk(backup)
		b.Activate(t, "a", "b")
		require.Greater(t, b.mustAcquire("b", "/orders/1").Token(), lost.Token())
	})
}

func TestActivationFromPreFederationBackup(t *testing.T) {
	for _, order := range [][]string{{"a", "b"}, {"b", "a"}} {
		synctest.Test(t, func(t *testing.T) {
			b, option := &fixture{clienttest.StartFederation(t, nodestest.Config{NodeCount: 1}, "a"), t}, ""
			restored := b.startClusterAtSite("b", "b", func(node *nodes.Config) { node.Federation = option })
			b.setValue("b", "/orders/1", "kept")
			b.applyAllSettings("b", "/orders")
			option = nodestest.DefaultClusterName
			restored.RestoreFromDisk(restored.CloneLeaderDisk())
			b.Clusters["a"].RestoreFromDisk(nil)

			opts := federation.ActivateOptions{OldClusterStopped: true, Clusters: order, Addresses: restored.Addresses()}
			for _, name := range order {
				require.NoError(t, b.NewOperator(t, "a").Activate(t.Context(), name, opts))
				access, err := admin.New(b.dialCluster(name)).Access(t.Context())
				require.NoError(t, err)
				require.NotEmpty(t, access.Rules)
			}
			require.Equal(t, "kept", b.mustReadValue("b", "/orders/1"))
		})
	}
}

func TestReinitializedFederationIsReported(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Clusters["a"].RestoreFromDisk(nil)
		require.NoError(t, b.NewOperator(t, "a").Activate(t.Context(), "a", federation.ActivateOptions{NewFederation: true}))
		const conflict = "cluster a has lost data, and was initialized or activated without cluster b"
		require.ErrorContains(t, b.syncFederation("b"), conflict)
		require.ErrorContains(t, b.addCluster("b"), conflict)
	})
}

func TestLeavingClusterIsRestoredAndRemoved(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		remove := func() error { return b.NewOperator(t, "a").Remove(t.Context(), "b", "", federation.MoveOptions{}) }
		b.Move(t, "/orders", "b")
		b.setValue("b", "/orders/1", "kept")
		before := b.Clusters["b"].CloneLeaderDisk()
		g := b.mustAcquire("b", "/orders/2")
		require.ErrorIs(t, remove(), client.ErrHeld)
		require.NoError(t, g.Release(t.Context()))
		leaving := b.Clusters["b"].CloneLeaderDisk()

		b.Clusters["b"].RestoreFromDisk(before)
		b.Activate(t, "b", "b")
		b.Clusters["b"].RestoreFromDisk(leaving)
		b.Activate(t, "b", "b")
		require.NoError(t, remove())
		require.Equal(t, "kept", b.mustReadValue("a", "/orders/1"))
		b.Clusters["b"].RestoreFromDisk(leaving)
		require.ErrorContains(t, b.activate("b", "b"), "was permanently removed")
	})
}

func TestSettingsNotCopiedAfterConcurrentRestore(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.applyAllSettings("a", "/outdated")
		backup := b.Clusters["a"].CloneLeaderDisk()
		restore := sync.OnceFunc(func() { b.Clusters["a"].RestoreFromDisk(backup) })
		opts := federation.SyncOptions{SourceCluster: "a", OnSettingsCopied: func(federation.SettingsDifference) { restore() }}
		require.Error(t, b.Operator.Sync(t.Context(), opts))
		access, err := admin.New(b.dialCluster("c")).Access(t.Context())
		require.NoError(t, err)
		require.Empty(t, access.Rules)
	})
}
