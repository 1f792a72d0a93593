package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/client/clienttest"
	"lockstep/client/inspect"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

func routedCallsByName(ctx context.Context, path string) map[string]func(*client.Client) error {
	lease := func(c *client.Client, secret string) error {
		l, err := c.AcquireLease(ctx, client.LeaseRequest{Path: path, Secret: secret})
		if err != nil {
			return err
		}
		return c.Lease(l.Secret()).Release(ctx)
	}
	secret := "a secret of the caller"
	return map[string]func(*client.Client) error{
		"do":      func(c *client.Client) error { return c.Do(ctx, path, noopWork) },
		"try":     func(c *client.Client) error { return c.Do(ctx, path, noopWork, client.WithWait(0)) },
		"lease":   func(c *client.Client) error { return lease(c, "") },
		"set":     func(c *client.Client) error { return errorOnly(c.SetValue(ctx, path, []byte("v"))) },
		"value":   func(c *client.Client) error { return errorOnly(c.Value(ctx, path)) },
		"explain": func(c *client.Client) error { return errorOnly(inspect.New(c).Explain(ctx, path, 1)) },
		"locks":   func(c *client.Client) error { return errorOnly(c.ListLocks(ctx, path).Collect()) },
		"waiters": func(c *client.Client) error { return errorOnly(c.ListWaiters(ctx, path).Collect()) },
		"search": func(c *client.Client) error {
			return errorOnly(inspect.New(c).SearchLocks(ctx, inspect.LockSearch{Prefix: path}))
		},
		"graph": func(c *client.Client) error { return errorOnly(inspect.New(c).WaitGraph(ctx, path, 0)) },
		"for":   func(c *client.Client) error { return errorOnly(c.ClusterFor(ctx, path)) },
		"update": func(c *client.Client) error {
			return errorOnly(c.UpdateValue(ctx, path, func(old []byte) ([]byte, error) { return append(old, 'v'), nil }))
		},
		"secret": func(c *client.Client) error {
			secret += "+"
			return lease(c, secret)
		},
		"orphans": func(c *client.Client) error {
			_, _, err := admin.New(c).ListOrphans(ctx, path, "")
			return err
		},
	}
}

func TestRouting_EachCallIsRedirectedOnceAtMost(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		var count routeCounter
		c, owner, next := f.openClient("a", count.attach), "b", "c"
		for name, call := range routedCallsByName(t.Context(), "/orders/1") {
			require.NoError(t, call(c), name)
			require.Zero(t, count.redirectCount.Load(), name)
			owner, next = next, owner
			f.Move(t, "/orders", owner)
			require.NoError(t, call(c), name)
			require.NoError(t, call(c), name)
			require.LessOrEqual(t, count.redirectCount.Swap(0), int32(1), name)
		}
		require.EqualValues(t, 2, count.dialCount.Load())
	})
}

func TestRouting_NoOverheadWithoutSharding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := clienttest.Start(t, nodestest.Config{Name: "a", NodeCount: 1})
		f := &federationFixture{t: t, Federation: &clienttest.Federation{Clusters: map[string]*clienttest.Cluster{"a": a}}}
		var count routeCounter
		c, lister, receiver := f.openClient("a", count.attach), f.openClient("a"), f.openClient("a")
		for name, call := range routedCallsByName(t.Context(), "/orders/1") {
			require.NoError(t, call(c), name)
		}
		watch := f.startWatch(f.openClient("a", count.attach), "/", client.WatchListing())
		require.Equal(t, []string{"listing [/orders/1@]"}, watch())
		require.Zero(t, count.tableReadCount.Load()+count.dialCount.Load())

		require.NoError(t, admin.New(f.openClient("a")).InitRoutes(t.Context(), nodestest.DefaultClusterName))
		f.splitOrdersToNewCluster()
		lease, err := c.AcquireLease(t.Context(), client.LeaseRequest{Path: "/orders/1"})
		require.NoError(t, err)
		require.NoError(t, receiver.Lease(lease.Secret()).Extend(t.Context(), 0))
		require.Equal(t, []string{"/orders/1@b"}, f.listLockLocations(lister, "/"))
		require.Equal(t, []string{"gap [/orders/1@b]"}, watch())
	})
}

