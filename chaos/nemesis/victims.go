package nemesis

import (
	"time"

	"lockstep/chaos/fault"
)

// VictimCounts counts the processes affected by faults. The outer key is the fault kind, and the inner key
// is the role and activity, such as "follower receiving-snapshot".
type VictimCounts map[string]map[string]int

// Add increases the count for the given fault kind and victim by n.
func (v VictimCounts) Add(kind, victim string, n int) {
	if v[kind] == nil {
		v[kind] = map[string]int{}
	}
	v[kind][victim] += n
}

// recentEvent is a process's most recent event. It is considered current for recentEventWindow.
type recentEvent struct {
	event   fault.Event
	firedAt time.Duration
}

const recentEventWindow = 100 * time.Millisecond

// describeProcesses returns each process's role and activity just before a fault is injected. The
// source's activity is the trigger. It returns nil if the target does not report events.
func (n *Nemesis) describeProcesses(target fault.Target, trigger fault.Event, source string) map[string]string {
	if !target.Capabilities().Has(fault.CanReportEvents) {
		return nil
	}
	states, leader, now := map[string]string{}, target.Leader(), target.Now()
	for _, s := range target.Nodes() {
		states[s.Name] = roleOf(s, leader)
	}
	for _, c := range target.Clients() {
		states[c.Name] = "client"
	}
	n.triggers.mu.Lock()
	defer n.triggers.mu.Unlock()
	for name := range states {
		switch last, found := n.triggers.lastEventByProcess[name]; {
		case name == source:
			states[name] += " " + trigger.String()
		case found && now-last.firedAt <= recentEventWindow:
			states[name] += " " + last.event.String()
		}
	}
	return states
}

func roleOf(s fault.NodeState, leader string) string {
	switch {
	case !s.Running || s.Paused:
		return "down"
	case s.Name == leader:
		return "leader"
	case !s.IsMember || !s.HasJoined:
		return "starting"
	case !s.IsVoter:
		return "nonvoter"
	default:
		return "follower"
	}
}
