package nodes_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/health"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

func TestFewVotersWarning(t *testing.T) {
	for _, isDevelopment := range []bool{false, true} {
		cfg := nodestest.Config{ConfigureNode: func(cfg *nodes.Config) { cfg.IsDevelopment = isDevelopment }}
		withCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
			leader := c.Node(c.AwaitLeader())
			awaitVoter(c, c.AwaitLeader())
			assert.False(t, leader.HealthProblems().HasCode(health.TooFewVoters))
			for _, follower := range c.Followers() {
				require.NoError(t, leader.Demote(t.Context(), follower))
				assert.Equal(t, !isDevelopment, leader.HealthProblems().HasCode(health.TooFewVoters))
				assert.Equal(t, health.StateOK, leader.HealthProblems().ClusterState())
			}
		})
	}
}
