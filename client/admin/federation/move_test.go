package federation_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/client/once"
	"lockstep/client/ratelimit"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

var movePhases = []federation.Phase{
	federation.PhaseChecked, federation.PhaseDraining, federation.PhaseCopying, federation.PhaseCopied, federation.PhaseTransferred,
	federation.PhaseMoved,
}

func TestTokensFloorsAndVersionsRiseAcrossMoves(t *testing.T) {
	withFixtureConfig(t, nodestest.Config{}, func(t *testing.T, b *fixture) {
		version := b.setValue("a", "/orders/1", "first")
		var last client.Token
		for _, to := range []string{"a", "b", "c", "a", "b"} {
			b.Move(t, "/orders", to)
			require.Equal(t, []string{to}, b.servingClusters("/orders/1"))
			g := b.mustAcquire(to, "/orders/1")
			require.GreaterOrEqual(t, g.Floor(), last)
			next, err := g.SetValue(t.Context(), []byte(to), client.IfVersion(version))
			require.NoError(t, err)
			require.Greater(t, next, version)
			require.NoError(t, g.Release(t.Context()))
			version, last = next, g.Token()
		}
		require.Equal(t, []string{"a"}, b.servingClusters("/users"))
		_, err := b.readValue("c", "/orders/1")
		require.ErrorContains(t, err, "cluster b owns the path: send the request there (b1:1, b2:1, b3:1)")
	})
}

func TestRateLimitsAndRunsMoveWithTheirRange(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		const expiredID, users = "1999-01-01T00:00:00Z", 300 // several pages
		c, _ := b.Clusters["a"].Connect(t)
		run := func(id string, retention time.Duration) (bool, error) {
			job := func(context.Context, *client.Grant) error { return nil }
			return once.Do(t.Context(), c, "/orders/job", id, job, once.WithRetention(retention))
		}
		requireRuns := func(want bool, id string, retention time.Duration) {
			t.Helper()
			ran, err := run(id, retention)
			require.NoError(t, err)
			require.Equal(t, want, ran, id)
		}
		requireAllowed := func(want bool) {
			t.Helper()
			for user := range users {
				allowed, err := ratelimit.New(c, "/orders/api", 1, time.Minute).ForKey(fmt.Sprint(user)).Allow(t.Context(), 1)
				require.NoError(t, err)
				require.Equal(t, want, allowed)
			}
		}
		b.setValue("a", "/orders/z", "value")
		requireRuns(true, expiredID, time.Second)
		requireRuns(true, "kept", time.Minute)
		requireRuns(true, "deleted", time.Hour)
		requireAllowed(true)

		b.abandonMoveAt("b", federation.PhaseCopied) // leaves copies that become stale
		b.sleep(10 * time.Second)
		_, err := once.Delete(t.Context(), c, "/orders/job", "deleted")
		require.NoError(t, err)
		requireRuns(true, "expires during the move", time.Second)
		require.NoError(t, b.moveWithHook("b", federation.PhaseCopied, func() { b.sleep(3 * time.Second) }))

		require.Zero(t, b.rangeState("a", ordersRange).RecordCount())
		requireAllowed(false)
		requireRuns(false, "kept", time.Minute)
		requireRuns(true, "deleted", time.Hour)
		b.sleep(55 * time.Second)
		requireAllowed(true)
		requireRuns(true, "kept", time.Minute)
		b.Move(t, "/orders", "c")
		_, err = run(expiredID, time.Second)
		require.ErrorContains(t, err, "older than the job's history")
	})
}

func TestRootMoveSkipsNamespacesWithOwnRoutes(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		s := b.newSession("a")
		for i := range 600 { // several pages
			_, err := s.SetValue(t.Context(), fmt.Sprint("/users/", i), []byte(strings.Repeat("x", 1+i)))
			require.NoError(t, err)
		}
		b.setValue("a", "/orders/1", "stays")
		b.Move(t, "/orders", "b")
		b.Move(t, "/orders", "a")
		b.mustAcquire("a", "/orders/1")
		b.Move(t, "/", "c")
		require.Equal(t, "stays", b.mustReadValue("a", "/orders/1"))
		require.EqualValues(t, 600, b.rangeState("c", routes.Range{Prefix: "/"}).Values)
		require.Zero(t, b.rangeState("a", routes.Range{Prefix: "/"}).Values)
	})
}

