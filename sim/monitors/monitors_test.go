package monitors

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
)

// syncedDisk is a fully synced disk in cluster "c". Its ID is the node name.
type syncedDisk string

func (d syncedDisk) StableValue(key string) []byte {
	if key != storeKeyIdentity {
		return nil
	}
	return []byte(`{"disk":"` + d + `","cluster":"c"}12345`)
}
func (syncedDisk) UnsyncedLogSegment() string     { return "" }
func (syncedDisk) UnsyncedSnapshot(string) string { return "" }

func newMonitoredLog(i *Checker, node string, log raft.LogStore) raft.LogStore {
	return i.WrapStores(node, raftwire.Stores{Log: log, Snapshots: raft.NewInmemSnapshotStore()}, syncedDisk(node)).Log
}

func newEntry(index, term uint64, data string) *raft.Log {
	return &raft.Log{Index: index, Term: term, Data: []byte(data)}
}

func newVotersEntry(index, term uint64, nodes ...string) *raft.Log {
	var c raft.Configuration
	for _, name := range nodes {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(name), Address: raft.ServerAddress(name + "#" + name)})
	}
	return &raft.Log{Type: raft.LogConfiguration, Index: index, Term: term, Data: append(raft.EncodeConfiguration(c), "checksum"...)}
}

// testCluster is a cluster of three voters. Its leader n1 has stored entry 2 of term 2.
type testCluster struct {
	*Checker
	t          *testing.T
	logsByNode map[string]raft.LogStore
}

func newTestCluster(t *testing.T, disabledOracles ...string) testCluster {
	t.Helper()
	c, names := testCluster{New(disabledOracles...), t, map[string]raft.LogStore{}}, []string{"n1", "n2", "n3"}
	c.SetClusterNodes(names)
	for _, name := range names {
		c.logsByNode[name] = newMonitoredLog(c.Checker, name, raft.NewInmemStore())
	}
	for _, name := range names {
		c.storeEntry(name, newVotersEntry(1, 1, names...))
	}
	c.electLeader("n1", 2, "n2")
	c.storeEntry("n1", newEntry(2, 2, "a"))
	return c
}

func (c testCluster) storeEntry(node string, e *raft.Log) {
	require.NoError(c.t, c.logsByNode[node].StoreLog(e))
}

func (c testCluster) electLeader(node string, term uint64, voter string) {
	n := c.raft.nodes[node]
	n.term = term
	c.observeVoteStored(n, voteKey{term, node})
	n.recordSuccessResponse(voter, raftMessage{kind: raftMsgVote, term: term})
	c.checkLeaderClaim(n, term)
}

// ackEntry delivers a follower's acknowledgment of entry 2 to n1.
func (c testCluster) ackEntry(follower string, term uint64) {
	c.raft.nodes["n1"].recordSuccessResponse(follower, raftMessage{kind: raftMsgAppend, term: term, lastEntry: entryID{2, 2}})
}

func (c testCluster) applyEntry(node string, index, term uint64) {
	c.CheckEntryApply(node, engine.Entry{Index: index, Term: term}, 1 /* checksum */)
}

