package history

import "time"

// View is the result of a read.
type View struct {
	// Node is the node that served the read, and Position is its log position.
	Node         string   `json:"node,omitzero"`
	Position     Position `json:"position,omitzero"`
	Linearizable bool     `json:"linearizable,omitzero"`
	// Staleness is an upper bound on the staleness of a stale read, or -1 if unknown.
	Staleness time.Duration `json:"staleness_ns,omitzero"`
	// More is set if there is another page.
	More bool `json:"more,omitzero"`

	Locks    []Lock        `json:"locks,omitempty"`
	Sessions []SessionInfo `json:"sessions,omitempty"`
	Waiters  []Waiter      `json:"waiters,omitempty"`
	Runs     []Run         `json:"runs,omitempty"`
	// RunID is the normalized ID returned by get-run.
	RunID string `json:"run_id,omitzero"`
	// RunFloor is the job's floor as returned by get-run, or "" if it has none. It is only meaningful if
	// IsRunFloorRecorded is set, which it is not in older histories.
	RunFloor           string `json:"run_floor,omitzero"`
	IsRunFloorRecorded bool   `json:"run_floor_recorded,omitzero"`

	// Held is set if a validate request found that the grant still exists.
	Held bool `json:"held,omitzero"`
	// Grants is set by get-session and validate. Remaining contains the time until each grant's hold limit expires, measured on the
	// leader's clock.
	Grants       []Grant         `json:"grants,omitempty"`
	Remaining    []time.Duration `json:"remaining_ns,omitempty"`
	WaitOutcomes []WaitOutcome   `json:"wait_outcomes,omitempty"`
}
