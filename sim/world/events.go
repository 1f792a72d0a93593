package world

import (
	"strings"

	"github.com/hashicorp/raft"

	"lockstep/chaos/fault"
	"lockstep/linearizability/history"
	"lockstep/nodes/group/raftwire"
	"lockstep/sim/monitors/serving"
	"lockstep/sim/sandbox"
)

// reportingLogStore reports log writes to the nemesis. It detects elections and membership changes when the
// leader stores the entry, before it is replicated.
type reportingLogStore struct {
	raft.LogStore
	node    *nodeMachine
	sandbox *sandbox.Sandbox
}

var _ raft.MonotonicLogStore = (*reportingLogStore)(nil)

// IsMonotonic implements raft.MonotonicLogStore.
func (l *reportingLogStore) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// StoreLogs implements raft.LogStore.
func (l *reportingLogStore) StoreLogs(entries []*raft.Log) error {
	if !l.sandbox.IsClosed() {
		l.node.world.deps.Monitors.WithServingMonitor(func(m *serving.Monitor) { m.ObserveLogWrite(l.node.name, entries) })
	}
	if entries[0].Type == raft.LogCommand && l.node.raftStatus().State == raftwire.StateLeader {
		l.node.world.nemesis.ReportEvent(fault.EventAppendingLog, l.node.name)
	}
	if err := l.LogStore.StoreLogs(entries); err != nil {
		return err
	}
	for _, e := range entries {
		if event := l.observeStoredEntry(e); event != 0 {
			l.node.world.nemesis.ReportEvent(event, l.node.name)
		}
	}
	return nil
}

// DeleteRange implements raft.LogStore.
func (l *reportingLogStore) DeleteRange(first, last uint64) error {
	if end, err := l.LastIndex(); err == nil && last >= end {
		l.node.world.nemesis.ReportEvent(fault.EventDiscardingLog, l.node.name)
	}
	return l.LogStore.DeleteRange(first, last)
}

// reportingStableStore reports term changes and votes to the nemesis.
type reportingStableStore struct {
	raft.StableStore
	node *nodeMachine
}

// Set implements raft.StableStore.
func (s reportingStableStore) Set(key, value []byte) error {
	n := s.node
	if process := n.currentProcess(); string(key) == "CurrentTerm" && process != nil && len(process.Members()) == 0 {
		n.world.nemesis.ReportEvent(fault.EventJoining, n.name)
	}
	if string(key) == "lockstep.vote" && n.raftStatus().State == raftwire.StateCandidate {
		n.world.nemesis.ReportEvent(fault.EventCampaigning, n.name)
	}
	err := s.StableStore.Set(key, value)
	if string(key) == "lockstep.vote" {
		n.world.nemesis.ReportEvent(fault.EventVoted, n.name)
	}
	return err
}

// raftStatus returns the node's Raft status, or the zero value if the node is down.
func (n *nodeMachine) raftStatus() (status raftwire.Status) {
	if process := n.currentProcess(); process != nil {
		status, _ = process.RaftStatus()
	}
	return status
}

// observeStoredEntry returns the nemesis event triggered by storing e, or 0. If the node is the leader, it also
// records the membership in the history.
func (l *reportingLogStore) observeStoredEntry(e *raft.Log) fault.Event {
	if e.Type != raft.LogNoop && e.Type != raft.LogConfiguration {
		return 0
	}
	process := l.node.currentProcess()
	if process == nil {
		return 0
	}
	if status, _ := process.RaftStatus(); status.State != raftwire.StateLeader {
		return 0
	}
	l.node.world.deps.Recorder.Record(membersAfterEntry(e, process.Members()))
	l.node.world.markReplacedNodes(e, process.Members())
	if e.Type == raft.LogNoop {
		return fault.EventElected
	}
	voterDelta := 0
	for _, s := range raft.DecodeConfiguration(e.Data).Servers {
		if s.Suffrage == raft.Voter {
			voterDelta++
		}
	}
	for _, s := range process.Members() { // Raft adopts the new configuration after this call
		if s.IsVoter {
			voterDelta--
		}
	}
	return map[int]fault.Event{1: fault.EventVoterAdded, -1: fault.EventVoterRemoved}[voterDelta]
}

// membersAfterEntry returns the leader's membership after it stores e.
func membersAfterEntry(e *raft.Log, before []raftwire.Server) history.Members {
	members := history.Members{Term: e.Term}
	add := func(node string, voter bool) {
		if voter {
			members.Voters = append(members.Voters, node)
		} else {
			members.Nonvoters = append(members.Nonvoters, node)
		}
	}
	if e.Type != raft.LogConfiguration {
		for _, s := range before {
			add(s.Node, s.IsVoter)
		}
		return members
	}
	for _, s := range raft.DecodeConfiguration(e.Data).Servers {
		add(string(s.ID), s.Suffrage == raft.Voter)
	}
	return members
}

// markReplacedNodes marks a node as replaced if its replacement is a voter as of entry e. A replaced
// node is expected to step down if it is the leader.
func (w *World) markReplacedNodes(e *raft.Log, before []raftwire.Server) {
	replaced := map[string]bool{}
	if e.Type == raft.LogConfiguration {
		for _, s := range raft.DecodeConfiguration(e.Data).Servers {
			_, old, _ := strings.Cut(string(s.Address), "=")
			replaced[old] = s.Suffrage == raft.Voter
		}
	} else {
		for _, s := range before {
			replaced[s.ReplacesNode] = s.IsVoter
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	deposed := e.Term < w.latestTerm()
	for _, n := range w.nodes {
		if isReplaced := replaced[n.name] || n.isReplaced && deposed; isReplaced != n.isReplaced {
			n.isReplaced = isReplaced
			w.deps.Recorder.Record(history.Impairment{Name: n.name, Type: "replacement", Ended: !isReplaced})
		}
	}
}

type clientActivityReporter struct {
	history.Recorder
	client *clientMachine
}

var faultEventsByOperation = map[history.Operation]fault.Event{
	history.OpOpenSession: fault.EventOpeningSession, history.OpConvert: fault.EventConverting,
	history.OpAcquire: fault.EventAcquiring, history.OpAcquireLease: fault.EventAcquiring, history.OpAcquireKeys: fault.EventAcquiring,
	history.OpRelease: fault.EventReleasing, history.OpReleaseLease: fault.EventReleasing, history.OpDeleteKeys: fault.EventReleasing,
}

// Record implements history.Recorder.
func (r clientActivityReporter) Record(e history.Event) {
	r.Recorder.Record(e)
	report := func(happened bool, event fault.Event) {
		if happened {
			r.client.world.nemesis.ReportEvent(event, r.client.name)
		}
	}
	switch e := e.(type) {
	case history.Call:
		event, found := faultEventsByOperation[e.Operation]
		report(found, event)
	case history.Response:
		report(e.Result.Kind == history.ResultQueued, fault.EventRequestQueued)
	case history.ValidityCheck:
		report(e.Held, fault.EventHoldingGrant)
	case history.Session:
		report(e.State == history.SessionJeopardy, fault.EventJeopardy)
	}
}
