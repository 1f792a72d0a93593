package search

import (
	"time"

	"lockstep/engine"
	"lockstep/nodes/inspect/attempts"
)

// Searcher searches one view. It must not be used concurrently.
type Searcher struct {
	View *engine.FilteredView
	// Now is the log time of the read.
	Now engine.LogTime
	// Attempts has the recent attempts by path. It may be nil.
	Attempts map[string]attempts.Counts
	Leader   Leader
	// Step is called for each candidate. It may block.
	Step func()
}

// recordsPerLookup decides when one pass over a tree replaces further lookups in it: after one lookup for so many records. Lookups
// in random order miss the processor's caches, and cost several times as much for each record.
const recordsPerLookup = 16

// Leader knows what the log does not say about sessions. Its methods return zero for what is unknown, or hidden from the principal.
type Leader interface {
	// Heard returns the time since a session's last heartbeat.
	Heard(id engine.SessionID) time.Duration
	// Connection returns the address and the requests per second of a session, which belongs to principal.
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
	if c.Lease { // it has no connection
		return false
	}
	address, _ := f.leader.Connection(id, c.Principal)
	return f.host.in(address)
}
