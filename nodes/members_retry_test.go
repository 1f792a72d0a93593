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

// prepareMemberChange returns a function that sends the same conditional request to the current leader.
func prepareMemberChange(c *nodestest.Cluster, kind lockstepv1.ChangeMember_Change, node, address string) (send func() error) {
	request := changeMemberFrame(kind, node, address).GetChangeMember()
	request.SetPreconditions(c.Node(c.AwaitLeader()).ListMembers())
	return func() error {
		_, err := c.Node(c.AwaitLeader()).ChangeMember(request)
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
			withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
				require.NoError(t, prepareMemberChange(c, add, "n4", "n4:1")())
				send := prepareMemberChange(c, tt.change, tt.node, "new:1")
				require.NoError(t, send())
				require.NoError(t, send(), "the requested state holds")
				require.NoError(t, prepareMemberChange(c, tt.undo, tt.node, "n4:1")())
				before := c.Node(c.AwaitLeader()).Members()
				c.Crash(c.AwaitLeader())
				require.ErrorIs(t, send(), raftwire.ErrMembersChanged)
				assert.Equal(t, before, c.Node(c.AwaitLeader()).Members())
			})
		})
	}
}

func TestRetriedDiskReplacementKeepsTheNewDisk(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		lost := c.Followers()[0]
		c.Crash(lost)
		c.SwapDisk(lost, memstore.New())
		c.StartNode(lost)
		send := prepareMemberChange(c, lockstepv1.ChangeMember_CHANGE_REPLACE, lost, "")
		require.NoError(t, send())
		awaitVoter(c, lost)
		rejoined := memberOnLeader(c, lost)
		require.NoError(t, send())
		c.Crash(lost)
		require.NoError(t, send())
		assert.Equal(t, rejoined, memberOnLeader(c, lost))
	})
}

func TestRetriedTransferDoesNotUndoALaterOne(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		first, second := c.AwaitLeader(), c.Followers()[0]
		send := prepareMemberChange(c, lockstepv1.ChangeMember_CHANGE_TRANSFER, second, "")
		require.ErrorIs(t, send(), raftwire.ErrNotLeader)
		require.NoError(t, send())
		require.ErrorIs(t, c.Node(second).TransferChecked(t.Context(), "", first), raftwire.ErrNotLeader)
		require.ErrorIs(t, send(), raftwire.ErrMembersChanged)
		assert.Equal(t, first, c.AwaitLeader())
	})
}

func TestConditionalChangeFailsAfterUncommittedChange(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		send := prepareMemberChange(c, lockstepv1.ChangeMember_CHANGE_ADD_REPLICA, "n5", "n5:1")
		for _, follower := range c.Followers() {
			c.Net().SetLatency(c.AwaitLeader(), follower, 50*time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		require.ErrorIs(t, c.Node(c.AwaitLeader()).AddReplica(ctx, "n4", "n4:1"), raftwire.ErrUnknownOutcome)
		require.ErrorIs(t, send(), raftwire.ErrMembersChanged)
	})
}

func TestMembershipVersionSurvivesSnapshotInstallation(t *testing.T) {
	cfg := nodestest.Config{ConfigureNode: func(cfg *nodes.Config) { cfg.TrailingLogs = 1 }}
	withCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
		leader, behind := c.Node(c.AwaitLeader()), c.Followers()[0]
		c.Crash(behind)
		for _, name := range []string{"n4", "n5", "n6"} {
			require.NoError(t, leader.AddReplica(t.Context(), name, name+":1"))
		}
		require.NoError(t, leader.Snapshot(t.Context()))
		for range 2 { // the second start loads the snapshot from disk
			c.StartNode(behind)
			awaitVoter(c, behind)
			assert.Equal(t, leader.ListMembers().GetVersion().GetIndex(), c.Node(behind).ListMembers().GetVersion().GetIndex())
			c.Crash(behind)
		}
	})
}
