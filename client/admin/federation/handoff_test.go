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
	for _, phase := range []federation.Phase{federation.PhaseCopied, federation.PhaseGiven} {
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
					b.set("b", "/orders/2", "deleted")
					old := b.hold("b", "/orders/1", client.WithPersistence())
					backup := b.Clusters["b"].CloneLeaderDisk()
					if loss == "wiped" {
						backup = nil
					}
					require.NoError(t, old.Release(t.Context()))
					b.Move(t, "/orders", "a")
					b.set("a", "/orders/1", "kept")
					b.set("a", "/orders/2", "")
					runJob()

					require.Error(t, b.moveWith("b", phase, func() { b.Clusters["b"].RestoreFromDisk(backup) }))
					b.Activate(t, "a", "b")
					require.Equal(t, "kept", b.get("b", "/orders/1"))
					require.Empty(t, b.get("b", "/orders/2"))
					b.hold("b", "/orders/1")
					runJob()
					require.Equal(t, 1, runs)
					require.Zero(t, b.state("a", orders).Records())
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
		b.moveAndDie("b", federation.PhaseGiven)
		b.Clusters["b"].RestoreFromDisk(backup)
		b.Activate(t, "a", "b")
		require.EqualValues(t, 1, b.state("b", orders).Limiters)
	})
}

// leavePending starts moving /orders from a to b, and stops once every cluster has the pending route.
func (b *fixture) leavePending() {
	b.moveAndDie("b", federation.PhaseGiven)
	table, _, err := admin.New(b.at("a")).Routes(b.t.Context())
	require.NoError(b.t, err)
	for _, name := range []string{"b", "c"} {
		require.NoError(b.t, admin.New(b.at(name)).SetRoutes(b.t.Context(), table))
	}
}

func TestRawRequestsCannotSkipTheDigestCheck(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		ctx, source, target := t.Context(), admin.New(b.at("a")), admin.New(b.at("b"))
		b.set("a", "/orders/1", "kept")
		b.leavePending()
		require.Empty(t, b.owners("/orders/1"))
		route, intact := b.routes().Find("/orders"), b.state("b", orders)

		deletion := []admin.CopiedValue{{Key: admin.RecordKey{Path: "/orders/1"}}}
		require.ErrorIs(t, source.CopyValues(ctx, orders, route.Version, deletion), client.ReasonRouteConflict)
		require.ErrorIs(t, target.CopyValues(ctx, orders, route.Version+1, deletion), client.ReasonRouteConflict)
		require.NoError(t, target.CopyValues(ctx, orders, route.Version, deletion))

		damaged := b.state("b", orders)
		require.ErrorContains(t, target.AcceptRange(ctx, route, damaged, false /* allowLoss */), "differs from what cluster a sent")
		damaged.Digest = intact.Digest
		require.ErrorContains(t, target.AcceptRange(ctx, route, damaged, false /* allowLoss */), "has changed")

		b.Move(t, "/orders", "c")
		require.Equal(t, "kept", b.get("c", "/orders/1"))
	})
}

func TestListingDoesNotOmitAPendingRange(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.set("a", "/orders/1", "kept")
		b.leavePending()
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
			b.set("a", "/orders/1", "kept")
			b.leavePending()
			require.NoError(t, b.Operator.Remove(t.Context(), removed, "c", federation.MoveOptions{}))
			require.Equal(t, "kept", b.get(owner, "/orders/1"))
		})
	}
}

// missingAfterActivating activates a cluster and returns the ranges reported as missing data.
func (b *fixture) missingAfterActivating(name string) (missing []string) {
	b.t.Helper()
	opts := federation.ActivateOptions{OldClusterStopped: true, DataMissing: func(r routes.Route) { missing = append(missing, r.String()) }}
	require.NoError(b.t, b.NewOperator(b.t, "c").Activate(b.t.Context(), name, opts))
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
		b.set("a", "/orders/1", "hidden in the backup")
		b.leavePending()
		backup := b.Clusters["b"].CloneLeaderDisk()

		b.Move(t, "/orders", "b")
		b.Move(t, "/returned", "c")
		b.Move(t, "/returned", "b")
		moveSlots(8)
		b.Move(t, "/", "b")
		for range 2 { // the first activation renumbers all routes
			b.Clusters["b"].RestoreFromDisk(backup)
			require.Equal(t, []string{"/", "/orders", "/returned", "/s (slots 8-15)"}, b.missingAfterActivating("b"))
		}
		b.Clusters["b"].RestoreFromDisk(nil)
		require.Len(t, b.missingAfterActivating("b"), 6)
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
				b.set("a", "/orders/1", "old")
				source, target := b.Clusters["a"].CloneLeaderDisk(), b.Clusters["b"].CloneLeaderDisk()
				b.set("a", "/orders/1", "new")
				b.leavePending()
				if c.sourceIntact {
					source = b.Clusters["a"].CloneLeaderDisk()
				}
				if c.targetIntact {
					target = b.Clusters["b"].CloneLeaderDisk()
				}
				b.Clusters["a"].RestoreFromDisk(source)
				b.Clusters["b"].RestoreFromDisk(target)
				require.Empty(t, b.missingAfterActivating(c.order[0]))
				require.Equal(t, c.missing, b.missingAfterActivating(c.order[1]))
				require.Equal(t, c.value, b.get("b", "/orders/1"))
			})
		})
	}
}
