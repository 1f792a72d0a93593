package raftwire_test

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/disk"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/transport"
)

type faultyStore struct {
	*memstore.Store
	writeErr atomic.Pointer[error]
	stallCh  atomic.Pointer[chan struct{}]
}

func (s *faultyStore) StoreLog(e *raft.Log) error { return s.StoreLogs([]*raft.Log{e}) }

func (s *faultyStore) StoreLogs(entries []*raft.Log) error {
	if stall := s.stallCh.Load(); stall != nil {
		<-*stall
	}
	if err := s.writeErr.Load(); err != nil {
		return *err
	}
	return s.Store.StoreLogs(entries)
}

// useFaultyStore gives a node a disk that breaks on demand. It takes effect at the node's next start.
func (n *testNode) useFaultyStore() *faultyStore {
	s := &faultyStore{Store: memstore.New()}
	n.openStores = func() (raftwire.Stores, func()) {
		return raftwire.Stores{Log: s, Stable: s, Snapshots: s}, func() {}
	}
	return s
}

// withFaultyDisks is like withCluster, but lets the test inject disk failures.
func withFaultyDisks(t *testing.T, f func(t *testing.T, c *testCluster, disks map[*testNode]*faultyStore)) {
	t.Helper()
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		disks := make(map[*testNode]*faultyStore)
		for _, n := range c.runningNodes() {
			n.stop()
			disks[n] = n.useFaultyStore()
		}
		c.startAll()
		f(t, c, disks)
	})
}

func TestU8_DiskFailureHaltsWithoutDataLoss(t *testing.T) {
	for name, broken := range map[string]error{"full": syscall.ENOSPC, "sync failed": syscall.EIO} {
		for role, pick := range map[string]func(c *testCluster) *testNode{
			"leader": (*testCluster).waitForLeader, "follower": (*testCluster).anyFollower,
		} {
			t.Run(name+" at the "+role, func(t *testing.T) {
				withFaultyDisks(t, func(t *testing.T, c *testCluster, disks map[*testNode]*faultyStore) {
					c.proposeMany("kept", 10)
					victim := pick(c)
					leader := c.waitForLeader()
					disks[victim].writeErr.Store(&broken)
					p := leader.raft.Propose([]byte("perhaps"))
					reason := <-victim.haltReasons
					require.Contains(t, reason, broken.Error())
					require.Contains(t, reason, "outcome is unknown")
					victim.crash()
					if _, _, err := p.Wait(); role == "leader" {
						require.ErrorIs(t, err, raftwire.ErrUnknownOutcome)
					} else {
						require.NoError(t, err, "the other two are a majority")
					}
					disks[victim].writeErr.Store(nil)
					c.propose("meanwhile")
					victim.start()
					c.requireConverged(c.propose("after"))
					require.True(t, victim.machine.hasApplied("kept 9"))
					require.True(t, victim.machine.hasApplied("meanwhile"))
				})
			})
		}
	}
}

func TestU5_DiskStallEndsLeadership(t *testing.T) {
	withFaultyDisks(t, func(t *testing.T, c *testCluster, disks map[*testNode]*faultyStore) {
		c.propose("kept")
		victim := c.waitForLeader()
		stall := make(chan struct{})
		disks[victim].stallCh.Store(&stall)
		begun := monoClock.Now()
		p := victim.raft.Propose([]byte("perhaps"))
		require.Contains(t, <-victim.haltReasons, "disk is stalled")
		require.Equal(t, raftwire.DefaultConfig().DiskWriteTimeout, monoClock.Since(begun))
		// Simulate the process exiting, so that the write never completes and cannot commit the entry.
		c.net.Crash(victim.name)
		disks[victim].writeErr.Store(new(error(syscall.EIO)))
		disks[victim].stallCh.Store(nil)
		close(stall)
		victim.stop()
		_, _, err := p.Wait()
		require.ErrorIs(t, err, raftwire.ErrUnknownOutcome)
		disks[victim].writeErr.Store(nil)
		c.propose("meanwhile")
		victim.start()
		c.requireConverged(c.propose("after"))
		require.True(t, victim.machine.hasApplied("kept"))
	})
}

