package nodestest

import (
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/group/recovery"
)

// CloneLeaderDisk returns a copy of the leader's disk, for RestoreFromDisk.
func (c *Cluster) CloneLeaderDisk() *memstore.Store { return c.Store(c.AwaitLeader()).Clone() }

// RestoreFromDisk crashes and wipes all nodes, then starts a new epoch from backup. If backup is nil, it
// creates an empty cluster.
func (c *Cluster) RestoreFromDisk(backup *memstore.Store) {
	c.t.Helper()
	members := map[string]string{}
	for _, name := range c.Names() {
		if c.Node(name) != nil {
			c.Crash(name)
		}
		c.SwapDisk(name, nil)
		members[name] = c.Address(name)
	}
	<-c.clocks.Mono.After(2 * time.Second) // epoch numbers have one-second resolution
	if backup != nil {
		first := c.Names()[0]
		state, _, err := recovery.ReadSavedState(raftStoresOf(backup), c.nodeConfig(first).EngineLimits, newLogger())
		require.NoError(c.t, err)
		state.SavedAt = c.clocks.Wall()
		cfg := recovery.Config{Cluster: c.Name(), Node: first, Members: members, Now: state.SavedAt, Rand: c.rand}
		_, err = recovery.BeginEpoch(raftStoresOf(c.Store(first)), state, cfg)
		require.NoError(c.t, err)
	}
	for _, name := range c.Names() {
		c.StartNode(name)
	}
	if backup == nil {
		c.InitClusterAsync(c.Names()[0])
	}
	c.AwaitLeader()
}

func raftStoresOf(disk *memstore.Store) raftwire.Stores {
	return raftwire.Stores{Log: disk, Stable: disk, Snapshots: disk}
}
