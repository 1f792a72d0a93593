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

// syncedMedium is a fully synced disk in cluster "c". Its ID is the node name.
type syncedMedium string

func (m syncedMedium) StableValue(key string) []byte {
	if key != keyIdentity {
		return nil
	}
	return []byte(`{"disk":"` + m + `","cluster":"c"}12345`)
}
func (syncedMedium) UnsyncedLogSegment() string     { return "" }
func (syncedMedium) UnsyncedSnapshot(string) string { return "" }

func watchLog(i *Checker, node string, log raft.LogStore) raft.LogStore {
	return i.Stores(node, raftwire.Stores{Log: log, Snapshots: raft.NewInmemSnapshotStore()}, syncedMedium(node)).Log
}

func entry(index, term uint64, data string) *raft.Log {
	return &raft.Log{Index: index, Term: term, Data: []byte(data)}
}

func votersEntry(index, term uint64, nodes ...string) *raft.Log {
	var c raft.Configuration
	for _, name := range nodes {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(name), Address: raft.ServerAddress(name + "#" + name)})
	}
	return &raft.Log{Type: raft.LogConfiguration, Index: index, Term: term, Data: append(raft.EncodeConfiguration(c), "checksum"...)}
}

// testCluster is a cluster of three voters. Its leader n1 has stored entry 2 of term 2.
type testCluster struct {
	*Checker
	t    *testing.T
	logs map[string]raft.LogStore
}

func newTestCluster(t *testing.T, silent ...string) testCluster {
	t.Helper()
	c, names := testCluster{New(silent...), t, map[string]raft.LogStore{}}, []string{"n1", "n2", "n3"}
	c.SetNodes(names)
	for _, name := range names {
		c.logs[name] = watchLog(c.Checker, name, raft.NewInmemStore())
	}
	for _, name := range names {
		c.store(name, votersEntry(1, 1, names...))
	}
	c.elect("n1", 2, "n2")
	c.store("n1", entry(2, 2, "a"))
	return c
}

func (c testCluster) store(node string, e *raft.Log) { require.NoError(c.t, c.logs[node].StoreLog(e)) }

func (c testCluster) elect(node string, term uint64, voter string) {
	n := c.raft.nodes[node]
	n.term = term
	c.voteStored(n, ballot{term, node})
	n.readsSuccess(voter, raftMessage{kind: raftVote, term: term})
	c.claimsTerm(n, term)
}

// confirm delivers a follower's acknowledgment of entry 2 to n1.
func (c testCluster) confirm(follower string, term uint64) {
	c.raft.nodes["n1"].readsSuccess(follower, raftMessage{kind: raftAppend, term: term, last: entryID{2, 2}})
}

func (c testCluster) apply(node string, index, term uint64) {
	c.ApplyingEntry(node, engine.Entry{Index: index, Term: term}, 1 /* sum */)
}

// These cases simulate bugs in the Raft library, which our mutants cannot produce.
func TestRaftCatches(t *testing.T) {
	for _, test := range []struct {
		name, rule string
		happens    func(c testCluster)
	}{
		{"two leaders of a term", "OneLeaderPerTerm", func(c testCluster) { c.elect("n3", 2, "n2") }},
		{"a non-member's vote counts", "OneLeaderPerTerm", func(c testCluster) { c.elect("n3", 3, "n4") }},
		{"two entries at one place", "LogsMatch", func(c testCluster) { c.store("n2", entry(2, 2, "b")) }},
		{"a non-member's copy counts", "CommittedIsDurable", func(c testCluster) {
			c.confirm("n4", 2)
			c.apply("n1", 2, 2)
		}},
		{"copies of an earlier term's entry count", "CommittedIsDurable", func(c testCluster) {
			c.elect("n1", 3, "n2")
			c.store("n1", entry(3, 3, "b"))
			c.confirm("n2", 3)
			c.apply("n1", 2, 2)
		}},
		{"another entry is applied", "StateMachineSafety", func(c testCluster) {
			c.confirm("n2", 2)
			c.apply("n3", 2, 3)
		}},
		{"a state goes back", "StateNeverGoesBack", func(c testCluster) {
			c.confirm("n2", 2)
			c.apply("n1", 2, 2)
			c.apply("n1", 1, 1)
		}},
		{"a leader lacks a committed entry", "CommittedStays", func(c testCluster) {
			c.confirm("n2", 2)
			c.elect("n3", 3, "n2")
		}},
		{"a committed entry is deleted", "CommittedStays", func(c testCluster) {
			c.confirm("n2", 2)
			c.elect("n1", 3, "n2")
			require.NoError(c.t, c.logs["n1"].DeleteRange(2, 2))
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newTestCluster(t)
			test.happens(c)
			require.Len(t, c.Report().Findings, 1)
			assert.Contains(t, c.Report().Findings[0].String(), "protocol-rules: "+test.rule+": ")

			silent := newTestCluster(t, "protocol-rules")
			test.happens(silent)
			assert.Empty(t, silent.Report().Findings)
			assert.Zero(t, silent.Report().Checks["protocol-rules"])
		})
	}
}