func TestU9_AbandonedStreamsAreReset(t *testing.T) {
	withFaultyDisks(t, func(t *testing.T, c *testCluster, disks map[*testNode]*faultyStore) {
		follower, leader := c.anyFollower(), c.waitForLeader()
		usual := follower.peers.Stats().Streams
		stall := make(chan struct{})
		disks[follower].stallCh.Store(&stall)
		c.propose("x")
		// Wait long enough for several heartbeats to time out.
		sleep(8 * time.Second)
		require.True(t, leader.raft.IsLeader())
		disks[follower].stallCh.Store(nil)
		close(stall)
		c.requireConverged(c.propose("y"))
		sleep(time.Second)
		require.LessOrEqual(t, follower.peers.Stats().Streams, usual+2)
	})
}

func TestU5_ShortStallIsSurvived(t *testing.T) {
	withFaultyDisks(t, func(t *testing.T, c *testCluster, disks map[*testNode]*faultyStore) {
		follower := c.anyFollower()
		stall := make(chan struct{})
		disks[follower].stallCh.Store(&stall)
		c.propose("x")
		sleep(5 * time.Second)
		disks[follower].stallCh.Store(nil)
		close(stall)
		c.requireConverged(c.propose("y"))
		require.Empty(t, follower.haltReasons)
	})
}

func TestU8_CorruptEntryHaltsOnRead(t *testing.T) {
	withFaultyDisks(t, func(t *testing.T, c *testCluster, disks map[*testNode]*faultyStore) {
		behind := c.anyFollower()
		convergedIndex := c.propose("rotten")
		c.requireConverged(convergedIndex)
		behind.crash()
		c.proposeMany("more than memory keeps", raftwire.EntryCacheSize+10)
		leader := c.waitForLeader()
		for _, n := range c.runningNodes() {
			require.True(t, disks[n].CorruptEntry(convergedIndex+1, func(e *raft.Log) { e.Data[0] ^= 0x40 }))
		}
		behind.start()
		require.Contains(t, <-leader.haltReasons, fmt.Sprintf("entry %d is damaged", convergedIndex+1))
	})
}

func TestMalformedFrameClosesOnlyItsStream(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		follower, leader := c.anyFollower(), c.waitForLeader()
		for i, c := range []struct {
			purpose transport.StreamPurpose
			frame   []byte
		}{
			{transport.PurposeRaft, []byte{0xff, 1, 2, 3}},
			{transport.PurposeRaft, nil},
			{transport.PurposeRaft, raftwire.EncodeVote(nil, &raft.RequestVoteRequest{})[:2]},
			// The maximum term would make further elections impossible.
			{transport.PurposeRaft, raftwire.EncodeVote(nil, &raft.RequestVoteRequest{Term: math.MaxUint64, LastLogTerm: math.MaxUint64})},
			{transport.PurposeRaft, raftwire.EncodeAppend(nil, &raft.AppendEntriesRequest{Term: math.MaxUint64})},
			{transport.PurposeBulk, raftwire.EncodeInstall(nil, &raft.InstallSnapshotRequest{Term: math.MaxUint64, SnapshotVersion: 1, Size: 1})},
			{transport.PurposeBulk, []byte("no head")},
			{transport.PurposeBulk, nil},
		} {
			out := follower.sendFrames(leader.name, c.purpose, c.frame)
			_, err := out.Read()
			require.ErrorIs(t, err, transport.ErrStreamReset)
			require.EqualValues(t, i+1, leader.raft.Stats().MalformedStreams)
		}
		snapshot := &raft.InstallSnapshotRequest{
			SnapshotVersion: 1, Term: leader.raft.Term() + 1, LastLogIndex: 1 << 40, LastLogTerm: 1, Size: 3,
			Configuration: raft.EncodeConfiguration(raft.Configuration{}), ConfigurationIndex: 1,
		}
		// The first snapshot is longer than announced, the second one shorter.
		for _, data := range []string{"four", "2"} {
			out := follower.sendFrames(leader.name, transport.PurposeBulk, raftwire.EncodeInstall(nil, snapshot), []byte(data), nil)
			out.Read()
		}
		c.requireConverged(c.propose("after"))
		for _, n := range c.runningNodes() {
			require.Empty(t, n.haltReasons)
		}
	})
}

func (c *testCluster) useRealDisks() {
	for _, n := range c.nodes {
		directory := c.t.TempDir()
		n.openStores = func() (raftwire.Stores, func()) {
			cfg := disk.DefaultConfig()
			cfg.Directory, cfg.SegmentSize, cfg.MinFreeBytes = directory, 64<<10, 0
			cfg.Identity = disk.Identity{Cluster: "c1", Node: n.name}
			d, err := disk.Open(cfg, newTestLogger())
			require.NoError(c.t, err)
			return d.RaftStores(), func() { require.NoError(c.t, d.Close()) }
		}
	}
}

