package federation_test

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/client/clienttest"
	"lockstep/client/ratelimit"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

// startClusterAtSite starts an empty cluster at a new site and registers it under the site's name.
func (f *fixture) startClusterAtSite(name, site string, configure ...func(*nodes.Config)) *clienttest.Cluster {
	f.sleep(time.Second)
	cfg := nodestest.Config{
		Name: name, NodePrefix: site, NodeCount: 1, Seed: uint64(len(f.Clusters)), ShareNetworkWith: f.Clusters["a"].Cluster,
	}
	cfg.ConfigureNode = func(node *nodes.Config) {
		node.Federation, node.FirstToken = nodestest.DefaultClusterName, 0
		for _, change := range configure {
			change(node)
		}
	}
	f.Clusters[site] = clienttest.Start(f.t, cfg)
	f.Clusters[site].AwaitLeader()
	return f.Clusters[site]
}

func (f *fixture) activateWithAddresses(home, name string, addresses ...string) error {
	return f.NewOperator(f.t, home).Activate(f.t.Context(), name, federation.ActivateOptions{OldClusterStopped: true, Addresses: addresses})
}

func (f *fixture) addCluster(site string) error {
	_, err := f.NewOperator(f.t, "a").Add(f.t.Context(), f.Clusters[site].Addresses(), federation.SyncOptions{})
	return err
}

func (f *fixture) routeTable(site string) *routes.Table {
	table, _, err := admin.New(f.dialCluster(site)).Routes(f.t.Context())
	require.NoError(f.t, err)
	return table
}

func (f *fixture) findConflicts(home string) []string {
	o := f.NewOperator(f.t, home)
	s, err := o.Status(f.t.Context())
	require.NoError(f.t, err)
	return o.Conflicts(f.t.Context(), s)
}

func TestWipedClusterRequiresActivation(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Move(t, "/orders", "b")
		before, ctx := b.routeTable("a").Clusters, t.Context()
		b.Clusters["b"].RestoreFromDisk(nil)
		b.StartCluster(t, "d")
		o := b.NewOperator(t, "a")
		require.NoError(t, b.addCluster("c"))
		for _, err := range []error{
			b.syncFederation("a"), b.syncFederation("b"), b.addCluster("b"), b.addCluster("d"),
			o.Init(ctx, nodestest.DefaultClusterName), b.NewOperator(t, "b").Init(ctx, nodestest.DefaultClusterName),
			o.Move(ctx, ordersRange, "c", federation.MoveOptions{}), o.Remove(ctx, "b", "", federation.MoveOptions{}),
		} {
			require.ErrorContains(t, err, "lockstep routes activate")
		}
		require.ErrorContains(t, o.Activate(ctx, "b", federation.ActivateOptions{}), "add --old-cluster-stopped")
		require.ErrorContains(t, o.Activate(ctx, "b", federation.ActivateOptions{NewFederation: true}), "omit --first")
		require.ErrorContains(t, b.activateWithAddresses("a", "d", "d1:1"), "use `lockstep routes add`")
		require.Empty(t, b.servingClusters("/orders/1"))
		require.Equal(t, before, b.routeTable("a").Clusters)

		require.NoError(t, b.activateWithAddresses("b", "b", "a1:1"))
		require.NoError(t, o.Activate(ctx, "b", federation.ActivateOptions{}))
		require.Equal(t, []string{"b"}, b.servingClusters("/orders/1"))
	})
}

func TestReplacedClusterIsDeactivatedOnRestart(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Move(t, "/orders", "b")
		b.startClusterAtSite("b", "x").RestoreFromDisk(b.Clusters["b"].CloneLeaderDisk())
		for _, home := range []string{"a", "b", "x"} {
			require.ErrorContains(t, b.activateWithAddresses(home, "b", "x1:1"), "another cluster named b is running at b1:1")
			require.Empty(t, b.findConflicts(home))
		}
		require.Error(t, b.syncFederation("x"))

		b.Clusters["b"].Crash("b1")
		require.NoError(t, b.activateWithAddresses("x", "b"))
		b.Clusters["b"].StartNode("b1")
		b.Clusters["b"].AwaitLeader()
		for _, home := range []string{"a", "b", "x"} {
			require.Len(t, b.findConflicts(home), 1, home)
		}
		require.ErrorContains(t, b.syncFederation("a"), "is now inactive")
		require.Empty(t, b.findConflicts("a"))
		require.False(t, b.routeTable("b").Active)
		require.ErrorContains(t, b.activateWithAddresses("b", "b"), "was replaced")
		b.mustAcquire("x", "/orders/1")
	})
}

