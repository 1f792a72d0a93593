package oracle

import (
	"cmp"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// Steady checks that a healthy cluster keeps its leader. Needless elections break no other promise, but each of them
// stalls all clients.
var Steady = Oracle{"STEADY", "A leadership ends only after a fault of a node or its links, or at the request of an operator.", checkSteady}

// aftermath is how long after its end a disturbance may still end a leadership.
const aftermath = 5 * time.Second

// takingOver bounds the time from when a new leader commits what its predecessor has left until its own leadership begins.
const takingOver = time.Second

// checkSteady looks for a disturbance between a leadership's last entry, or shortly before it, and the next leadership.
func checkSteady(log *history.Log) (v Judgement) {
	h := log.Header()
	if h.Target == history.TargetProcess {
		return v // a busy machine stalls real processes without a fault
	}
	isClient := func(name string) bool { return slices.Contains(h.Clients, name) }
	// faults are those that last and hit a node, and ofClients the others that last.
	faults, ofClients := map[uint64]bool{}, map[uint64]bool{}
	// resumed is when the first entry after the last disturbance was applied, or 0.
	var disturbed, resumed time.Duration
	// lastUndisturbed is the last entry if nothing has disturbed the cluster since shortly before it, otherwise 0.
	var lastUndisturbed uint64
	disturb := func(l history.Line) { disturbed, resumed, lastUndisturbed = l.At, 0, 0 }
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Fault:
			spares := len(e.Injected) > 0 && !slices.ContainsFunc(e.Injected, func(name string) bool { return !isClient(name) })
			if e.Edge == history.FaultBegins && !spares {
				faults[e.ID] = true
			}
			if e.Edge == history.FaultBegins && spares {
				ofClients[e.ID] = true
			}
			if faults[e.ID] {
				disturb(l)
			}
			if e.Edge == history.FaultHeals {
				delete(faults, e.ID)
				delete(ofClients, e.ID)
			}
		case history.Phase:
			// The healing cuts off a node outside of the core if one of its links stays slow, also one to a client.
			if e.Name == history.PhaseHealed && len(ofClients) > 0 {
				disturb(l)
			}
		case history.Process:
			if !isClient(e.Name) {
				disturb(l)
			}
		case history.Entry:
			if lastUndisturbed != 0 {
				v.keepsLeader(lastUndisturbed, l, e)
			}
			// After a long election, the first entries may be old ones, whose leadership has ended already.
			resumed = cmp.Or(resumed, l.At)
			if len(faults) == 0 && l.At >= max(disturbed+aftermath, resumed+takingOver) {
				lastUndisturbed = l.Seq
			}
		}
	}
	return v
}

// keepsLeader checks an entry that follows another one without any disturbance.
func (v *Judgement) keepsLeader(before uint64, l history.Line, e history.Entry) {
	v.checked()
	for _, c := range e.Changes {
		if c.Kind == history.ChangeLeadershipBegan {
			v.broke([]uint64{before, l.Seq}, "%s becomes leader in term %d, although nothing has happened to any node for more than %v",
				c.Name, c.Term, aftermath)
		}
	}
}