func TestRestartFromDisk(t *testing.T) {
	withTunedCluster(t, 3, snapshotOften, func(t *testing.T, c *testCluster) {
		c.stopAll()
		c.useRealDisks()
		c.startAll()
		big := strings.Repeat("x", 3000)
		for round := range 3 {
			victim := c.waitForLeader()
			if round == 1 {
				victim = c.anyFollower()
			}
			victim.crash()
			last := c.proposeMany(fmt.Sprintf("%s round %d", big, round), 60)
			sleep(5 * time.Second)
			victim.start()
			c.requireConverged(last)
		}
		for _, n := range c.runningNodes() {
			n.crash()
		}
		c.startAll()
		c.requireConverged(c.propose("again"))
		for _, n := range c.runningNodes() {
			for round := range 3 {
				require.True(t, n.machine.hasApplied(fmt.Sprintf("%s round %d 59", big, round)))
			}
			require.Positive(t, n.raft.Stats().SnapshotIndex)
		}
	})
}

func TestOpenFailsAfterSnapshotIsLost(t *testing.T) {
	withTunedCluster(t, 1, snapshotOften, func(t *testing.T, c *testCluster) {
		c.proposeMany("x", 60)
		n := c.waitForLeader()
		c.waitUntil("the log begins later", func() bool { return n.raft.Stats().FirstIndex > 1 })
		n.stop()
		stores, _ := n.openStores()
		stores.Snapshots = memstore.New()
		_, err := raftwire.Open(n.config(), raftwire.Deps{
			Peers: n.peers, Stores: stores, StateMachine: new(recordingMachine), Clocks: testClocks(), Logger: newTestLogger(), Halt: func(error) {},
		})
		require.ErrorIs(t, err, raftwire.ErrLogGap)
		require.ErrorContains(t, err, "lockstep members replace")
	})
}

func TestOpenRejectsInvalidConfigAndDeps(t *testing.T) {
	_, err := raftwire.Open(raftwire.DefaultConfig(), raftwire.Deps{})
	require.ErrorContains(t, err, "Node is empty")
	cfg := raftwire.DefaultConfig()
	cfg.Node, cfg.Address = "n1", "n1:1"
	_, err = raftwire.Open(cfg, raftwire.Deps{})
	require.ErrorContains(t, err, "dependency is missing")
	for name, change := range map[string]func(*raftwire.Config){
		"heartbeat":       func(c *raftwire.Config) { c.HeartbeatTimeout = 0 },
		"election":        func(c *raftwire.Config) { c.ElectionTimeout = c.HeartbeatTimeout - 1 },
		"lease":           func(c *raftwire.Config) { c.LeaderLease = c.HeartbeatTimeout + 1 },
		"no lease":        func(c *raftwire.Config) { c.LeaderLease = 0 },
		"commit":          func(c *raftwire.Config) { c.CommitTimeout = 0 },
		"entries":         func(c *raftwire.Config) { c.MaxAppendEntries = 0 },
		"entry":           func(c *raftwire.Config) { c.MaxEntryBytes = 0 },
		"frame":           func(c *raftwire.Config) { c.MaxEntryBytes = transport.MaxFrameSize },
		"threshold":       func(c *raftwire.Config) { c.SnapshotThreshold = 0 },
		"interval":        func(c *raftwire.Config) { c.SnapshotInterval = 0 },
		"trailing":        func(c *raftwire.Config) { c.TrailingLogs = 0 },
		"call timeout":    func(c *raftwire.Config) { c.CallTimeout = 0 },
		"append timeout":  func(c *raftwire.Config) { c.AppendTimeout = 0 },
		"chunk timeout":   func(c *raftwire.Config) { c.SnapshotChunkTimeout = 0 },
		"restore timeout": func(c *raftwire.Config) { c.RestoreTimeout = 0 },
		"write deadline":  func(c *raftwire.Config) { c.DiskWriteTimeout = 0 },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := cfg
			require.NoError(t, cfg.Validate())
			change(&cfg)
			require.Error(t, cfg.Validate())
		})
	}
	require.False(t, errors.Is(err, raftwire.ErrLogGap))
}
