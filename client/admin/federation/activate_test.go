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

// startElsewhere starts an empty cluster at a new site and registers it under the site's name.
func (b *fixture) startElsewhere(name, site string, tune ...func(*nodes.Config)) *clienttest.Cluster {
	b.sleep(time.Second)
	cfg := nodestest.Config{Name: name, NodePrefix: site, Nodes: 1, Seed: uint64(len(b.Clusters)), ShareNetworkWith: b.Clusters["a"].Cluster}
	cfg.Configure = func(node *nodes.Config) {
		node.Federation, node.FirstToken = nodestest.DefaultClusterName, 0
		for _, change := range tune {
			change(node)
		}
	}
	b.Clusters[site] = clienttest.Start(b.t, cfg)
	b.Clusters[site].AwaitLeader()
	return b.Clusters[site]
}

func (b *fixture) activateAt(home, name string, addresses ...string) error {
	return b.NewOperator(b.t, home).Activate(b.t.Context(), name, federation.ActivateOptions{OldClusterStopped: true, Addresses: addresses})
}

func (b *fixture) add(site string) error {
	_, err := b.NewOperator(b.t, "a").Add(b.t.Context(), b.Clusters[site].Addresses(), federation.SyncOptions{})
	return err
}

func (b *fixture) table(site string) *routes.Table {
	table, _, err := admin.New(b.at(site)).Routes(b.t.Context())
	require.NoError(b.t, err)
	return table
}

func (b *fixture) conflicts(home string) []string {
	o := b.NewOperator(b.t, home)
	s, err := o.Status(b.t.Context())
	require.NoError(b.t, err)
	return o.Conflicts(b.t.Context(), s)
}

func TestWipedClusterRequiresActivation(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Move(t, "/orders", "b")
		before, ctx := b.table("a").Clusters, t.Context()
		b.Clusters["b"].RestoreFromDisk(nil)
		b.StartCluster(t, "d")
		o := b.NewOperator(t, "a")
		require.NoError(t, b.add("c"))
		for _, err := range []error{
			b.sync("a"), b.sync("b"), b.add("b"), b.add("d"), o.Init(ctx, nodestest.DefaultClusterName), b.NewOperator(t, "b").Init(ctx, nodestest.DefaultClusterName),
			o.Move(ctx, orders, "c", federation.MoveOptions{}), o.Remove(ctx, "b", "", federation.MoveOptions{}),
		} {
			require.ErrorContains(t, err, "lockstep routes activate")
		}
		require.ErrorContains(t, o.Activate(ctx, "b", federation.ActivateOptions{}), "add --old-cluster-stopped")
		require.ErrorContains(t, o.Activate(ctx, "b", federation.ActivateOptions{First: true}), "omit --first")
		require.ErrorContains(t, b.activateAt("a", "d", "d1:1"), "use `lockstep routes add`")
		require.Empty(t, b.owners("/orders/1"))
		require.Equal(t, before, b.table("a").Clusters)

		require.NoError(t, b.activateAt("b", "b", "a1:1"))
		require.NoError(t, o.Activate(ctx, "b", federation.ActivateOptions{}))
		require.Equal(t, []string{"b"}, b.owners("/orders/1"))
	})
}

func TestOldClusterReappears(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Move(t, "/orders", "b")
		b.startElsewhere("b", "x").RestoreFromDisk(b.Clusters["b"].CloneLeaderDisk())
		for _, home := range []string{"a", "b", "x"} {
			require.ErrorContains(t, b.activateAt(home, "b", "x1:1"), "another cluster named b is running at b1:1")
			require.Empty(t, b.conflicts(home))
		}
		require.Error(t, b.sync("x"))

		b.Clusters["b"].Crash("b1")
		require.NoError(t, b.activateAt("x", "b"))
		b.Clusters["b"].StartNode("b1")
		b.Clusters["b"].AwaitLeader()
		for _, home := range []string{"a", "b", "x"} {
			require.Len(t, b.conflicts(home), 1, home)
		}
		require.ErrorContains(t, b.sync("a"), "is now inactive")
		require.Empty(t, b.conflicts("a"))
		require.False(t, b.table("b").Active)
		require.ErrorContains(t, b.activateAt("b", "b"), "was replaced")
		b.hold("x", "/orders/1")
	})
}