func TestPredecessorOfARemovedClusterIsReported(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Clusters["b"].Crash("b1")
		b.startClusterAtSite("b", "x")
		require.NoError(t, b.activateWithAddresses("a", "b", "x1:1"))
		require.NoError(t, b.Operator.Remove(t.Context(), "b", "", federation.MoveOptions{}))
		b.Clusters["b"].StartNode("b1")
		b.Clusters["b"].AwaitLeader()
		require.Equal(t, []string{"cluster b was replaced, but the old one is still active at b1:1"}, b.findConflicts("a"))
	})
}

func TestOldNodeWithoutQuorumPreventsActivation(t *testing.T) {
	withFixtureConfig(t, nodestest.Config{NodeCount: 3}, func(t *testing.T, b *fixture) {
		b.Clusters["b"].Crash("b1")
		b.Clusters["b"].Crash("b2")
		b.startClusterAtSite("b", "x")
		require.ErrorContains(t, b.activateWithAddresses("a", "b", "x1:1"), "is running at b3:1")
	})
}

func TestOnlyOneOfTwoCopiesIsActivated(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Clusters["b"].Crash("b1")
		b.applyAllSettings("a", "/orders")
		b.startClusterAtSite("b", "x")
		b.startClusterAtSite("b", "y")
		opts := federation.ActivateOptions{OldClusterStopped: true, Addresses: []string{"y1:1"}}
		// after all checks
		opts.OnSettingsCopied = func(federation.SettingsDifference) { require.NoError(t, b.activateWithAddresses("a", "b", "x1:1")) }
		require.ErrorContains(t, b.Operator.Activate(t.Context(), "b", opts), "removed or replaced")
		require.ErrorContains(t, b.activateWithAddresses("a", "b", "y1:1"), "is running at x1:1")
		require.False(t, b.routeTable("y").Active)
	})
}

func TestSeveralLostClustersAreActivatedOneByOne(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Clusters["b"].Crash("b1")
		b.Clusters["c"].Crash("c1")
		b.startClusterAtSite("b", "x")
		b.startClusterAtSite("c", "y")
		require.ErrorContains(t, b.activateWithAddresses("a", "b", "x1:1"), "--address")
		require.NoError(t, b.activateWithAddresses("a", "b", "x1:1", "y1:1"))
		require.False(t, b.routeTable("y").Active)
		require.NoError(t, b.activateWithAddresses("a", "c"))
		require.NoError(t, b.syncFederation("y"))
	})
}

func TestFederationThatLostAllTablesIsActivated(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		lost, names := b.mustAcquire("a", "/orders/1"), []string{"c", "b", "a"}
		for _, name := range names {
			b.Clusters[name].RestoreFromDisk(nil)
		}
		opts := federation.ActivateOptions{OldClusterStopped: true, Clusters: names, Addresses: []string{"b1:1", "c1:1"}}
		for _, name := range names {
			require.NoError(t, b.NewOperator(t, "a").Activate(t.Context(), name, opts))
		}
		require.Equal(t, []string{"a"}, b.servingClusters("/orders/1"))
		require.GreaterOrEqual(t, b.mustAcquire("a", "/orders/1").Floor(), lost.Token())
	})
}

func TestReplacementTokensExceedPredecessorTokens(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Move(t, "/orders", "b")
		b.startClusterAtSite("b", "x")
		b.startClusterAtSite("d", "d")
		require.NoError(t, b.addCluster("d"))
		var last client.Token
		for _, path := range []string{"/orders/1", "/orders/2", "/orders/3", "/orders/4"} {
			last = b.mustAcquire("b", path).Token()
		}
		b.Clusters["b"].Crash("b1")
		require.NoError(t, b.activateWithAddresses("a", "b", "x1:1"))
		require.Greater(t, b.mustAcquire("x", "/orders/4").Token(), last)
	})
}

