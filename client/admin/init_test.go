package admin_test

import (
	"context"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

// runOnEmptyNodes runs test against nodes that are waiting for InitCluster.
func runOnEmptyNodes(t *testing.T, cfg nodestest.Config, test func(*testing.T, *nodestest.Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		cfg.SkipInit = true
		c := nodestest.Start(t, cfg)
		defer c.Stop()
		test(t, c)
	})
}

// initCluster calls InitCluster from a new client that has every node as an endpoint.
func initCluster(t *testing.T, c *nodestest.Cluster) error {
	t.Helper()
	network, _ := c.NewClientHost("alice")
	deps := clientapi.Deps{Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(1, 2))}
	cl, err := clientext.New(t.Context(), clientapi.DefaultConfig(c.Addresses()...), deps)
	require.NoError(t, err)
	defer cl.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	return admin.New(cl).InitCluster(ctx)
}

func TestInitClusterNeedsEveryMember(t *testing.T) {
	runOnEmptyNodes(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		c.Isolate("n3")
		err := initCluster(t, c)
		require.ErrorIs(t, err, client.ErrUnavailable)
		require.ErrorContains(t, err, "cannot reach")
		c.Net().HealAll()
		c.Clocks().Mono.Sleep(time.Minute)
		require.Empty(t, c.CurrentLeader(), "a failed request must not take effect later")
		require.NoError(t, initCluster(t, c))
		c.AwaitLeader()
		require.ErrorIs(t, initCluster(t, c), client.ReasonClusterExists)
	})
}

func TestInitClusterNeedsAnOperator(t *testing.T) {
	cfg := nodestest.Config{ConfigureNode: func(cfg *nodes.Config) { cfg.OperatorPrincipals = []string{"operator"} }}
	runOnEmptyNodes(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
		require.ErrorIs(t, initCluster(t, c), client.ErrNotPermitted)
	})
}

// The first node of a cluster that has grown lists only itself, so it cannot find the others.
func TestInitClusterChecksUnlistedEndpoints(t *testing.T) {
	runOnEmptyNodes(t, nodestest.Config{NodeCount: 1}, func(t *testing.T, c *nodestest.Cluster) {
		c.PrepareNode(nodestest.NodeSpec{Host: "n2"})
		c.StartNode("n2")
		require.NoError(t, initCluster(t, c))
		require.NoError(t, c.Node(c.AwaitLeader()).AddVoter(t.Context(), "n2", c.Address("n2")))
		c.Clocks().Mono.Sleep(10 * time.Second)
		c.Crash("n1")
		c.SwapDisk("n1", nil)
		c.Isolate("n1")
		c.StartNode("n1")
		require.ErrorIs(t, initCluster(t, c), client.ReasonClusterExists)
		c.Crash("n2")
		require.ErrorIs(t, initCluster(t, c), client.ErrUnavailable)
		require.Empty(t, c.Node("n1").ClusterID())
	})
}
