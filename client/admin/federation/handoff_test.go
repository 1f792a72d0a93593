package federation_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/client/once"
	"lockstep/client/ratelimit"
)

func TestMoveKeepsItsDataIfTheTargetLosesItsCopy(t *testing.T) {
	for _, phase := range []federation.Phase{federation.PhaseCopied, federation.PhaseTransferred} {
		for _, loss := range []string{"restored", "wiped"} {
			t.Run(string(phase)+"/"+loss, func(t *testing.T) {
				withFixture(t, func(t *testing.T, b *fixture) {
					runs := 0
					runJob := func() {
						c, _ := b.Clusters["a"].Connect(t)
						_, err := once.Do(t.Context(), c, "/orders/job", "1", func(context.Context, *client.Grant) error { runs++; return nil })
						require.NoError(t, err)
					}
					// The backup contains a value and a grant from when the cluster previously owned the range.
					b.Move(t, "/orders", "b")
					b.setValue("b", "/orders/2", "deleted")
					old := b.mustAcquire("b", "/orders/1", client.WithPersistence())
					backup := b.Clusters["b"].CloneLeaderDisk()
					if loss == "wiped" {
						backup = nil
					}
					require.NoError(t, old.Release(t.Context()))
					b.Move(t, "/orders", "a")
					b.setValue("a", "/orders/1", "kept")
					b.setValue("a", "/orders/2", "")
					runJob()

					require.Error(t, b.moveWithHook("b", phase, func() { b.Clusters["b"].RestoreFromDisk(backup) }))
					b.Activate(t, "a", "b")
					require.Equal(t, "kept", b.mustReadValue("b", "/orders/1"))
					require.Empty(t, b.mustReadValue("b", "/orders/2"))
					b.mustAcquire("b", "/orders/1")
					runJob()
					require.Equal(t, 1, runs)
					require.Zero(t, b.rangeState("a", ordersRange).RecordCount())
				})
			})
		}
	}
}

func TestRestoredTargetGetsRateLimitersAlthoughTheDigestMatches(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		c, _ := b.Clusters["a"].Connect(t)
		_, err := ratelimit.New(c, "/orders/api", 1, time.Hour).Allow(t.Context(), 1)
		require.NoError(t, err)
		backup := b.Clusters["b"].CloneLeaderDisk()
		b.abandonMoveAt("b", federation.PhaseTransferred)
		b.Clusters["b"].RestoreFromDisk(backup)
		b.Activate(t, "a", "b")
		require.EqualValues(t, 1, b.rangeState("b", ordersRange).Limiters)
	})
}

// leaveHandoffPending starts moving /orders from a to b, and stops once every cluster has the pending route.
func (f *fixture) leaveHandoffPending() {
	f.abandonMoveAt("b", federation.PhaseTransferred)
	table, _, err := admin.New(f.dialCluster("a")).Routes(f.t.Context())
	require.NoError(f.t, err)
	for _, name := range []string{"b", "c"} {
		require.NoError(f.t, admin.New(f.dialCluster(name)).SetRoutes(f.t.Context(), table))
	}
}

func TestRawRequestsCannotSkipTheDigestCheck(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		ctx, source, target := t.Context(), admin.New(b.dialCluster("a")), admin.New(b.dialCluster("b"))
		b.setValue("a", "/orders/1", "kept")
		b.leaveHandoffPending()
		require.Empty(t, b.servingClusters("/orders/1"))
		route, intact := b.mergedRoutes().Find("/orders"), b.rangeState("b", ordersRange)

		deletion := []admin.CopiedValue{{Key: admin.RecordKey{Path: "/orders/1"}}}
		require.ErrorIs(t, source.CopyValues(ctx, ordersRange, route.Version, deletion), client.ReasonRouteConflict)
		require.ErrorIs(t, target.CopyValues(ctx, ordersRange, route.Version+1, deletion), client.ReasonRouteConflict)
		require.NoError(t, target.CopyValues(ctx, ordersRange, route.Version, deletion))

		damaged := b.rangeState("b", ordersRange)
		require.ErrorContains(t, target.AcceptRange(ctx, route, damaged, false /* allowLoss */), "differs from what cluster a sent")
		damaged.Digest = intact.Digest
		require.ErrorContains(t, target.AcceptRange(ctx, route, damaged, false /* allowLoss */), "has changed")

		b.Move(t, "/orders", "c")
		require.Equal(t, "kept", b.mustReadValue("c", "/orders/1"))
	})
}

