package raftwire_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// commitEntries commits n entries with a pause before each. It returns how long the slowest commit took.
func commitEntries(leader *testNode, n int, pause time.Duration) (slowest time.Duration) {
	for range n {
		sleep(pause)
		began := monoClock.Now()
		_, _, err := leader.raft.Propose([]byte("x")).Wait()
		require.NoError(leader.cluster.t, err)
		slowest = max(slowest, monoClock.Since(began))
	}
	return slowest
}

// withBusyLeader runs f with followers ordered from the fastest disk to the slowest.
func withBusyLeader(t *testing.T, f func(t *testing.T, leader *testNode, others []*testNode)) {
	t.Helper()
	withSlowLogs(t, 3, func(t *testing.T, leader *testNode, others []*testNode, _ uint64) {
		for i, o := range others {
			o.slowLog().baseLatencyNanos.Store(int64(i+1) * int64(50*time.Microsecond))
		}
		commitEntries(leader, 100, 0)
		f(t, leader, others)
	})
}

func TestLeaderSendsEachEntryToAllFollowers(t *testing.T) {
	withBusyLeader(t, func(t *testing.T, leader *testNode, others []*testNode) {
		commitEntries(leader, 3, 30*time.Millisecond)
		for range 40 {
			commitEntries(leader, 2, 0)
			sleep(time.Millisecond)
			require.Equal(t, leader.lastDurableIndex(), min(others[0].lastDurableIndex(), others[1].lastDurableIndex()))
			sleep(30 * time.Millisecond)
		}
	})
}

func TestFailedFollowerDelaysNoCommit(t *testing.T) {
	for name, fault := range map[string]func(*testNode){"crash": (*testNode).crash, "stall": func(n *testNode) {
		n.slowLog().delayNextWrite.Store(true)
	}} {
		for phase := range 8 {
			withBusyLeader(t, func(t *testing.T, leader *testNode, others []*testNode) {
				commitEntries(leader, 4*phase, 0)
				fault(others[0])
				slowest := commitEntries(leader, 1, 0)
				require.Less(t, slowest, time.Millisecond, name)
				slowest = commitEntries(leader, 100, 0)
				require.Less(t, slowest, time.Millisecond, name)
			})
		}
	}
}

func TestFollowerLagBoundedUnderLoad(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Millisecond, 10 * time.Millisecond} {
		withBusyLeader(t, func(t *testing.T, leader *testNode, others []*testNode) {
			behind := func() uint64 {
				return slices.MinFunc(others,
					func(a, b *testNode) int { return cmp.Compare(a.machine.lastIndex(), b.machine.lastIndex()) }).machine.lastIndex()
			}
			for range 20 {
				for index, began := leader.machine.lastIndex(), monoClock.Now(); behind() < index; commitEntries(leader, 1, pause) {
					require.Less(t, monoClock.Since(began), 2*time.Millisecond+pause)
				}
			}
			sleep(51 * time.Millisecond)
			require.Equal(t, leader.machine.lastIndex(), behind())
		})
	}
}

func TestTransferToSlowFollower(t *testing.T) {
	withBusyLeader(t, func(t *testing.T, leader *testNode, others []*testNode) {
		began := monoClock.Now()
		require.NoError(t, leader.raft.TransferLeadership(t.Context(), others[1].name))
		require.Less(t, monoClock.Since(began), 10*time.Millisecond)
	})
}

func TestAppendWithoutResponseFails(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, follower := c.waitForLeader(), c.anyFollower()
		pipeline, err := leader.raft.Transport().AppendEntriesPipeline(raft.ServerID(follower.name), "")
		require.NoError(t, err)
		defer pipeline.Close()
		follower.crash()
		future, err := pipeline.AppendEntries(&raft.AppendEntriesRequest{Term: leader.raft.Term()}, &raft.AppendEntriesResponse{Success: true})
		require.NoError(t, err)
		require.Error(t, future.Error())
		require.False(t, future.Response().Success, "Raft reads the response without checking the error")
	})
}

func TestU9_ClosedPipelineResetsItsStream(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, follower := c.waitForLeader(), c.anyFollower()
		sleep(time.Second)
		usual := follower.peers.Stats().Streams
		pipeline, err := leader.raft.Transport().AppendEntriesPipeline(raft.ServerID(follower.name), "")
		require.NoError(t, err)
		sleep(time.Second)
		require.Equal(t, usual+1, follower.peers.Stats().Streams)
		require.NoError(t, pipeline.Close())
		sleep(time.Second)
		require.Equal(t, usual, follower.peers.Stats().Streams)
	})
}
