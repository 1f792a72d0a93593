package world

import (
	"encoding/binary"
	"hash/fnv"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/chaos/fault"
	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/nodes"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/replica"
	"lockstep/sim/monitors/serving"
	"lockstep/sim/sandbox"
)

// applyObserver observes every entry that a node's process applies. The world records each entry once.
type applyObserver struct {
	node                          *nodeMachine
	sandbox                       *sandbox.Sandbox
	firstVoteOnce, firstApplyOnce sync.Once
}

var _ replica.ApplySink = (*applyObserver)(nil)

// OnApply implements replica.ApplySink.
func (o *applyObserver) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	if o.sandbox.IsClosed() {
		return // a crashed process has no effects
	}
	w, index := o.node.world, a.Entry.Index
	o.firstApplyOnce.Do(func() {
		w.deps.Recorder.Record(history.Participation{
			Name: o.node.name, Activity: history.ParticipationApply, Cluster: o.node.clusterID(), Term: a.Entry.Term, Index: index,
		})
	})
	if o.node.isIntruder {
		return
	}
	if lag := time.Duration(o.node.applyDelay.Load()); lag > 0 {
		defer time.Sleep(lag) //nolint:forbidigo // runs in virtual time
	}
	checker := w.deps.Monitors
	checker.CheckEntryApply(o.node.name, a.Entry, batchChecksum(a.Entry))
	checker.CheckAppliedState(o.node.name, e)
	w.mu.Lock()
	defer w.mu.Unlock()
	o.node.cacheStateSummary(e)
	checker.WithServingMonitor(func(m *serving.Monitor) { m.ObserveApplied(o.node.name, e, a, o.node.voters) })
	o.node.hasJoined = true // applying an entry implies contact with a leader
	if index <= w.lastRecordedLogIndex {
		return // recorded by another node, or by this one before a restart
	}
	w.lastRecordedLogIndex = index
	wasActive := w.routeTable.Active
	entry := w.toHistoryEntry(e, a)
	w.trackAdminSettings(e, entry, wasActive)
	w.saveBackupIfDue(o.node, e, entry)
	w.deps.Recorder.Record(entry)
	checker.RecordLogEntry(e.Epoch(), entry)
	if e.ClusterVersion() > w.clusterVersion {
		w.clusterVersion = e.ClusterVersion()
		checker.CheckVersionUpgrade(o.node.name, a.Entry, w.clusterVersion, w.oldVersionMembers(o.node.process))
	}
	for i, c := range a.Entry.Commands {
		becomeLeader, ok := c.(*engine.BecomeLeader)
		if _, becameLeader := a.Outcome.Results[i].(*engine.BecameLeader); ok && becameLeader {
			checker.RecordBecomeLeader(o.node.name, becomeLeader.Node, becomeLeader.Term)
			w.deps.Recorder.Record(history.Role{Node: becomeLeader.Node, Term: becomeLeader.Term, Leader: true, Serving: true})
		}
		if c.Kind() == engine.KindUnresponsive {
			w.nemesis.ReportEvent(fault.EventSessionUnresponsive, "")
		}
	}
}

// oldVersionMembers queries the applying process because w.isVoterByMember may be stale. The caller
// holds world.mu.
func (w *World) oldVersionMembers(process *nodes.Node) (names []string) {
	for _, n := range w.nodes {
		if !n.runsOldVersion || process == nil {
			continue
		}
		for _, member := range process.Members() {
			if member.Node == n.name {
				names = append(names, n.name)
			}
		}
	}
	return names
}

// OnRestore implements replica.ApplySink.
func (o *applyObserver) OnRestore(e *engine.Engine) {
	if o.sandbox.IsClosed() || o.node.isIntruder {
		return
	}
	o.node.world.deps.Monitors.CheckRestoredState(o.node.name, e)
	o.node.world.mu.Lock()
	defer o.node.world.mu.Unlock()
	o.node.cacheStateSummary(e)
}

// wrapStores wraps the stores so that the simulator can observe writes.
func (o *applyObserver) wrapStores(stores raftwire.Stores) raftwire.Stores {
	if !o.node.isIntruder {
		stores = o.node.world.deps.Monitors.WrapStores(o.node.name, stores, o.node.disk.DurableView())
		stores.Log = &reportingLogStore{stores.Log, o.node, o.sandbox}
		stores.Stable = reportingStableStore{stores.Stable, o.node}
	}
	stores.Stable = &voteRecordingStore{stores.Stable, o}
	return stores
}

// voteRecordingStore observes the votes that a process casts. raftwire writes a vote as the term followed by
// the candidate.
type voteRecordingStore struct {
	raft.StableStore
	observer *applyObserver
}

// Set implements raft.StableStore.
func (s *voteRecordingStore) Set(key, value []byte) error {
	if w := s.observer; string(key) == "lockstep.vote" && len(value) > 8 && !w.sandbox.IsClosed() {
		w.firstVoteOnce.Do(func() {
			w.node.world.deps.Recorder.Record(history.Participation{
				Name: w.node.name, Activity: history.ParticipationVote, Term: binary.BigEndian.Uint64(value),
			})
		})
	}
	return s.StableStore.Set(key, value)
}

// currentProcess returns the current process, or nil.
func (n *nodeMachine) currentProcess() *nodes.Node {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	return n.process
}

// voters returns the voters in the latest configuration of the current process. The caller holds world.mu.
func (n *nodeMachine) voters() (names []string) {
	if n.process == nil {
		return nil
	}
	for _, member := range n.process.Members() {
		if member.IsVoter {
			names = append(names, member.Node)
		}
	}
	return names
}

func (n *nodeMachine) clusterID() string {
	process := n.currentProcess()
	if process == nil {
		return ""
	}
	return process.ClusterID()
}

// cacheStateSummary caches a summary of the node's state. The caller holds world.mu.
func (n *nodeMachine) cacheStateSummary(e *engine.Engine) {
	counts := e.Counts()
	n.appliedIndex = e.Index()
	// Values are not leaks.
	n.objectCounts = history.RemainingCounts{Sessions: counts.Sessions, Locks: counts.LockRecords - counts.Values, Waiters: counts.Waiters}
}

func batchChecksum(e engine.Entry) uint64 {
	h := fnv.New64a()
	h.Write(engine.AppendBatch(nil, e.Batch))
	return h.Sum64()
}
