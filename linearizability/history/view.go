package history

import "time"

// View is the part of the service's state that a read returned.
type View struct {
	// Node is the node that answered. Position is the position of its state.
	Node         string   `json:"node,omitzero"`
	Position     Position `json:"position,omitzero"`
	Linearizable bool     `json:"linearizable,omitzero"`
	// Age is the largest possible age of the state, with a stale read; -1 means unknown.
	Age time.Duration `json:"age_ns,omitzero"`
	// More means that further rows follow the last one.
	More bool `json:"more,omitzero"`

	Locks    []Lock        `json:"locks,omitempty"`
	Sessions []SessionInfo `json:"sessions,omitempty"`
	Waiters  []Waiter      `json:"waiters,omitempty"`
	Runs     []Run         `json:"runs,omitempty"`
	// RunID is the ID that get-run has resolved.
	RunID string `json:"run_id,omitzero"`

	// Held is the result of validate: whether the grant exists.
	Held bool `json:"held,omitzero"`
	// Grants has the grants of get-session, or the one of validate. Remaining has what is left of
	// their holds on the leader's clock, in the same order.
	Grants    []Grant         `json:"grants,omitempty"`
	Remaining []time.Duration `json:"remaining_ns,omitempty"`
	Ended     []WaitOutcome   `json:"ended,omitempty"`
}