// splitOrdersToNewCluster adds cluster b and assigns /orders to it directly. A normal move would
// require restarting a, which would reveal the federation to its clients.
func (f *federationFixture) splitOrdersToNewCluster() {
	t, ctx := f.t, f.t.Context()
	f.Clusters["b"] = clienttest.Start(t, nodestest.Config{
		Name: "b", NodeCount: 1, Seed: 1, ShareNetworkWith: f.Clusters["a"].Cluster,
		ConfigureNode: func(c *nodes.Config) { c.Federation = nodestest.DefaultClusterName },
	})
	a, b := admin.New(f.openClient("a")), admin.New(f.openClient("b"))
	tableOf := func(cluster *admin.Client) *routes.Table {
		table, _, err := cluster.Routes(ctx)
		require.NoError(t, err)
		return table
	}
	both := tableOf(a).Clusters.Merge(tableOf(b).LocalCluster(),
		routes.Cluster{Name: "b", Addresses: f.Clusters["b"].Addresses(), AddressRevision: 1})
	update := admin.ClusterUpdate{Federation: nodestest.DefaultClusterName, Clusters: both}
	require.NoError(t, errors.Join(a.SetClusters(ctx, update), b.SetClusters(ctx, update)))
	drain := admin.Drain{Range: routes.Range{Prefix: "/orders"}, TargetCluster: "b"}
	var err error
	drain.DrainNumber, err = a.Drain(ctx, drain, time.Minute)
	require.NoError(t, err)
	values, err := a.RangeValues(ctx, drain.Range, admin.RecordKey{})
	require.NoError(t, err)
	merged := tableOf(a)
	merged.Cluster = "b"
	require.NoError(t, b.ActivateCluster(ctx, merged, admin.ActivationAssertions{}))
	require.NoError(t, b.CopyValues(ctx, drain.Range, drain.DrainNumber, values.Page))
	state, err := b.RangeState(ctx, drain.Range)
	require.NoError(t, err)
	require.NoError(t, a.TransferRange(ctx, drain, state.Digest))
	require.NoError(t, b.SetRoutes(ctx, tableOf(a)))
	require.NoError(t, b.AcceptRange(ctx, tableOf(b).Routes.Find("/orders"), state, false /* allowLoss */))
}

func TestRouting_MoveTimeCountsTowardWaitLimit(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c, ctx := f.openClient("a"), t.Context()
		s := mustOpenSession(t, f.openClient("b"))
		f.drainOrders(14 * time.Second)
		unlimited := runInBackground(ctx, func(ctx context.Context) error { return c.Do(ctx, "/orders/2", noopWork) })
		explicit := runInBackground(ctx, func(ctx context.Context) error { return s.Do(ctx, "/orders/3", noopWork) })
		fails := func(wait time.Duration, category error) float64 {
			return f.timeCall(func() {
				err := c.Do(ctx, "/orders/1", noopWork, client.WithWait(wait))
				require.ErrorIs(t, err, category)
				require.ErrorIs(t, err, client.ReasonMoving)
			}).Seconds()
		}
		require.InDelta(t, 2, fails(2*time.Second, client.ErrTimeout), 0.1)
		require.InDelta(t, 10, fails(0, client.ErrUnavailable), 0.1)
		require.NoError(t, errorOnly(c.AcquireLease(ctx, client.LeaseRequest{Path: "/orders/1"}, client.WithWait(0))))
		require.NoError(t, errors.Join(<-unlimited, <-explicit))
	})
}