func TestListingDoesNotOmitAPendingRange(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setValue("a", "/orders/1", "kept")
		b.leaveHandoffPending()
		c, _ := b.Clusters["a"].Connect(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.ListLocks(ctx, "/").Collect()
		require.Error(t, err)
	})
}

func TestRemovalFinishesAPendingHandoff(t *testing.T) {
	for removed, owner := range map[string]string{"a": "b", "b": "c"} {
		withFixture(t, func(t *testing.T, b *fixture) {
			b.setValue("a", "/orders/1", "kept")
			b.leaveHandoffPending()
			require.NoError(t, b.Operator.Remove(t.Context(), removed, "c", federation.MoveOptions{}))
			require.Equal(t, "kept", b.mustReadValue(owner, "/orders/1"))
		})
	}
}

// activateAndListMissing activates a cluster and returns the ranges reported as missing data.
func (f *fixture) activateAndListMissing(name string) (missing []string) {
	f.t.Helper()
	opts := federation.ActivateOptions{OldClusterStopped: true, OnDataMissing: func(r routes.Route) { missing = append(missing, r.String()) }}
	require.NoError(f.t, f.NewOperator(f.t, "c").Activate(f.t.Context(), name, opts))
	return missing
}

func TestActivationListsRangesMissingFromBackup(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		moveSlots := func(first uint32) {
			require.NoError(t, b.Operator.Move(t.Context(), routes.Range{Prefix: "/s", FirstSlot: first, SlotCount: 8},
				"b", federation.MoveOptions{}))
		}
		require.NoError(t, b.Operator.Spread(t.Context(), "/s"))
		moveSlots(0)
		b.Move(t, "/kept", "b")
		b.Move(t, "/returned", "b")
		b.setValue("a", "/orders/1", "hidden in the backup")
		b.leaveHandoffPending()
		backup := b.Clusters["b"].CloneLeaderDisk()

		b.Move(t, "/orders", "b")
		b.Move(t, "/returned", "c")
		b.Move(t, "/returned", "b")
		moveSlots(8)
		b.Move(t, "/", "b")
		for range 2 { // the first activation renumbers all routes
			b.Clusters["b"].RestoreFromDisk(backup)
			require.Equal(t, []string{"/", "/orders", "/returned", "/s (slots 8-15)"}, b.activateAndListMissing("b"))
		}
		b.Clusters["b"].RestoreFromDisk(nil)
		require.Len(t, b.activateAndListMissing("b"), 6)
	})
}

func TestHandoffAfterBothSidesWereRestored(t *testing.T) {
	for name, c := range map[string]struct {
		sourceIntact, targetIntact bool
		order, missing             []string
		value                      string
	}{
		"the source has a copy": {sourceIntact: true, order: []string{"b", "a"}, value: "new"},
		"the target has a copy": {targetIntact: true, order: []string{"b", "a"}, value: "new"},
		"no copy, source first": {order: []string{"a", "b"}, missing: []string{"/orders"}, value: "old"},
		"no copy, target first": {order: []string{"b", "a"}, missing: []string{"/orders"}, value: "old"},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, b *fixture) {
				b.setValue("a", "/orders/1", "old")
				source, target := b.Clusters["a"].CloneLeaderDisk(), b.Clusters["b"].CloneLeaderDisk()
				b.setValue("a", "/orders/1", "new")
				b.leaveHandoffPending()
				if c.sourceIntact {
					source = b.Clusters["a"].CloneLeaderDisk()
				}
				if c.targetIntact {
					target = b.Clusters["b"].CloneLeaderDisk()
				}
				b.Clusters["a"].RestoreFromDisk(source)
				b.Clusters["b"].RestoreFromDisk(target)
				require.Empty(t, b.activateAndListMissing(c.order[0]))
				require.Equal(t, c.missing, b.activateAndListMissing(c.order[1]))
				require.Equal(t, c.value, b.mustReadValue("b", "/orders/1"))
			})
		})
	}
}
