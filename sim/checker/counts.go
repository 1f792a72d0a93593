package checker

import (
	"time"

	"lockstep/linearizability/history"
)

// Counts summarizes the events of a run.
type Counts struct {
	// Operations counts client calls. UnknownOutcomes counts calls that never returned or had an unknown outcome.
	Operations      int `json:"operations"`
	UnknownOutcomes int `json:"unknown_outcomes"`
	Grants          int `json:"grants"`
	ExpiredSessions int `json:"expired_sessions"`
	LeaderTerms     int `json:"leader_terms"`
	QueuedRequests  int `json:"queued_requests"`
	WatchEvents     int `json:"watch_events"`
	// Leases counts granted leases. HTTPLeases counts the subset granted through the HTTP API.
	Leases     int `json:"leases"`
	HTTPLeases int `json:"http_leases"`
	// RedisAcquires counts successful acquires through the Redis port.
	RedisAcquires int `json:"redis_acquires"`
	// Writes counts writes to guarded resources. RejectedWrites counts those rejected by fencing.
	Writes         int `json:"writes"`
	RejectedWrites int `json:"rejected_writes"`
	// OverlappingGrants counts pairs of conflicting grants that were valid at the same time. It must be zero
	// unless clock drift exceeds the supported limit.
	OverlappingGrants int `json:"overlapping_grants"`
	// Faults counts injected faults.
	Faults int `json:"faults"`
	// FaultTime is the total time with an active fault. CheckedFaultTime is the portion during which the
	// cluster was required to make progress.
	FaultTime        time.Duration `json:"fault_time_ns"`
	CheckedFaultTime time.Duration `json:"checked_fault_time_ns"`
}

// Add adds the counts of o to c.
func (c *Counts) Add(o Counts) {
	c.Operations += o.Operations
	c.UnknownOutcomes += o.UnknownOutcomes
	c.Grants += o.Grants
	c.ExpiredSessions += o.ExpiredSessions
	c.LeaderTerms += o.LeaderTerms
	c.QueuedRequests += o.QueuedRequests
	c.WatchEvents += o.WatchEvents
	c.Leases += o.Leases
	c.HTTPLeases += o.HTTPLeases
	c.RedisAcquires += o.RedisAcquires
	c.Writes += o.Writes
	c.RejectedWrites += o.RejectedWrites
	c.OverlappingGrants += o.OverlappingGrants
	c.Faults += o.Faults
	c.FaultTime += o.FaultTime
	c.CheckedFaultTime += o.CheckedFaultTime
}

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
				c.WatchEvents++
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
		c.RedisAcquires++
		return
	}
	c.Leases++
	if call.HTTP {
		c.HTTPLeases++
	}
}

func (c *Counts) countChanges(changes []history.Change) {
	var lastWaiter uint64
	for _, ch := range changes {
		switch ch.Kind { //nolint:exhaustive // the rest is not counted
		case history.ChangeGranted:
			c.Grants++
		case history.ChangeSessionExpired:
			c.ExpiredSessions++
		case history.ChangeLeadershipBegan:
			c.LeaderTerms++
		case history.ChangeQueued:
			if ch.Waiter != lastWaiter { // count a multi-lock request only once
				c.QueuedRequests++
			}
			lastWaiter = ch.Waiter
		}
	}
}