func TestRouting_WaitersFollowWithTheirRemainingWait(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c, ctx := f.openClient("a"), t.Context()
		holder, err := c.Acquire(ctx, "/orders/1")
		require.NoError(t, err)
		s := mustOpenSession(t, f.openClient("b"))
		explicit := runInBackground(ctx, func(ctx context.Context) error { return s.Do(ctx, "/orders/1", noopWork) })
		results, wait := make(chan error, 4), client.WithWait(time.Minute)
		for range 2 {
			go func() { results <- errorOnly(c.Acquire(ctx, "/orders/1", wait)) }()
			go func() {
				results <- errorOnly(c.AcquireLease(ctx, client.LeaseRequest{Path: "/orders/1", TTL: time.Hour}, wait))
			}()
		}
		elapsed := f.timeCall(func() {
			f.sleep(30 * time.Second)
			f.drainOrders(time.Minute)
			require.NoError(t, holder.Release(ctx))
			f.Move(t, "/orders", "c")
			require.ErrorIs(t, <-explicit, client.ReasonMoved)
			require.NoError(t, <-results)
			for range 3 {
				require.ErrorIs(t, <-results, client.ErrTimeout)
			}
		})
		require.InDelta(t, 60, elapsed.Seconds(), 1)
	})
}

func TestRouting_LeaseFailsIfMoving(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c := f.openClient("a")
		f.drainOrders(4 * time.Second)
		_, err := c.AcquireLease(t.Context(), client.LeaseRequest{Path: "/orders/1"}, clientext.FailIfMoving())
		require.ErrorIs(t, err, client.ReasonMoving)
		require.ErrorIs(t, err, client.ErrUnavailable)
	})
}

func TestRouting_UnownedRangeSuggestsSync(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c := f.openClient("a")
		f.setValue(c, "/orders/1", "v")
		watch := f.startWatch(c, "/")
		f.abandonMove()
		waiter := runInBackground(t.Context(), func(ctx context.Context) error { return c.Do(ctx, "/orders/1", noopWork) })
		require.ErrorContains(t, errorOnly(c.Value(t.Context(), "/orders/1", clientext.ReadPageTimeout(time.Second))), "lockstep routes sync")
		require.ErrorContains(t, errorOnly(c.ListLocks(t.Context(), "/").Collect()), "lockstep routes sync")
		require.Empty(t, watch())
		f.syncRoutes("a")
		require.NoError(t, <-waiter)
		require.Equal(t, []string{"gap [/orders/1@c]"}, watch())
	})
}

func TestRouting_PausedClusterDelaysNoOtherPath(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c := f.openClient("a")
		f.pauseCluster("a")
		stuck := runInBackground(t.Context(), func(ctx context.Context) error { return c.Do(ctx, "/users/1", noopWork) })
		for name, call := range routedCallsByName(t.Context(), "/orders/1") {
			require.Less(t, f.timeCall(func() { require.NoError(t, call(c), name) }), 100*time.Millisecond, name)
			f.sleep(time.Second / 2)
		}
		require.ErrorContains(t, <-stuck, "cluster a: ")
		require.ErrorContains(t, errorOnly(c.ListLocks(t.Context(), "/").Collect()), "list locks /: cluster a: ")
		require.NotErrorIs(t, c.Lease("a secret that a may know").Extend(t.Context(), 0), client.ErrLost)
	})
}

func TestRouting_ConfiguredClustersProvideRoutesAndAddresses(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		f.Move(t, "/users", "c")
		f.pauseCluster("a")
		for _, background := range []bool{false, true} {
			c := f.openClient("a", func(cfg *clientapi.Config, deps *clientapi.Deps) {
				cfg.Cluster, cfg.BackgroundConnect = "a", background
				deps.LoadClusters = func() []clientapi.ConfiguredCluster {
					return []clientapi.ConfiguredCluster{
						{Name: "b", Endpoints: f.Clusters["b"].Addresses()}, {Name: "c", Endpoints: []string{"proxy:1"}, OnlyEndpoints: true},
					}
				}
			})
			require.Less(t, f.timeCall(func() { f.setValue(c, "/orders/1", "v") }), time.Second)
			require.ErrorContains(t, errorOnly(c.Value(t.Context(), "/users/1")), "proxy:1")
		}
	})
}

