package raftwire_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-metrics"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
)

// mainLoopPausingSink uses a metrics hook to pause Raft's main loop right after it wakes the
// replication goroutines.
type mainLoopPausingSink struct{ metrics.BlackholeSink }

func (*mainLoopPausingSink) AddSampleWithLabels(key []string, _ float32, _ []metrics.Label) {
	if slices.Contains(key, "dispatchLog") {
		sleep(20 * time.Millisecond)
	}
}

func TestU15_PromotionCountsEarlyAckFromNewVoter(t *testing.T) {
	_, err := metrics.NewGlobal(&metrics.Config{FilterDefault: true}, new(mainLoopPausingSink))
	require.NoError(t, err)
	defer metrics.Shutdown()
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.waitForLeader()
		c.anyFollower().crash()
		c.net.SetLatency(leader.name, c.anyFollower().name, 40*time.Millisecond) // keep the old voters from committing the change first
		c.addNode("n4").start()
		_, addresses := c.members()
		leader.peers.SetMembers(addresses)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, leader.raft.PutMember(ctx, raftwire.Server{Node: "n4", Address: "n4:1"}, anyIndex))
		sleep(5 * time.Second)
		require.NoError(t, leader.raft.PutMember(ctx, raftwire.Server{Node: "n4", Address: "n4:1", IsVoter: true}, anyIndex))
	})
}