func TestPredecessorOfARemovedClusterIsReported(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Clusters["b"].Crash("b1")
		b.startElsewhere("b", "x")
		require.NoError(t, b.activateAt("a", "b", "x1:1"))
		require.NoError(t, b.Operator.Remove(t.Context(), "b", "", federation.MoveOptions{}))
		b.Clusters["b"].StartNode("b1")
		b.Clusters["b"].AwaitLeader()
		require.Equal(t, []string{"cluster b was replaced, but the old one is still active at b1:1"}, b.conflicts("a"))
	})
}

func TestOldNodeWithoutQuorumPreventsActivation(t *testing.T) {
	withCluster(t, nodestest.Config{Nodes: 3}, func(t *testing.T, b *fixture) {
		b.Clusters["b"].Crash("b1")
		b.Clusters["b"].Crash("b2")
		b.startElsewhere("b", "x")
		require.ErrorContains(t, b.activateAt("a", "b", "x1:1"), "is running at b3:1")
	})
}

func TestOnlyOneOfTwoCopiesIsActivated(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Clusters["b"].Crash("b1")
		b.configure("a", "/orders")
		b.startElsewhere("b", "x")
		b.startElsewhere("b", "y")
		opts := federation.ActivateOptions{OldClusterStopped: true, Addresses: []string{"y1:1"}}
		opts.Copied = func(federation.Difference) { require.NoError(t, b.activateAt("a", "b", "x1:1")) } // after all checks
		require.ErrorContains(t, b.Operator.Activate(t.Context(), "b", opts), "removed or replaced")
		require.ErrorContains(t, b.activateAt("a", "b", "y1:1"), "is running at x1:1")
		require.False(t, b.table("y").Active)
	})
}

func TestSeveralLostClustersAreActivatedOneByOne(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Clusters["b"].Crash("b1")
		b.Clusters["c"].Crash("c1")
		b.startElsewhere("b", "x")
		b.startElsewhere("c", "y")
		require.ErrorContains(t, b.activateAt("a", "b", "x1:1"), "--address")
		require.NoError(t, b.activateAt("a", "b", "x1:1", "y1:1"))
		require.False(t, b.table("y").Active)
		require.NoError(t, b.activateAt("a", "c"))
		require.NoError(t, b.sync("y"))
	})
}

func TestFederationThatLostAllTablesIsActivated(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		lost, names := b.hold("a", "/orders/1"), []string{"c", "b", "a"}
		for _, name := range names {
			b.Clusters[name].RestoreFromDisk(nil)
		}
		opts := federation.ActivateOptions{OldClusterStopped: true, Clusters: names, Addresses: []string{"b1:1", "c1:1"}}
		for _, name := range names {
			require.NoError(t, b.NewOperator(t, "a").Activate(t.Context(), name, opts))
		}
		require.Equal(t, []string{"a"}, b.owners("/orders/1"))
		require.GreaterOrEqual(t, b.hold("a", "/orders/1").Floor(), lost.Token())
	})
}

func TestTokensExceedRunningPredecessor(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Move(t, "/orders", "b")
		b.startElsewhere("b", "x")
		b.startElsewhere("d", "d")
		require.NoError(t, b.add("d"))
		var last client.Token
		for _, path := range []string{"/orders/1", "/orders/2", "/orders/3", "/orders/4"} {
			last = b.hold("b", path).Token()
		}
		b.Clusters["b"].Crash("b1")
		require.NoError(t, b.activateAt("a", "b", "x1:1"))
		require.Greater(t, b.hold("x", "/orders/4").Token(), last)
	})
}

