package checker

import (
	"time"

	"lockstep/linearizability/history"
)

// Counts summarizes the events of a run.
type Counts struct {
	// Operations counts client calls. Unknown counts calls that never returned or had an unknown outcome.
	Operations      int `json:"operations"`
	UnknownOutcomes int `json:"unknown_outcomes"`
	// These fields count grants, expired sessions, leader changes, queued requests and watch events.
	Grants        int `json:"grants"`
	Expiries      int `json:"expiries"`
	Leaderships   int `json:"leaderships"`
	Waits         int `json:"waits"`
	WatchedEvents int `json:"watched_events"`
	// Leases counts granted leases. OverHTTP counts the subset granted through the HTTP API.
	Leases   int `json:"leases"`
	OverHTTP int `json:"over_http"`
	// OverRedis counts successful acquires through the Redis port.
	OverRedis int `json:"over_redis"`
	// Writes counts writes to guarded resources. Stale counts the writes rejected by fencing.
	Writes         int `json:"writes"`
	RejectedWrites int `json:"rejected_writes"`
	// Overlaps counts pairs of conflicting grants that were valid at the same time. It must be zero
	// unless clock drift exceeds the supported limit.
	Overlaps int `json:"overlaps"`
	// Faults counts injected faults.
	Faults int `json:"faults"`
	// FaultTime is the total time with an active fault. CheckedTime is the portion during which the
	// cluster was required to make progress.
	FaultTime   time.Duration `json:"fault_time_ns"`
	CheckedTime time.Duration `json:"checked_time_ns"`
}

// Add adds the counts of o to c.
func (c *Counts) Add(o Counts) {
	c.Operations += o.Operations
	c.UnknownOutcomes += o.UnknownOutcomes
	c.Grants += o.Grants
	c.Expiries += o.Expiries
	c.Leaderships += o.Leaderships
	c.Waits += o.Waits
	c.WatchedEvents += o.WatchedEvents
	c.Leases += o.Leases
	c.OverHTTP += o.OverHTTP
	c.OverRedis += o.OverRedis
	c.Writes += o.Writes
	c.RejectedWrites += o.RejectedWrites
	c.Overlaps += o.Overlaps
	c.Faults += o.Faults
	c.FaultTime += o.FaultTime
	c.CheckedTime += o.CheckedTime
}

// countEvents counts the events of a history.
func countEvents(lines []history.Line) (c Counts) {
	acquireCalls := map[uint64]history.Call{} // lease and Redis key acquisitions
	for _, l := range lines {
		switch e := l.Event.(type) {
		case history.Call:
			c.Operations++
			c.UnknownOutcomes++ // decremented if the call returns with a known outcome
			if e.Operation == history.OpAcquireLease || e.Operation == history.OpAcquireKeys {
				acquireCalls[e.Op] = e
			}
		case history.Return:
			if call, ok := acquireCalls[e.Op]; ok && e.Outcome == history.OutcomeOK {
				c.countLeaseOrKey(call)
			}
			if e.Outcome == history.OutcomeOK || e.Outcome == history.OutcomeRejected {
				c.UnknownOutcomes--
			}
		case history.Entry:
			c.countChanges(e.Changes)
		case history.Watch:
			if e.Step == history.WatchChange {
				c.WatchedEvents++
			}
		case history.ResourceWrite:
			c.Writes++
			if !e.Accepted {
				c.RejectedWrites++
			}
		case history.Fault:
			if e.Edge == history.FaultBegins {
				c.Faults++
			}
		}
	}
	return c
}

func (c *Counts) countLeaseOrKey(call history.Call) {
	if call.Operation == history.OpAcquireKeys {
		c.OverRedis++
		return
	}
	c.Leases++
	if call.HTTP {
		c.OverHTTP++
	}
}

func (c *Counts) countChanges(changes []history.Change) {
	var lastWaiter uint64
	for _, ch := range changes {
		switch ch.Kind { //nolint:exhaustive // the rest is not counted
		case history.ChangeGranted:
			c.Grants++
		case history.ChangeSessionExpired:
			c.Expiries++
		case history.ChangeLeadershipBegan:
			c.Leaderships++
		case history.ChangeQueued:
			if ch.Waiter != lastWaiter { // count a multi-lock request only once
				c.Waits++
			}
			lastWaiter = ch.Waiter
		}
	}
}
