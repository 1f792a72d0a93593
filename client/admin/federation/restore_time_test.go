package federation_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin/federation"
	"lockstep/client/once"
	"lockstep/engine"
	"lockstep/nodes/group/raftwire/memstore"
)

// runJobScheduledAt runs a job in /orders, wherever that is served.
func (f *fixture) runJobScheduledAt(at time.Time) error {
	c, _ := f.Clusters["c"].Connect(f.t)
	_, err := once.Do(f.t.Context(), c, "/orders/job", at.Format(time.RFC3339), func(context.Context, *client.Grant) error { return nil })
	return err
}

func (f *fixture) now() time.Time { return f.Clusters["a"].Clocks().Wall() }

// The old cluster may serve until the activation, however long ago its replacement was created.
func TestRunsBeforeActivationAreUnfinished(t *testing.T) {
	for name, hasBackup := range map[string]bool{"restored": true, "empty": false} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, b *fixture) {
				b.Move(t, "/orders", "b")
				var backup *memstore.Store
				if hasBackup {
					backup = b.Clusters["b"].CloneLeaderDisk()
				}
				b.Clusters["b"].RestoreFromDisk(backup)
				b.sleep(5 * time.Minute)
				b.Activate(t, "a", "b")
				require.ErrorIs(t, b.runJobScheduledAt(b.now()), once.ErrUnfinished)
				require.NoError(t, b.runJobScheduledAt(b.now().Add(2*time.Minute)))
			})
		})
	}
}

func TestRestoreTimeFollowsMovedRanges(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		backup, scheduled := b.Clusters["a"].CloneLeaderDisk(), b.now()
		require.NoError(t, b.runJobScheduledAt(scheduled))
		b.Clusters["a"].RestoreFromDisk(backup)
		b.Activate(t, "b", "a")
		b.Move(t, "/orders", "b")
		b.Move(t, "/orders", "c")
		require.ErrorIs(t, b.runJobScheduledAt(scheduled), once.ErrUnfinished)
		require.NoError(t, b.runJobScheduledAt(b.now().Add(2*time.Minute)))
	})
}

func TestRestoredClusterKeepsRangesUntilTargetIsUpgraded(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Clusters["b"].SetMaxClusterVersion("b1", engine.ClusterVersionRestoreTime-1)
		b.Clusters["b"].RestoreFromDisk(nil)
		target := b.Clusters["b"].Node("b1")
		b.Activate(t, "a", "b")
		b.Clusters["a"].RestoreFromDisk(b.Clusters["a"].CloneLeaderDisk())
		b.Activate(t, "b", "a")

		require.ErrorContains(t, b.Operator.Move(t.Context(), ordersRange, "b", federation.MoveOptions{}), "upgrade and start all of its nodes")
		require.Equal(t, []string{"a"}, b.servingClusters("/orders/job"))
		target.SetMaxClusterVersion(engine.MaxClusterVersion)
		b.sleep(10 * time.Second)
		b.Move(t, "/orders", "b")
	})
}