func TestUsedClusterJoinsOnlyIfEmptyAndTokensKeepRising(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		option := ""
		standalone := func(node *nodes.Config) { node.Federation = option }
		b.startClusterAtSite("d", "d", standalone)
		g := b.mustAcquire("d", "/billing/run")
		require.NoError(t, g.Release(t.Context()))
		c, _ := b.startClusterAtSite("e", "e", standalone).Connect(t)
		require.NoError(t, ratelimit.New(c, "/api", 1, time.Hour).Wait(t.Context(), 1))
		option = nodestest.DefaultClusterName
		for _, name := range []string{"d", "e"} {
			b.Clusters[name].Crash(name + "1")
			b.Clusters[name].StartNode(name + "1")
		}
		require.ErrorContains(t, b.addCluster("e"), "that would be lost")
		require.NoError(t, b.addCluster("d"))
		require.Greater(t, b.mustAcquire("a", "/billing/run").Token(), g.Token())
	})
}

func TestInterruptedAddIsCompletedByRetryOrActivation(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		announce := func(name string) {
			addresses := b.StartCluster(t, name).Addresses()
			entry := b.routeTable(name).LocalCluster()
			entry.Addresses, entry.AddressRevision = addresses, 1
			update := admin.ClusterUpdate{Federation: nodestest.DefaultClusterName, Clusters: routes.Clusters{entry}}
			require.NoError(t, admin.New(b.dialCluster("b")).SetClusters(t.Context(), update))
		}
		announce("d")
		require.NoError(t, b.addCluster("d"))
		announce("e")
		b.Clusters["e"].RestoreFromDisk(nil)
		require.ErrorContains(t, b.addCluster("e"), "routes activate e")
		b.Activate(t, "a", "e")
		require.NoError(t, b.syncFederation("e"))
	})
}

func TestClusterServingAllPathsIsReportedAsConflict(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Clusters["b"].RestoreFromDisk(nil)
		require.NoError(t, b.NewOperator(t, "b").Activate(t.Context(), "b", federation.ActivateOptions{NewFederation: true}))
		require.Equal(t, []string{"clusters a and b both serve /"}, b.findConflicts("c"))
		require.ErrorContains(t, b.syncFederation("a"), "both serve")
	})
	withFixture(t, func(t *testing.T, b *fixture) {
		option := nodestest.DefaultClusterName
		d := b.startClusterAtSite("d", "d", func(node *nodes.Config) { node.Federation = option })
		require.NoError(t, b.addCluster("d"))
		option = ""
		d.RestoreFromDisk(nil)
		require.ErrorContains(t, b.syncFederation("a"), "cluster d at d1:1 serves all paths")
	})
}

func TestRemovedClusterOnlyRedirects(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		ctx, backup := t.Context(), b.Clusters["b"].CloneLeaderDisk()
		for range 2 {
			require.NoError(t, b.NewOperator(t, "b").Remove(ctx, "b", "", federation.MoveOptions{}))
		}
		a, table := admin.New(b.dialCluster("b")), b.routeTable("b")
		table.Routes[0].Cluster, table.Routes[0].Version = "b", table.LastToken+1
		_, aclErr := a.Access(ctx)
		backupErr := a.Backup(ctx, io.Discard)
		for i, err := range []error{
			aclErr, backupErr, b.addCluster("b"), a.SetRoutes(ctx, table), a.SetACL(ctx, admin.ACL{}, 0, true),
			a.SetClusters(ctx, admin.ClusterUpdate{
				Federation: nodestest.DefaultClusterName, Clusters: routes.Clusters{{Name: "b", StateChanges: 3}},
			}),
		} {
			require.ErrorContains(t, err, "removed", i)
		}
		c, _ := b.Clusters["b"].Connect(t)
		_, err := c.SetValue(ctx, "/orders/1", []byte("redirected"))
		require.NoError(t, err)
		require.Equal(t, "redirected", b.mustReadValue("a", "/orders/1"))

		b.Clusters["b"].RestoreFromDisk(backup)
		require.ErrorContains(t, b.activateWithAddresses("b", "b"), "wipe its nodes")
		require.ErrorContains(t, b.addCluster("b"), "an empty cluster")
	})
}
