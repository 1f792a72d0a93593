package raftwire_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
)

// A removed node remains a member until the change commits, because its vote may be needed. After that
// it must stay removed, even on a node that has restarted and not yet reached a leader.
func TestCommittedMembership(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		first := c.waitForLeader()
		requireMemberCounts := func(n *testNode, latest, committed int) {
			t.Helper()
			require.Len(t, n.raft.Members(), latest, "%s, latest", n.name)
			require.Len(t, n.raft.CommittedMembers(), committed, "%s, committed", n.name)
		}
		gone := c.anyFollower()
		c.isolate(first)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, first.raft.RemoveMember(ctx, gone.name, anyIndex), raftwire.ErrUnknownOutcome)
		requireMemberCounts(first, 2, 3)
		first.crash()
		first.start()
		requireMemberCounts(first, 2, 3)

		c.net.HealAll()
		c.waitUntil("the removal is committed", func() bool {
			for _, n := range c.runningNodes() {
				if len(n.raft.Members()) == 3 {
					_ = n.raft.RemoveMember(t.Context(), gone.name, anyIndex) // only succeeds on the leader
				}
			}
			return len(first.raft.CommittedMembers()) == 2
		})
		first.crash()
		c.isolate(first)
		first.start()
		requireMemberCounts(first, 2, 2)
	})
}