func TestUncommittedEntryMayBeReplaced(t *testing.T) {
	c := newTestCluster(t)
	c.elect("n2", 3, "n3")
	c.store("n2", entry(2, 3, "b"))
	c.raft.nodes["n1"].term = 3
	require.NoError(t, c.logs["n1"].DeleteRange(2, 2))
	c.store("n1", entry(2, 3, "b"))
	assert.Empty(t, c.Report().Findings)
}

// A leader crashes after the first write of its term, before the store returns and before it has sent anything.
func TestEntryOfAnUnnoticedLeaderMayBeCopied(t *testing.T) {
	c := newTestCluster(t)
	disk := c.logs["n2"].(watchedLog).LogStore
	require.NoError(t, disk.StoreLog(entry(2, 3, "b")))
	watchLog(c.Checker, "n2", disk)
	c.store("n3", entry(2, 3, "b"))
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
				watchLog(checker, "n1", raft.NewInmemStore())
				stream := nodeStream{checker: checker, node: checker.raft.nodes["n1"]}
				stream.node.identity.Start, stream.end.PeerIdentity.Node = 1, recipient
				stream.introduction(&lockstepv1.PeerHandshake{DiskId: "n1", StartCount: 1}, true /* own */)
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
func TestOneCatches(t *testing.T) {
	c := newTestCluster(t, "protocol-rules")
	c.store("n1", votersEntry(3, 2, "x1", "n1"))
	require.Len(t, c.Report().Findings, 1)
	assert.Equal(t,
		"single-history: LogsStayInTheirCluster: n1 stores a configuration with x1, at 3 of term 2, which is not a node of the cluster",
		c.Report().Findings[0].String())
}

// replica returns an engine that has applied only the given node's BecomeLeader entry.
func replica(node string) *engine.Engine {
	e := engine.New(engine.Config{Epoch: 1, Limits: engine.DefaultLimits()})
	e.Apply(engine.Entry{Index: 1, Term: 1, Batch: engine.Batch{
		Time:     engine.LogTime(1),
		Commands: []engine.Command{&engine.BecomeLeader{Node: node, Term: 1}},
	}})
	return e
}

func TestHashCatches(t *testing.T) {
	i := New()
	i.Follow(func() uint64 { return 7 })
	i.Applied("n1", replica("n1"))
	i.Applied("n2", replica("n1"))
	require.Empty(t, i.Report().Findings)
	i.Applied("n3", replica("n3"))
	i.Restored("n4", replica("n4"))
	r := i.Report()
	require.Len(t, r.Findings, 2)
	for _, f := range r.Findings {
		assert.Regexp(t, "^replica-state: ReplicasHaveEqualStates: state mismatch at index 1:", f.String())
		assert.Equal(t, uint64(7), f.AfterSeq)
	}
	assert.Equal(t, uint64(4), r.Checks["replica-state"], "three comparisons, and a look at what was restored")
}

// stoppedIn is a log whose process is paused while it reads an entry.
type stoppedIn struct {
	raft.LogStore
	entered, resumed chan struct{}
}

func (s stoppedIn) GetLog(index uint64, e *raft.Log) error {
	s.entered <- struct{}{}
	<-s.resumed
	return s.LogStore.GetLog(index, e)
}

// The Checker must not block on a process that is paused during a log read.
func TestProcessPausedInStoreDoesNotBlock(t *testing.T) {
	i := New()
	log := stoppedIn{raft.NewInmemStore(), make(chan struct{}), make(chan struct{})}
	require.NoError(t, log.StoreLog(entry(1, 1, "a")))
	opened := make(chan raft.LogStore)
	go func() { opened <- watchLog(i, "n1", log) }()
	<-log.entered
	i.InTerm("n2", 1)
	close(log.resumed)
	<-opened
	assert.True(t, i.raft.nodes["n1"].holds(entryID{1, 1}))
}

func TestHaltCausesDoNotDependOnWording(t *testing.T) {
	c := newTestCluster(t)
	c.Halted("n1", &raftwire.StoreError{Err: raftwire.ErrDiskStalled}, FaultHistory{Delayed: true})
	assert.Empty(t, c.Report().Findings)
	c.Halted("n1", errors.New(raftwire.ErrDiskStalled.Error()), FaultHistory{Delayed: true})
	assert.Len(t, c.Report().Findings, 1)
}