func TestRouting_StaleTableIsRefreshed(t *testing.T) {
	for name, meanwhile := range map[string]func(*testing.T, *federationFixture){
		"removed": func(t *testing.T, f *federationFixture) {
			require.NoError(t, f.Operator.Remove(t.Context(), "b", "c", federation.MoveOptions{}))
			f.Clusters["b"].Crash("b1")
		},
		"moved, then frozen": func(t *testing.T, f *federationFixture) {
			f.Move(t, "/orders", "c")
			f.pauseCluster("b")
		},
		"moved, then restored": func(t *testing.T, f *federationFixture) {
			backup := f.Clusters["b"].CloneLeaderDisk()
			f.Move(t, "/orders", "c")
			f.Clusters["b"].RestoreFromDisk(backup)
		},
		"restored": func(t *testing.T, f *federationFixture) {
			f.Clusters["b"].RestoreFromDisk(f.Clusters["b"].CloneLeaderDisk())
			f.Activate(t, "a", "b")
		},
		"wiped": func(t *testing.T, f *federationFixture) {
			f.Clusters["b"].RestoreFromDisk(nil)
			f.Activate(t, "a", "b")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFederation(t, func(t *testing.T, f *federationFixture) {
				unused, used, local, late := f.openClient("a"), f.openClient("a"), f.openClient("b"), f.openClient("a")
				f.setValue(used, "/orders/1", "v")
				f.setValue(local, "/orders/1", "v")
				early := f.startWatch(f.openClient("a"), "/orders")
				meanwhile(t, f)
				watch := f.startWatch(late, "/orders")
				f.setValue(unused, "/orders/1", "v")
				require.NoError(t, used.Do(t.Context(), "/orders/1", noopWork))
				require.NoError(t, errorOnly(local.AcquireLease(t.Context(), client.LeaseRequest{Path: "/orders/1"})))
				f.sleep(10 * time.Second)
				require.Contains(t, strings.Join(early(), ""), "gap [")
				watch()
				f.setValue(local, "/orders/2", "v")
				require.Len(t, append(early(), watch()...), 2)
			})
		})
	}
}

func TestRouting_ClusterIsFoundAtItsNewAddresses(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		announce := func(revision uint32, addresses ...string) {
			news := routes.Clusters{{Name: "b", Addresses: addresses, AddressRevision: revision}}
			require.NoError(t, admin.New(f.openClient("a")).SetClusters(t.Context(),
				admin.ClusterUpdate{Federation: nodestest.DefaultClusterName, Clusters: news}))
		}
		announce(10, "gone:1")
		c := f.openClient("a")
		announce(11, f.Clusters["b"].Addresses()...)
		f.setValue(c, "/orders/1", "v")
	})
}

func TestRouting_ExplicitSessionStaysWithItsCluster(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c, ctx := f.openClient("a"), t.Context()
		owner, err := c.ClusterFor(ctx, "/orders/1")
		require.NoError(t, err)
		s := mustOpenSession(t, owner)
		require.Equal(t, "b", s.Cluster().Name())

		f.Move(t, "/orders", "c")
		err = s.Do(ctx, "/orders/1", noopWork)
		require.ErrorIs(t, err, client.ReasonMoved)
		require.ErrorContains(t, err,
			"cluster c owns it, but this session belongs to b: open a session on the cluster that Client.ClusterFor returns")
		owner, err = c.ClusterFor(ctx, "/orders/1")
		require.NoError(t, err)
		g := mustAcquire(t, mustOpenSession(t, owner), "/orders/1")
		require.NoError(t, admin.New(c).Break(ctx, g.Path(), g.Token()))
		<-g.Context().Done()

		require.NoError(t, c.Close())
		require.ErrorIs(t, c.Do(ctx, "/orders/1", noopWork), client.ReasonClosed)
	})
}

