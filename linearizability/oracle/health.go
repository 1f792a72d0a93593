package oracle

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// healthTracker tracks impaired machines and links in a simulated run. Oracles use it to tolerate only
// failures that an injected fault can explain. The zero value is ready for use.
type healthTracker struct {
	// impairedUntil is the end time of each impairment, or ongoingImpairmentEnd if it is active.
	impairedUntil map[impairmentKey]time.Duration
	// members is the Raft configuration reported by the most recent leader.
	members history.Members
}

// impairmentKey identifies a fault on a machine or, if peer is set, on the link between two machines.
type impairmentKey struct{ machine, peer, kind string }

const ongoingImpairmentEnd time.Duration = 1<<63 - 1

// Impairments inferred from events other than history.Impairment.
const (
	impairmentNotRunning = "not running"
	impairmentNoData     = "without data"
	impairmentTransfer   = "transferring"
)

// trackHealth processes one history event. If the event starts or ends an impairment, it returns that
// impairment.
func (h *healthTracker) trackHealth(l history.Line) (changed impairmentKey) {
	set := func(key impairmentKey, ended bool) {
		if h.impairedUntil == nil {
			h.impairedUntil = map[impairmentKey]time.Duration{}
		}
		changed, h.impairedUntil[key] = key, ongoingImpairmentEnd
		if ended {
			h.impairedUntil[key] = l.At
		}
	}
	endIfActive := func(key impairmentKey) {
		if h.impairedUntil[key] == ongoingImpairmentEnd {
			set(key, true /* ended */)
		}
	}
	switch e := l.Event.(type) {
	case history.Impairment:
		set(impairmentKey{e.Name, e.Receiver, e.Type}, e.Ended)
	case history.LeaderTransfer:
		set(impairmentKey{machine: e.OldLeader, kind: impairmentTransfer}, e.Ended)
	case history.Process:
		if l.At == 0 && e.Transition == history.ProcessStarted {
			break // initial startup is not a fault
		}
		if e.Transition == history.ProcessStarted {
			endIfActive(impairmentKey{machine: e.Name, kind: impairmentTransfer})
		}
		set(impairmentKey{machine: e.Name, kind: impairmentNotRunning}, e.Transition == history.ProcessStarted ||
			e.Transition == history.ProcessResumed)
	case history.DiskSwap:
		set(impairmentKey{machine: e.Name, kind: impairmentNoData}, false /* ended */)
	case history.Participation:
		if e.Activity == history.ParticipationApply {
			endIfActive(impairmentKey{machine: e.Name, kind: impairmentNoData})
		}
	case history.Members:
		if e.Term >= h.members.Term {
			h.members = e
		}
	case history.Epoch:
		h.members = history.Members{}
	}
	return changed
}

func (h *healthTracker) memberNames() []string {
	return slices.Concat(h.members.Voters, h.members.Nonvoters)
}

// isDown reports whether a process is dead or paused.
func (h *healthTracker) isDown(name string) bool {
	return h.impairedUntil[impairmentKey{machine: name, kind: impairmentNotRunning}] == ongoingImpairmentEnd
}

// healthySince reports whether the named machines and the links between them have been healthy
// since the given time.
func (h *healthTracker) healthySince(since time.Duration, names ...string) bool {
	for key, until := range h.impairedUntil {
		if until > since && key.peer == "" && slices.Contains(names, key.machine) {
			return false
		}
	}
	return h.linksHealthySince(since, names...)
}

func (h *healthTracker) linksHealthySince(since time.Duration, names ...string) bool {
	for key, until := range h.impairedUntil {
		if until > since && slices.Contains(names, key.machine) && slices.Contains(names, key.peer) {
			return false
		}
	}
	return true
}

func (i impairmentKey) affectsAny(names []string) bool {
	return slices.Contains(names, i.machine) && (i.peer == "" || slices.Contains(names, i.peer))
}
