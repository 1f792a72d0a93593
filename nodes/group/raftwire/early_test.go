package raftwire_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
)

const (
	// slowWriteDelay is longer than an election, and shorter than the write deadline.
	slowWriteDelay = 8 * time.Second
	// settleTime is enough for an entry and its commit to reach all nodes, and too short for an election.
	settleTime = 300 * time.Millisecond
)

// slowLogStore delays the next write by slowWriteDelay when delayNextWrite is set, and also fails
// it if failSlowWrite is set.
type slowLogStore struct {
	*memstore.Store
	delayNextWrite, failSlowWrite, isInSlowWrite atomic.Bool
	// wasChangedDuringWrite is set if the log was changed during the slow write.
	wasChangedDuringWrite atomic.Bool
	// baseLatencyNanos is the normal write latency in nanoseconds.
	baseLatencyNanos atomic.Int64
}

func (l *slowLogStore) StoreLogs(entries []*raft.Log) error {
	sleep(time.Duration(l.baseLatencyNanos.Load()))
	if l.isInSlowWrite.Load() {
		l.wasChangedDuringWrite.Store(true)
		sleep(slowWriteDelay) // the store would reject the gap
	}
	if l.delayNextWrite.Swap(false) {
		l.isInSlowWrite.Store(true)
		defer l.isInSlowWrite.Store(false)
		sleep(slowWriteDelay)
		if l.failSlowWrite.Load() {
			return errors.New("input/output error")
		}
	}
	return l.Store.StoreLogs(entries)
}

func (l *slowLogStore) DeleteRange(first, last uint64) error {
	l.wasChangedDuringWrite.CompareAndSwap(false, l.isInSlowWrite.Load())
	return l.Store.DeleteRange(first, last)
}

func (n *testNode) slowLog() *slowLogStore {
	stores, _ := n.openStores()
	return stores.Log.(*slowLogStore)
}

func (n *testNode) lastDurableIndex() uint64 {
	last, _ := n.slowLog().LastIndex()
	return last
}

// withSlowLogs starts a cluster that uses slowLogStore, waits for all nodes to apply the log, and
// calls f with the last log index.
func withSlowLogs(t *testing.T, size int, f func(t *testing.T, leader *testNode, others []*testNode, last uint64)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, size)
		c.tuneConfig = func(cfg *raftwire.Config) { cfg.TrailingLogs = 1 }
		for _, n := range c.nodes {
			log := &slowLogStore{Store: memstore.New()}
			n.openStores = func() (raftwire.Stores, func()) {
				return raftwire.Stores{Log: log, Stable: log, Snapshots: log}, func() {}
			}
		}
		defer c.stopAll()
		c.startAll()
		leader := c.waitForLeader()
		c.requireConverged(leader.lastDurableIndex())
		var others []*testNode
		for _, n := range c.runningNodes() {
			if n != leader {
				others = append(others, n)
			}
		}
		f(t, leader, others, leader.lastDurableIndex())
	})
}

// proposeWithSlowWrite proposes an entry that is too large for the cache, and returns while the leader is
// still writing it.
func proposeWithSlowWrite(leader *testNode) *raftwire.Proposal {
	leader.slowLog().delayNextWrite.Store(true)
	p := leader.raft.Propose([]byte(strings.Repeat("x", 300<<10)))
	sleep(settleTime)
	return p
}

func requireCommitted(t *testing.T, c *testCluster, index uint64) {
	t.Helper()
	for _, n := range c.runningNodes() {
		require.Equal(t, index, n.raft.CommitIndex(), n.name)
		require.Equal(t, index, n.machine.lastIndex(), n.name)
	}
}