func TestMoveCanBeKilledAtEachStepAndRunAgain(t *testing.T) {
	for _, phase := range movePhases {
		t.Run(string(phase), func(t *testing.T) {
			withFixture(t, func(t *testing.T, b *fixture) {
				b.setValue("a", "/orders/1", "kept")
				b.abandonMoveAt("b", phase)
				s, err := b.Operator.Status(t.Context())
				require.NoError(t, err)
				require.Equal(t, phase == federation.PhaseTransferred, len(s.UnservedRoutes()) == 1)
				require.Len(t, b.servingClusters("/orders/1"), 1-len(s.UnservedRoutes()))

				b.Move(t, "/orders", "b")
				require.Equal(t, []string{"b"}, b.servingClusters("/orders/1"))
				require.Equal(t, "kept", b.mustReadValue("b", "/orders/1"))
				require.Zero(t, b.rangeState("a", ordersRange).Values)
			})
		})
	}
}

func TestStalledMoveDoesNotOverwriteLaterMove(t *testing.T) {
	for _, phase := range movePhases {
		t.Run(string(phase), func(t *testing.T) {
			withFixture(t, func(t *testing.T, b *fixture) {
				b.setValue("a", "/orders/1", "old")
				b.setValue("a", "/orders/2", "deleted")
				err := b.moveWithHook("b", phase, func() {
					b.sleep(6 * time.Second)
					b.Move(t, "/orders", "c")
					b.setValue("c", "/orders/1", "new")
					b.setValue("c", "/orders/2", "")
					b.Move(t, "/orders", "b")
				})
				if err != nil {
					require.ErrorIs(t, err, client.ReasonRouteConflict)
				}
				require.Equal(t, []string{"b"}, b.servingClusters("/orders/1"))
				require.Equal(t, "new", b.mustReadValue("b", "/orders/1"))
				require.Empty(t, b.mustReadValue("b", "/orders/2"))
			})
		})
	}
}

func TestAbandonedMoveCopiesAreHiddenAndReplaced(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setValue("a", "/orders/1", "deleted")
		b.abandonMoveAt("b", federation.PhaseCopied)
		listed, err := b.dialCluster("b").ListLocks(t.Context(), "/").Collect()
		require.NoError(t, err)
		require.Empty(t, listed)
		require.ErrorContains(t, b.Operator.Move(t.Context(), ordersRange, "c", federation.MoveOptions{}), "/orders is already being moved to b")

		b.sleep(6 * time.Second)
		b.setValue("a", "/orders/1", "")
		b.Move(t, "/orders", "b")
		require.Empty(t, b.mustReadValue("b", "/orders/1"))
	})
}

func TestSyncDuringAMoveKeepsItsCopies(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Move(t, "/orders", "c")
		b.setValue("c", "/orders/1", "kept")
		require.NoError(t, b.moveWithHook("b", federation.PhaseCopied, func() { require.NoError(t, b.syncFederation("a")) }))
		require.Equal(t, "kept", b.mustReadValue("b", "/orders/1"))
	})
}

func TestMovingBusyRangeRequiresRevocation(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		g := b.mustAcquire("a", "/orders/1")
		err := b.Operator.Move(t.Context(), ordersRange, "b", federation.MoveOptions{MaxPause: 8 * time.Second})
		require.ErrorIs(t, err, client.ErrHeld)
		require.ErrorContains(t, err, "/orders was not moved from cluster a because /orders/1 is in use")
		require.Zero(t, b.rangeState("a", ordersRange).DrainNumber)
		require.NoError(t, g.Context().Err())

		other := b.mustAcquire("a", "/users/1")
		context.AfterFunc(g.Context(), func() { _ = g.Release(t.Context()) })
		require.NoError(t, b.Operator.Move(t.Context(), ordersRange, "b", federation.MoveOptions{Revoke: true}))
		require.ErrorIs(t, context.Cause(g.Context()), client.ReasonRevoked)
		require.NoError(t, other.Context().Err())
	})
}

