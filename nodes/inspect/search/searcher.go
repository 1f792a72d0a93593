package search

import (
	"time"

	"lockstep/engine"
	"lockstep/nodes/inspect/attempts"
)

// Searcher searches a view of the replicated state. It is not safe for concurrent use.
type Searcher struct {
	View *engine.FilteredView
	// Now is the log time of the read.
	Now engine.LogTime
	// Attempts holds recent try-lock attempts by path. It may be nil.
	Attempts map[string]attempts.Counts
	Leader   Leader
	// Step is called for each record that is examined. It may block to throttle the search.
	Step func()
}

// recordsPerLookup controls when a search switches from point lookups to a full scan. With n records,
// it switches after n/recordsPerLookup lookups. Random lookups miss the CPU cache, so they cost
// several times more per record than a scan.
const recordsPerLookup = 16

// Leader provides session details that are not replicated. Its methods return zero values for data
// that is unknown or hidden from the principal.
type Leader interface {
	// Heard returns the time since a session's last heartbeat.
	Heard(id engine.SessionID) time.Duration
	// Connection returns the address and request rate of a session owned by principal.
	Connection(id engine.SessionID, principal string) (address string, rate float64)
}

// clientFilter selects sessions by their clients and hosts.
type clientFilter struct {
	client, host *pattern
	leader       Leader
}

func (f *clientFilter) matches(id engine.SessionID, c *engine.Client) bool {
	if !f.client.in(c.Label) && !f.client.in(c.Principal) {
		return false
	}
	if f.host.empty() || f.host.in(c.Host) {
		return true
	}
	if c.IsLease { // leases have no connection
		return false
	}
	address, _ := f.leader.Connection(id, c.Principal)
	return f.host.in(address)
}
