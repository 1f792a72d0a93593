package search

import (
	"time"

	"lockstep/engine"
	"lockstep/nodes/inspect/attempts"
)

// Searcher searches a view of the replicated state. It is not safe for concurrent use.
type Searcher struct {
	View *engine.FilteredView
	// ReadTime is the log time of the read.
	ReadTime engine.LogTime
	// AttemptsByPath holds recent try-lock attempts by path. It may be nil.
	AttemptsByPath map[string]attempts.TryLockCounts
	LeaderInfo     LeaderSessionInfo
	// OnRecordScanned is called for each record that is examined. It may block to throttle the search.
	OnRecordScanned func()
}

// lookupToScanCostRatio controls when a search switches from point lookups to a full scan. With n records,
// it switches after n/lookupToScanCostRatio lookups. Random lookups miss the CPU cache, so they cost
// several times more per record than a scan.
const lookupToScanCostRatio = 16

// LeaderSessionInfo provides session details that are not replicated. Its methods return zero values for data
// that is unknown or hidden from the principal.
type LeaderSessionInfo interface {
	// SinceLastHeartbeat returns the time since a session's last heartbeat.
	SinceLastHeartbeat(id engine.SessionID) time.Duration
	// ConnectionInfo returns the address and request rate of a session owned by principal.
	ConnectionInfo(id engine.SessionID, principal string) (address string, rate float64)
}

type clientFilter struct {
	clientPattern, hostPattern *substringPattern
	leaderInfo                 LeaderSessionInfo
}

func (f *clientFilter) matches(id engine.SessionID, c *engine.Client) bool {
	if !f.clientPattern.matches(c.Label) && !f.clientPattern.matches(c.Principal) {
		return false
	}
	if f.hostPattern.isEmpty() || f.hostPattern.matches(c.Host) {
		return true
	}
	if c.IsLease { // leases have no connection
		return false
	}
	address, _ := f.leaderInfo.ConnectionInfo(id, c.Principal)
	return f.hostPattern.matches(address)
}