func TestInterruptedMoveLeavesAnOwnerAndNoDrain(t *testing.T) {
	for phase, owner := range map[federation.Phase]string{federation.PhaseCopied: "a", federation.PhaseTransferred: "b"} {
		withFixture(t, func(t *testing.T, b *fixture) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			err := b.Operator.Move(ctx, ordersRange, "b", federation.MoveOptions{OnProgress: func(s federation.Step) {
				if s.Phase == phase {
					cancel()
				}
			}})
			require.ErrorIs(t, err, context.Canceled)
			require.Equal(t, []string{owner}, b.servingClusters("/orders"))
			require.Zero(t, b.rangeState("a", ordersRange).DrainNumber)
		})
	}
}

func TestMoveValidatesBeforeDraining(t *testing.T) {
	for want, prepare := range map[string]func(t *testing.T, b *fixture){
		"different permissions": func(t *testing.T, b *fixture) {
			list := admin.ACL{Quotas: []admin.Quota{{Principal: "app", Locks: 1}}}
			require.NoError(t, admin.New(b.dialCluster("b")).SetACL(t.Context(), list, 0, false))
		},
		"different passwords": func(t *testing.T, b *fixture) {
			_, _, err := admin.New(b.dialCluster("a")).IssuePassword(t.Context(), "app", "", admin.PasswordLimits{})
			require.NoError(t, err)
		},
		"different rules for /orders": func(t *testing.T, b *fixture) {
			require.NoError(t, admin.New(b.dialCluster("a")).SetRules(t.Context(), "/orders", admin.RuleHierarchy(false)))
		},
		"cluster b has capacity for": func(t *testing.T, b *fixture) {
			b.Move(t, "/users", "b")
			b.setValue("b", "/users/1", strings.Repeat("x", 3000))
			b.setValue("a", "/orders/1", strings.Repeat("x", 3000))
		},
		"/orders/1 never expires": func(t *testing.T, b *fixture) {
			s := b.newSession("a")
			_, err := s.Lock("/orders/1", client.WithPersistence()).Acquire(t.Context())
			require.NoError(t, err)
			require.NoError(t, s.End(t.Context()))
		},
		"cluster b: get routes: cluster unavailable": func(t *testing.T, b *fixture) { b.Clusters["b"].Crash("b1") },
		"cluster b is inactive": func(t *testing.T,
			b *fixture,
		) {
			b.Clusters["b"].RestoreFromDisk(b.Clusters["b"].CloneLeaderDisk())
		},
	} {
		t.Run(want, func(t *testing.T) {
			withFixtureConfig(t, nodestest.Config{NodeCount: 1, ConfigureNode: func(c *nodes.Config) { c.EngineLimits.ValueBytes = 4096 }},
				func(t *testing.T, b *fixture) {
					prepare(t, b)
					require.ErrorContains(t, b.moveWithHook("b", federation.PhaseDraining, func() { t.Error("the range was drained") }), want)
				})
		})
	}
}

func TestMoveSucceedsWhileUninvolvedClusterIsDown(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setValue("a", "/orders/1", "kept")
		b.Clusters["c"].Crash("c1")
		warned := false
		require.NoError(t, b.moveWithHook("b", federation.PhaseSyncFailed, func() { warned = true }))
		require.True(t, warned)
		require.Equal(t, "kept", b.mustReadValue("b", "/orders/1"))
		require.Zero(t, b.rangeState("a", ordersRange).Values)
	})
}

func TestMoveFailsIfConcurrentMoveReversesIt(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		err := b.moveWithHook("b", federation.PhaseMoved, func() { b.Move(t, "/orders", "a") })
		require.ErrorContains(t, err, "another operation moved /orders off cluster b")
		require.Equal(t, []string{"a"}, b.servingClusters("/orders"))
	})
}

func TestAbortedMoveKeepsConcurrentMoveDrain(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		g := b.mustAcquire("a", "/orders/1")
		require.NoError(t, b.moveWithHook("b", federation.PhaseDraining, func() {
			require.ErrorIs(t, b.Operator.Move(t.Context(), ordersRange, "b", federation.MoveOptions{MaxPause: time.Second}), client.ErrHeld)
			require.NoError(t, g.Release(t.Context()))
		}))
	})
}
