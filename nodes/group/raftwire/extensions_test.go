package raftwire_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
)

// The test cluster checks that all nodes apply identical entries, including their timestamps.
func TestEntryTimeIsReplicated(t *testing.T) {
	tune := func(cfg *raftwire.Config) { cfg.RecordWallTime = true }
	withTunedCluster(t, 3, tune, func(t *testing.T, c *testCluster) {
		late := c.anyFollower()
		late.crash()
		begun := testClocks().Wall()
		last := c.propose("x")
		ended := testClocks().Wall()
		sleep(time.Hour)
		late.start() // this node receives the entry an hour late
		c.requireConverged(last)
		entries := late.machine.state().Entries
		at := entries[len(entries)-1].ProposedAt
		require.GreaterOrEqual(t, at, begun.UnixNano())
		require.LessOrEqual(t, at, ended.UnixNano())
	})
}

func TestEntryTimeIsOptional(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		c.propose("x")
		for _, e := range c.waitForLeader().machine.state().Entries {
			require.Zero(t, e.ProposedAt)
		}
	})
}