func TestRouting_NestedWaitInAnotherClusterNeedsALimit(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c := f.openClient("c")
		require.NoError(t, c.Do(t.Context(), "/users/1", func(ctx context.Context, g *client.Grant) error {
			err := c.Do(ctx, "/orders/1", noopWork)
			require.ErrorIs(t, err, client.ReasonCrossShard)
			require.ErrorContains(t, err, "holds /users/1 in cluster a and would wait in cluster b")
			require.NoError(t, c.Do(ctx, "/orders/1", noopWork, client.WithWait(time.Second), client.Within(g)))
			require.NoError(t, c.Do(context.WithoutCancel(ctx), "/orders/1", noopWork))
			limited, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			require.NoError(t, c.Do(limited, "/orders/1", noopWork))
			requireSelfDeadlock(t, c.Do(ctx, "/users/1", noopWork), "/users/1")
			f.Move(t, "/orders", "a")
			return c.Do(ctx, "/orders/1", noopWork)
		}))
	})
}

func TestRouting_LeaseIsFoundByItsSecret(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c, receiver, ctx := f.openClient("a"), f.openClient("c"), t.Context()
		apart := client.LeaseRequest{Path: "/users/1", AdditionalLocks: []client.LockRequest{{Path: "/orders/1"}}}
		require.ErrorIs(t, errorOnly(c.AcquireLease(ctx, apart)), client.ReasonCrossShard)

		require.NoError(t, errorOnly(f.Operator.Add(ctx, f.StartCluster(t, "d").Addresses(), federation.SyncOptions{})))
		f.Move(t, "/orders", "d")
		lease, err := c.AcquireLease(ctx, client.LeaseRequest{Path: "/orders/1"})
		require.NoError(t, err)
		handle := receiver.Lease(lease.Secret())
		require.NoError(t, handle.Extend(ctx, 0))
		require.Equal(t, "d", handle.Cluster())
		require.Equal(t, lease.Token(), handle.Token())
		require.NoError(t, handle.Release(ctx))
		require.ErrorIs(t, receiver.Lease(lease.Secret()).Extend(ctx, 0), client.ErrLost)
	})
}

func TestBreakerClosesAfterClusterIsRecreated(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		c := f.openClient("a")
		f.setValue(c, "/orders/1", "lost")
		f.Clusters["b"].Crash("b1")
		require.ErrorIs(t, errorOnly(c.Value(t.Context(), "/orders/1")), client.ErrUnavailable)
		f.sleep(time.Minute)
		f.Clusters["b"].RestoreFromDisk(nil)
		f.Activate(t, "a", "b")
		f.sleep(time.Minute)
		require.NoError(t, errorOnly(c.Acquire(t.Context(), "/orders/1", client.WithWait(0))))
	})
}

func TestIdleClientReconnectsToRecreatedCluster(t *testing.T) {
	for name, wasRestored := range map[string]bool{"same epoch": false, "lower epoch": true} {
		t.Run(name, func(t *testing.T) {
			withFederation(t, func(t *testing.T, f *federationFixture) {
				if wasRestored {
					f.Clusters["b"].RestoreFromDisk(f.Clusters["b"].CloneLeaderDisk())
					f.Activate(t, "a", "b")
				}
				c := f.openClient("a")
				require.Empty(t, f.listLockLocations(c, "/orders")) // connects to b without opening a session
				f.sleep(time.Second)
				f.Clusters["b"].RestoreFromDisk(nil)
				f.sleep(time.Minute)
				f.Activate(t, "a", "b")
				f.sleep(time.Minute)
				require.Less(t, f.timeCall(func() { f.listLockLocations(c, "/orders") }), 20*time.Millisecond, "no reconnection is needed")
			})
		})
	}
}

// A wiped cluster has no routes to other clusters until it is activated.
func TestClientOfAnInactiveClusterLoadsTheRoutesLater(t *testing.T) {
	withFederation(t, func(t *testing.T, f *federationFixture) {
		f.Clusters["b"].RestoreFromDisk(nil)
		c := f.openClient("b")
		f.sleep(5 * time.Second)
		f.Activate(t, "a", "b")
		f.sleep(5 * time.Second)
		f.Clusters["b"].RestoreFromDisk(nil)
		f.Activate(t, "a", "b")
		f.setValue(c, "/orders/1", "reached")
	})
}
