package nodes_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/nodestest"
)

// prepareChange returns a function that sends the same conditional request to the current leader.
func prepareChange(c *nodestest.Cluster, kind lockstepv1.ChangeMember_Change, node, address string) (send func() error) {
	request := changeMember(kind, node, address).GetChangeMember()
	request.SetPreconditions(c.Node(c.Leader()).ListMembers())
	return func() error {
		_, err := c.Node(c.Leader()).ChangeMember(request)
		return err
	}
}

func TestRetriedMembershipChangeHasNoSecondEffect(t *testing.T) {
	const (
		add, remove     = lockstepv1.ChangeMember_CHANGE_ADD_REPLICA, lockstepv1.ChangeMember_CHANGE_REMOVE
		promote, demote = lockstepv1.ChangeMember_CHANGE_PROMOTE, lockstepv1.ChangeMember_CHANGE_DEMOTE
		setAddress      = lockstepv1.ChangeMember_CHANGE_SET_ADDRESS
	)
	for name, tt := range map[string]struct {
		change, undo lockstepv1.ChangeMember_Change
		node         string
	}{
		"add":                 {add, remove, "n5"},
		"remove":              {remove, add, "n4"},
		"promote":             {promote, demote, "n4"},
		"promote then remove": {promote, remove, "n4"},
		"set address":         {setAddress, setAddress, "n4"},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
				require.NoError(t, prepareChange(c, add, "n4", "n4:1")())
				send := prepareChange(c, tt.change, tt.node, "new:1")
				require.NoError(t, send())
				require.NoError(t, send(), "the requested state holds")
				require.NoError(t, prepareChange(c, tt.undo, tt.node, "n4:1")())
				before := c.Node(c.Leader()).Members()
				c.Crash(c.Leader())
				require.ErrorIs(t, send(), raftwire.ErrMembersChanged)
				assert.Equal(t, before, c.Node(c.Leader()).Members())
			})
		})
	}
}

func TestRetriedDiskReplacementKeepsTheNewDisk(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		lost := c.Followers()[0]
		c.Crash(lost)
		c.Exchange(lost, memstore.New())
		c.Restart(lost)
		send := prepareChange(c, lockstepv1.ChangeMember_CHANGE_REPLACE, lost, "")
		require.NoError(t, send())
		awaitVote(c, lost)
		rejoined := memberOf(c, lost)
		require.NoError(t, send())
		c.Crash(lost)
		require.NoError(t, send())
		assert.Equal(t, rejoined, memberOf(c, lost))
	})
}

func TestRetriedTransferDoesNotUndoALaterOne(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		first, second := c.Leader(), c.Followers()[0]
		send := prepareChange(c, lockstepv1.ChangeMember_CHANGE_TRANSFER, second, "")
		require.ErrorIs(t, send(), raftwire.ErrNotLeader)
		require.NoError(t, send())
		require.ErrorIs(t, c.Node(second).HandOver(t.Context(), "", first), raftwire.ErrNotLeader)
		require.ErrorIs(t, send(), raftwire.ErrMembersChanged)
		assert.Equal(t, first, c.Leader())
	})
}

func TestConditionalChangeFailsBehindAnUncommittedOne(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		send := prepareChange(c, lockstepv1.ChangeMember_CHANGE_ADD_REPLICA, "n5", "n5:1")
		for _, follower := range c.Followers() {
			c.Net().SetLatency(c.Leader(), follower, 50*time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		require.ErrorIs(t, c.Node(c.Leader()).AddReplica(ctx, "n4", "n4:1"), raftwire.ErrUnknownOutcome)
		require.ErrorIs(t, send(), raftwire.ErrMembersChanged)
	})
}

func TestMembershipVersionSurvivesSnapshotInstallation(t *testing.T) {
	cfg := nodestest.Config{Tune: func(cfg *nodes.Config) { cfg.TrailingLogs = 1 }}
	inCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
		leader, behind := c.Node(c.Leader()), c.Followers()[0]
		c.Crash(behind)
		for _, name := range []string{"n4", "n5", "n6"} {
			require.NoError(t, leader.AddReplica(t.Context(), name, name+":1"))
		}
		require.NoError(t, leader.Snapshot(t.Context()))
		for range 2 { // the second start loads the snapshot from disk
			c.Restart(behind)
			awaitVote(c, behind)
			assert.Equal(t, leader.ListMembers().GetVersion().GetIndex(), c.Node(behind).ListMembers().GetVersion().GetIndex())
			c.Crash(behind)
		}
	})
}