func TestUsedClusterJoinsOnlyIfEmptyAndTokensKeepRising(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		option := ""
		standalone := func(node *nodes.Config) { node.Federation = option }
		b.startElsewhere("d", "d", standalone)
		g := b.hold("d", "/billing/run")
		require.NoError(t, g.Release(t.Context()))
		c, _ := b.startElsewhere("e", "e", standalone).Connect(t)
		require.NoError(t, ratelimit.New(c, "/api", 1, time.Hour).Wait(t.Context(), 1))
		option = nodestest.DefaultClusterName
		for _, name := range []string{"d", "e"} {
			b.Clusters[name].Crash(name + "1")
			b.Clusters[name].StartNode(name + "1")
		}
		require.ErrorContains(t, b.add("e"), "that would be lost")
		require.NoError(t, b.add("d"))
		require.Greater(t, b.hold("a", "/billing/run").Token(), g.Token())
	})
}

func TestInterruptedAddIsRepeatedOrActivated(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		announce := func(name string) {
			addresses := b.StartCluster(t, name).Addresses()
			entry := b.table(name).OwnCluster()
			entry.Addresses, entry.AddressRevision = addresses, 1
			update := admin.ClusterUpdate{Federation: nodestest.DefaultClusterName, Clusters: routes.Clusters{entry}}
			require.NoError(t, admin.New(b.at("b")).SetClusters(t.Context(), update))
		}
		announce("d")
		require.NoError(t, b.add("d"))
		announce("e")
		b.Clusters["e"].RestoreFromDisk(nil)
		require.ErrorContains(t, b.add("e"), "routes activate e")
		b.Activate(t, "a", "e")
		require.NoError(t, b.sync("e"))
	})
}

func TestClusterThatClaimsEverythingIsReported(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.Clusters["b"].RestoreFromDisk(nil)
		require.NoError(t, b.NewOperator(t, "b").Activate(t.Context(), "b", federation.ActivateOptions{First: true}))
		require.Equal(t, []string{"clusters a and b both serve /"}, b.conflicts("c"))
		require.ErrorContains(t, b.sync("a"), "both serve")
	})
	withFixture(t, func(t *testing.T, b *fixture) {
		option := nodestest.DefaultClusterName
		d := b.startElsewhere("d", "d", func(node *nodes.Config) { node.Federation = option })
		require.NoError(t, b.add("d"))
		option = ""
		d.RestoreFromDisk(nil)
		require.ErrorContains(t, b.sync("a"), "cluster d at d1:1 serves all paths")
	})
}

func TestRemovedClusterOnlyRedirects(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		ctx, backup := t.Context(), b.Clusters["b"].CloneLeaderDisk()
		for range 2 {
			require.NoError(t, b.NewOperator(t, "b").Remove(ctx, "b", "", federation.MoveOptions{}))
		}
		a, table := admin.New(b.at("b")), b.table("b")
		table.Routes[0].Cluster, table.Routes[0].Version = "b", table.LastToken+1
		_, aclErr := a.Access(ctx)
		backupErr := a.Backup(ctx, io.Discard)
		for i, err := range []error{
			aclErr, backupErr, b.add("b"), a.SetRoutes(ctx, table), a.SetACL(ctx, admin.ACL{}, 0, true),
			a.SetClusters(ctx, admin.ClusterUpdate{Federation: nodestest.DefaultClusterName, Clusters: routes.Clusters{{Name: "b", StateChanges: 3}}}),
		} {
			require.ErrorContains(t, err, "removed", i)
		}
		c, _ := b.Clusters["b"].Connect(t)
		_, err := c.SetValue(ctx, "/orders/1", []byte("redirected"))
		require.NoError(t, err)
		require.Equal(t, "redirected", b.get("a", "/orders/1"))

		b.Clusters["b"].RestoreFromDisk(backup)
		require.ErrorContains(t, b.activateAt("b", "b"), "wipe its nodes")
		require.ErrorContains(t, b.add("b"), "an empty cluster")
	})
}