// These cases simulate bugs in the Raft library, which our mutants cannot produce.
func TestRaftRulesDetectViolations(t *testing.T) {
	for _, test := range []struct {
		name, rule string
		run        func(c testCluster)
	}{
		{"two leaders of a term", "OneLeaderPerTerm", func(c testCluster) { c.electLeader("n3", 2, "n2") }},
		{"a non-member's vote counts", "OneLeaderPerTerm", func(c testCluster) { c.electLeader("n3", 3, "n4") }},
		{"two entries at one place", "LogsMatch", func(c testCluster) { c.storeEntry("n2", newEntry(2, 2, "b")) }},
		{"a non-member's copy counts", "CommittedEntriesAreDurable", func(c testCluster) {
			c.ackEntry("n4", 2)
			c.applyEntry("n1", 2, 2)
		}},
		{"copies of an earlier term's entry count", "CommittedEntriesAreDurable", func(c testCluster) {
			c.electLeader("n1", 3, "n2")
			c.storeEntry("n1", newEntry(3, 3, "b"))
			c.ackEntry("n2", 3)
			c.applyEntry("n1", 2, 2)
		}},
		{"another entry is applied", "StateMachineSafety", func(c testCluster) {
			c.ackEntry("n2", 2)
			c.applyEntry("n3", 2, 3)
		}},
		{"a state goes back", "StateNeverRegresses", func(c testCluster) {
			c.ackEntry("n2", 2)
			c.applyEntry("n1", 2, 2)
			c.applyEntry("n1", 1, 1)
		}},
		{"a leader lacks a committed entry", "CommittedEntriesSurvive", func(c testCluster) {
			c.ackEntry("n2", 2)
			c.electLeader("n3", 3, "n2")
		}},
		{"a committed entry is deleted", "CommittedEntriesSurvive", func(c testCluster) {
			c.ackEntry("n2", 2)
			c.electLeader("n1", 3, "n2")
			require.NoError(c.t, c.logsByNode["n1"].DeleteRange(2, 2))
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newTestCluster(t)
			test.run(c)
			require.Len(t, c.Report().Findings, 1)
			assert.Contains(t, c.Report().Findings[0].String(), "protocol-rules: "+test.rule+": ")

			disabled := newTestCluster(t, "protocol-rules")
			test.run(disabled)
			assert.Empty(t, disabled.Report().Findings)
			assert.Zero(t, disabled.Report().CheckCountByOracle["protocol-rules"])
		})
	}
}

func TestUncommittedEntryMayBeReplaced(t *testing.T) {
	c := newTestCluster(t)
	c.electLeader("n2", 3, "n3")
	c.storeEntry("n2", newEntry(2, 3, "b"))
	c.raft.nodes["n1"].term = 3
	require.NoError(t, c.logsByNode["n1"].DeleteRange(2, 2))
	c.storeEntry("n1", newEntry(2, 3, "b"))
	assert.Empty(t, c.Report().Findings)
}

// A leader crashes after the first write of its term, before the store returns and before it has sent anything.
func TestEntryFromUnobservedLeaderMayBeReplicated(t *testing.T) {
	c := newTestCluster(t)
	disk := c.logsByNode["n2"].(monitoredLogStore).LogStore
	require.NoError(t, disk.StoreLog(newEntry(2, 3, "b")))
	newMonitoredLog(c.Checker, "n2", disk)
	c.storeEntry("n3", newEntry(2, 3, "b"))
	assert.Empty(t, c.Report().Findings)
}

func TestStartCountMustExceedTheOneSentToPeers(t *testing.T) {
	for name, c := range map[string]struct {
		// recipients holds the node that each successive process of n1 sends the same start count to.
		recipients []string
		isValid    bool
	}{
		"itself twice":             {[]string{"n1", "n1"}, true},
		"itself, then a peer":      {[]string{"n1", "n2"}, true},
		"a peer twice":             {[]string{"n2", "n2"}, false},
		"a peer, then only itself": {[]string{"n2", "n1"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			checker := New()
			for _, recipient := range c.recipients {
				newMonitoredLog(checker, "n1", raft.NewInmemStore())
				stream := peerStreamMonitor{checker: checker, node: checker.raft.nodes["n1"]}
				stream.node.ownDisk.StartCount, stream.streamEnd.PeerIdentity.Node = 1, recipient
				stream.observeHandshake(&lockstepv1.PeerHandshake{DiskId: "n1", StartCount: 1}, true /* isSent */)
			}
			findings := checker.Report().Findings
			if c.isValid {
				assert.Empty(t, findings)
				return
			}
			require.Len(t, findings, 1)
			assert.Contains(t, findings[0].Message, "IdentityIsDurable: n1 reported start count 1")
		})
	}
}

// A log whose configuration contains an unknown node belongs to another cluster.
func TestSingleHistoryDetectsForeignConfiguration(t *testing.T) {
	c := newTestCluster(t, "protocol-rules")
	c.storeEntry("n1", newVotersEntry(3, 2, "x1", "n1"))
	require.Len(t, c.Report().Findings, 1)
	assert.Equal(t,
		"single-history: NoForeignConfiguration: n1 stores a configuration with x1, at 3 of term 2, which is not a node of the cluster",
		c.Report().Findings[0].String())
}

