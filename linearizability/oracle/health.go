package oracle

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// health tracks impaired machines and links in a simulated run. Oracles use it to tolerate only
// failures that an injected fault can explain. The zero value is ready for use.
type health struct {
	// until is the end time of each impairment, or forever if it is still active.
	until map[impairment]time.Duration
	// members is the Raft configuration reported by the most recent leader.
	members history.Members
}

// impairment identifies a fault on a machine or, if to is set, on the link between two machines.
type impairment struct{ name, to, what string }

const forever time.Duration = 1<<63 - 1

// Impairments inferred from events other than history.Impairment.
const (
	notRunning   = "not running"
	withoutData  = "without data"
	transferring = "transferring"
)

// line processes one history event. If the event starts or ends an impairment, line returns that impairment.
func (h *health) line(l history.Line) (changed impairment) {
	set := func(i impairment, over bool) {
		if h.until == nil {
			h.until = map[impairment]time.Duration{}
		}
		changed, h.until[i] = i, forever
		if over {
			h.until[i] = l.At
		}
	}
	end := func(i impairment) {
		if h.until[i] == forever {
			set(i, true /* over */)
		}
	}
	switch e := l.Event.(type) {
	case history.Impairment:
		set(impairment{e.Name, e.Receiver, e.Type}, e.Ended)
	case history.LeaderTransfer:
		set(impairment{name: e.OldLeader, what: transferring}, e.Ended)
	case history.Process:
		if l.At == 0 && e.Transition == history.ProcessStarted {
			break // initial startup is not a fault
		}
		if e.Transition == history.ProcessStarted {
			end(impairment{name: e.Name, what: transferring})
		}
		set(impairment{name: e.Name, what: notRunning}, e.Transition == history.ProcessStarted || e.Transition == history.ProcessResumed)
	case history.DiskSwap:
		set(impairment{name: e.Name, what: withoutData}, false /* over */)
	case history.Participation:
		if e.Activity == history.ParticipationApply {
			end(impairment{name: e.Name, what: withoutData})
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

// nodes returns the names of all voters and non-voters.
func (h *health) nodes() []string { return slices.Concat(h.members.Voters, h.members.Nonvoters) }

// down reports whether a process is dead or paused.
func (h *health) down(name string) bool {
	return h.until[impairment{name: name, what: notRunning}] == forever
}

// sound reports whether the named machines and the links between them have been healthy since the given time.
func (h *health) sound(since time.Duration, names ...string) bool {
	for i, until := range h.until {
		if until > since && i.to == "" && slices.Contains(names, i.name) {
			return false
		}
	}
	return h.linked(since, names...)
}

// linked reports whether the links between the named machines have been healthy since the given time.
func (h *health) linked(since time.Duration, names ...string) bool {
	for i, until := range h.until {
		if until > since && slices.Contains(names, i.name) && slices.Contains(names, i.to) {
			return false
		}
	}
	return true
}

// among reports whether the impairment affects one of the named machines or a link between them.
func (i impairment) among(names []string) bool {
	return slices.Contains(names, i.name) && (i.to == "" || slices.Contains(names, i.to))
}
