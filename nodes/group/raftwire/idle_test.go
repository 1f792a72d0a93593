package raftwire_test

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"

	"lockstep/nodes/group/raftwire"
	"lockstep/transport"
)

// countIdleContacts idles for three seconds and counts the milliseconds in which the leader contacts any follower.
func (c *testCluster) countIdleContacts() int {
	c.requireConverged(c.propose("before"))
	leader := c.waitForLeader() // this proposes an entry
	sleep(2 * time.Second)
	began, count := monoClock.Now(), 0
	for last := began; monoClock.Since(began) < 3*time.Second; sleep(time.Millisecond) {
		for _, n := range c.runningNodes() {
			if at := n.raft.LastContact(); n != leader && at.Sub(last) > time.Millisecond {
				count, last = count+1, at
			}
		}
	}
	return count
}

func TestIdleLeaderSendsOnlyAlignedHeartbeats(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		assert.InDelta(t, 16, c.countIdleContacts(), 1)
	})
}

func TestShortLeaderLeaseDisablesIdling(t *testing.T) {
	withTunedCluster(t, 3, func(cfg *raftwire.Config) { cfg.LeaderLease = cfg.HeartbeatTimeout / 5 }, func(t *testing.T, c *testCluster) {
		assert.Greater(t, c.countIdleContacts(), 100)
	})
}

func TestIdleEndsOnNewEntry(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.countIdleContacts()
		began := monoClock.Now()
		index := c.propose("after")
		assert.Less(t, monoClock.Since(began), 5*time.Millisecond)
		sleep(55 * time.Millisecond)
		for _, n := range c.runningNodes() {
			assert.Equal(t, index, n.raft.CommitIndex(), n.name)
		}
	})
}

func TestIdleEndsOnFollowerRestart(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		follower := c.anyFollower()
		c.countIdleContacts()
		follower.crash()
		follower.start()
		sleep(time.Second)
		assert.True(t, follower.machine.hasApplied("before"))
	})
}

func TestIdleEndsOnHigherTerm(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, follower := c.waitForLeader(), c.anyFollower()
		c.countIdleContacts()
		term := leader.raft.Term()
		leader.sendFrames(follower.name, transport.PurposeRaft, raftwire.EncodeAppend(nil, &raft.AppendEntriesRequest{Term: term + 1}))
		sleep(300 * time.Millisecond)
		assert.False(t, leader.raft.IsLeader())
	})
}