// newReplicaEngine returns an engine that has applied only the given node's BecomeLeader entry.
func newReplicaEngine(node string) *engine.Engine {
	e := engine.New(engine.Config{Epoch: 1, Limits: engine.DefaultLimits()})
	e.Apply(engine.Entry{Index: 1, Term: 1, Batch: engine.Batch{
		Time:     engine.LogTime(1),
		Commands: []engine.Command{&engine.BecomeLeader{Node: node, Term: 1}},
	}})
	return e
}

func TestReplicaStateDetectsDivergence(t *testing.T) {
	i := New()
	i.SetEventCounter(func() uint64 { return 7 })
	i.CheckAppliedState("n1", newReplicaEngine("n1"))
	i.CheckAppliedState("n2", newReplicaEngine("n1"))
	require.Empty(t, i.Report().Findings)
	i.CheckAppliedState("n3", newReplicaEngine("n3"))
	i.CheckRestoredState("n4", newReplicaEngine("n4"))
	r := i.Report()
	require.Len(t, r.Findings, 2)
	for _, f := range r.Findings {
		assert.Regexp(t, "^replica-state: ReplicasHaveEqualStates: state mismatch at index 1:", f.String())
		assert.Equal(t, uint64(7), f.AfterSeq)
	}
	assert.Equal(t, uint64(4), r.CheckCountByOracle["replica-state"], "three comparisons, and a look at what was restored")
}

type pausingLogStore struct {
	raft.LogStore
	enteredCh, resumeCh chan struct{}
}

func (s pausingLogStore) GetLog(index uint64, e *raft.Log) error {
	s.enteredCh <- struct{}{}
	<-s.resumeCh
	return s.LogStore.GetLog(index, e)
}

// The Checker must not block on a process that is paused during a log read.
func TestProcessPausedInStoreDoesNotBlock(t *testing.T) {
	i := New()
	log := pausingLogStore{raft.NewInmemStore(), make(chan struct{}), make(chan struct{})}
	require.NoError(t, log.StoreLog(newEntry(1, 1, "a")))
	opened := make(chan raft.LogStore)
	go func() { opened <- newMonitoredLog(i, "n1", log) }()
	<-log.enteredCh
	i.RecordReportedTerm("n2", 1)
	close(log.resumeCh)
	<-opened
	assert.True(t, i.raft.nodes["n1"].hasEntry(entryID{1, 1}))
}

func TestShutdownMayOnlyFailWithInjectedCorruption(t *testing.T) {
	for name, tc := range map[string]struct {
		corruptNode string
		err         error
		findings    int
	}{
		"the corruption is reported": {"n1", raftwire.ErrCorrupt, 0},
		"another disk was corrupted": {"n2", raftwire.ErrCorrupt, 1},
		"an unrelated error":         {"n1", errors.New("still running"), 1},
	} {
		c := newTestCluster(t)
		c.RecordDiskCorruption(tc.corruptNode)
		c.CheckShutdown("n1", 0, tc.err)
		assert.Len(t, c.Report().Findings, tc.findings, name)
	}
}

func TestHaltCausesDoNotDependOnWording(t *testing.T) {
	c := newTestCluster(t)
	c.CheckHalt("n1", &raftwire.StoreError{Err: raftwire.ErrDiskStalled}, FaultHistory{WasDelayed: true})
	assert.Empty(t, c.Report().Findings)
	c.CheckHalt("n1", errors.New(raftwire.ErrDiskStalled.Error()), FaultHistory{WasDelayed: true})
	assert.Len(t, c.Report().Findings, 1)
}

func TestStaleLastIndexHaltRequiresLongerDeletedLog(t *testing.T) {
	for snapshotIndex, findings := range map[uint64]int{1: 0, 2: 1} {
		c := newTestCluster(t)
		n := c.raft.nodes["n1"]
		clear(n.log)
		n.snapshotLastEntry = entryID{snapshotIndex, 3}
		c.CheckHalt("n1", raftwire.ErrStaleLastIndex, FaultHistory{})
		assert.Len(t, c.Report().Findings, findings, "snapshot at %d", snapshotIndex)
	}
}