func TestE1_EntryIsSentButNotCommittedBeforeTheLeaderHasSynced(t *testing.T) {
	withSlowLogs(t, 3, func(t *testing.T, leader *testNode, others []*testNode, last uint64) {
		others[1].crash()
		p := proposeWithSlowWrite(leader)
		require.Equal(t, last, leader.lastDurableIndex())
		require.Equal(t, last+1, others[0].lastDurableIndex())
		requireCommitted(t, leader.cluster, last)

		others[1].start() // the restarted node receives the entry outside a pipeline
		sleep(slowWriteDelay / 2)
		require.Equal(t, last+1, others[1].lastDurableIndex())
		requireCommitted(t, leader.cluster, last)

		_, index, err := p.Wait()
		require.NoError(t, err)
		require.Equal(t, index, leader.lastDurableIndex())
		leader.cluster.requireConverged(index)
	})
}

func TestE1_FailedWriteCommitsNothing(t *testing.T) {
	withSlowLogs(t, 2, func(t *testing.T, leader *testNode, _ []*testNode, last uint64) {
		leader.slowLog().failSlowWrite.Store(true)
		proposeWithSlowWrite(leader)
		require.Contains(t, <-leader.haltReasons, "input/output error")
		sleep(settleTime)
		requireCommitted(t, leader.cluster, last)
	})
}

func TestE2_SingleVoterSyncsBeforeCommit(t *testing.T) {
	withSlowLogs(t, 2, func(t *testing.T, leader *testNode, others []*testNode, last uint64) {
		require.NoError(t, leader.raft.DemoteVoter(t.Context(), others[0].name, anyIndex))
		proposeWithSlowWrite(leader)
		require.Equal(t, last+1, leader.raft.CommitIndex())
	})
}

func TestE3_MembershipChangeSyncsBeforeCommit(t *testing.T) {
	withSlowLogs(t, 2, func(t *testing.T, leader *testNode, others []*testNode, last uint64) {
		leader.slowLog().delayNextWrite.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), settleTime)
		defer cancel()
		require.ErrorIs(t, leader.raft.DemoteVoter(ctx, others[0].name, anyIndex), raftwire.ErrUnknownOutcome)
		requireCommitted(t, leader.cluster, last)
		sleep(slowWriteDelay)
	})
}

func TestE4_FollowerSyncsBeforeAck(t *testing.T) {
	withSlowLogs(t, 2, func(t *testing.T, leader *testNode, others []*testNode, last uint64) {
		others[0].slowLog().delayNextWrite.Store(true)
		leader.raft.Propose([]byte("x"))
		sleep(settleTime)
		requireCommitted(t, leader.cluster, last)
	})
}

func TestE5_LeaderSyncsBeforeItEntersALaterTerm(t *testing.T) {
	withSlowLogs(t, 3, func(t *testing.T, leader *testNode, others []*testNode, last uint64) {
		term := leader.raft.Term()
		proposeWithSlowWrite(leader)
		require.NoError(t, others[0].raft.Campaign())
		sleep(settleTime)
		require.True(t, others[0].raft.IsLeader())
		require.False(t, leader.raft.IsLeader())
		require.Equal(t, term, leader.raft.Term())
		require.Equal(t, last, leader.machine.lastIndex())
		leader.cluster.requireConverged(leader.cluster.propose("later"))
	})
}

func TestE6_LogOperationsWaitForBackgroundWrite(t *testing.T) {
	for name, use := range map[string]func(*raftwire.Raft) error{
		"the next entry": func(r *raftwire.Raft) error { r.Propose([]byte("next")); sleep(slowWriteDelay); return nil },
		"a compaction":   func(r *raftwire.Raft) error { return r.Snapshot(context.Background()) },
		"a shutdown":     func(r *raftwire.Raft) error { return r.Shutdown(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			withSlowLogs(t, 3, func(t *testing.T, leader *testNode, _ []*testNode, last uint64) {
				proposeWithSlowWrite(leader)
				require.NoError(t, use(leader.raft))
				require.False(t, leader.slowLog().wasChangedDuringWrite.Load())
				require.Greater(t, leader.lastDurableIndex(), last)
			})
		})
	}
}
