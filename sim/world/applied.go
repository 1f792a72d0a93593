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

// applied observes every entry that a node's process applies. The world records each entry once.
type applied struct {
	node *node
	gate *sandbox.Sandbox
	// votes and applies record the process's first vote and first applied entry.
	votes, applies sync.Once
}

var _ replica.Sink = (*applied)(nil)

// OnApply implements replica.Sink.
func (s *applied) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	if s.gate.Closed() {
		return // a crashed process has no effects
	}
	w, index := s.node.world, a.Entry.Index
	s.applies.Do(func() {
		w.deps.Record.Record(history.Participation{
			Name: s.node.name, Activity: history.ParticipationApply, Cluster: s.node.clusterID(), Term: a.Entry.Term, Index: index,
		})
	})
	if s.node.intruder {
		return
	}
	if lag := time.Duration(s.node.lag.Load()); lag > 0 {
		defer time.Sleep(lag) //nolint:forbidigo // runs in virtual time
	}
	inside := w.deps.Monitors
	inside.ApplyingEntry(s.node.name, a.Entry, sumOf(a.Entry))
	inside.Applied(s.node.name, e)
	w.mu.Lock()
	defer w.mu.Unlock()
	s.node.saw(e)
	inside.Serving(func(m *serving.Monitor) { m.Applied(s.node.name, e, a, s.node.voters) })
	s.node.hasJoined = true // applying an entry implies contact with a leader
	if index <= w.entries {
		return // recorded by another node, or by this one before a restart
	}
	w.entries = index
	entry := w.entryOf(e, a)
	w.keepBackup(s.node, e, entry)
	w.deps.Record.Record(entry)
	inside.Logged(e.Epoch(), entry)
	if e.ClusterVersion() > w.clusterVersion {
		w.clusterVersion = e.ClusterVersion()
		inside.ClusterVersionRose(s.node.name, a.Entry, w.clusterVersion, w.oldMembers(s.node.process))
	}
	for i, c := range a.Entry.Commands {
		tracker, is := c.(*engine.BecomeLeader)
		if _, taken := a.Outcome.Results[i].(*engine.BecameLeader); is && taken {
			inside.LeaderBegan(s.node.name, tracker.Node, tracker.Term)
			w.deps.Record.Record(history.Role{Node: tracker.Node, Term: tracker.Term, Leader: true, Serving: true})
		}
		if c.Kind() == engine.KindUnresponsive {
			w.nemesis.Happened(fault.EventSilence, "")
		}
	}
}

// oldMembers returns the members that are running an older version. It queries the applying process
// because w.configuration may be stale. The caller holds world.mu.
func (w *World) oldMembers(asked *nodes.Node) (names []string) {
	for _, n := range w.nodes {
		if !n.old || asked == nil {
			continue
		}
		for _, member := range asked.Members() {
			if member.Node == n.name {
				names = append(names, n.name)
			}
		}
	}
	return names
}

// OnRestore implements replica.Sink.
func (s *applied) OnRestore(e *engine.Engine) {
	if s.gate.Closed() || s.node.intruder {
		return
	}
	s.node.world.deps.Monitors.Restored(s.node.name, e)
	s.node.world.mu.Lock()
	defer s.node.world.mu.Unlock()
	s.node.saw(e)
}

// stores wraps the stores so that the simulator can observe writes.
func (s *applied) stores(stores raftwire.Stores) raftwire.Stores {
	if !s.node.intruder {
		stores = s.node.world.deps.Monitors.Stores(s.node.name, stores, s.node.disk.DurableView())
		stores.Log = &eventLog{stores.Log, s.node, s.gate}
		stores.Stable = eventStable{stores.Stable, s.node}
	}
	stores.Stable = &stable{stores.Stable, s}
	return stores
}

// stable observes the votes that a process casts. raftwire writes a vote as the term followed by
// the candidate.
type stable struct {
	raft.StableStore
	seen *applied
}

// Set implements raft.StableStore.
func (s *stable) Set(key, value []byte) error {
	if w := s.seen; string(key) == "lockstep.vote" && len(value) > 8 && !w.gate.Closed() {
		w.votes.Do(func() {
			w.node.world.deps.Record.Record(history.Participation{
				Name: w.node.name, Activity: history.ParticipationVote, Term: binary.BigEndian.Uint64(value),
			})
		})
	}
	return s.StableStore.Set(key, value)
}

// current returns the current process, or nil.
func (n *node) current() *nodes.Node {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	return n.process
}

// voters returns the voters in the latest configuration of the current process. The caller holds world.mu.
func (n *node) voters() (names []string) {
	if n.process == nil {
		return nil
	}
	for _, member := range n.process.Members() {
		if member.Voter {
			names = append(names, member.Node)
		}
	}
	return names
}

// clusterID returns the cluster ID of the current process.
func (n *node) clusterID() string {
	process := n.current()
	if process == nil {
		return ""
	}
	return process.ClusterID()
}

// saw caches a summary of the node's state. The caller holds world.mu.
func (n *node) saw(e *engine.Engine) {
	counts := e.Counts()
	n.applied = e.Index()
	// Values are not leaks.
	n.left = history.RemainingCounts{Sessions: counts.Sessions, Locks: counts.LockRecords - counts.Values, Waiters: counts.Waiters}
}

func sumOf(e engine.Entry) uint64 {
	h := fnv.New64a()
	h.Write(engine.AppendBatch(nil, e.Batch))
	return h.Sum64()
}
