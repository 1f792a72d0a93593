package nodes_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/peers"
)

func TestEmptyNodesWaitForInit(t *testing.T) {
	for _, size := range []int{1, 3} {
		withCluster(t, nodestest.Config{NodeCount: size, SkipInit: true}, func(t *testing.T, c *nodestest.Cluster) {
			for range 2 { // the first request must not apply to the wiped disks
				waitFor(c, time.Minute)
				for _, name := range c.Names() {
					require.ErrorContains(t, c.Node(name).CheckReadiness(), "lockstep init")
					require.NoError(t, c.Node(name).CheckLiveness(), "a supervisor must not restart a waiting node")
				}
				require.Nil(t, c.Node("n1").InitCluster(t.Context()))
				c.AwaitLeader()
				assert.Equal(t, lockstepv1.Code_CODE_MEMBERSHIP_REJECTED, c.Node("n1").InitCluster(t.Context()).GetCode())
				for _, name := range c.Names() {
					c.Crash(name)
					c.SwapDisk(name, nil)
				}
				for _, name := range c.Names() {
					c.StartNode(name)
				}
			}
		})
	}
}

func TestWipedFirstNodesRejectImmediateInit(t *testing.T) {
	for _, size := range []int{1, 3} {
		cfg := nodestest.Config{NodeCount: size, ConfigureNode: func(cfg *nodes.Config) { cfg.PeerContactDelay = peers.MaxRedialInterval }}
		withCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
			first := c.Names()
			c.PrepareNode(nodestest.NodeSpec{Host: "n4"})
			c.StartNode("n4")
			require.NoError(t, c.Node(c.AwaitLeader()).AddVoter(t.Context(), "n4", c.Address("n4")))
			waitFor(c, 10*time.Second)
			for _, name := range first {
				c.Crash(name)
				c.SwapDisk(name, nil)
			}
			c.Isolate("n4") // until its next attempt to connect
			waitFor(c, time.Minute)
			for _, name := range first {
				c.StartNode(name)
			}
			c.InitClusterAsync("n1")
			waitFor(c, time.Second)
			c.Net().HealAll()
			waitFor(c, 10*time.Second)
			assert.Empty(t, c.Node("n1").ClusterID())
		})
	}
}
