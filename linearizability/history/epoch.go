package history

import "time"

// TokensPerEpoch is the distance between the first tokens of two successive epochs.
const TokensPerEpoch = 1 << 21

// Epoch records a cluster restore. It appears after the last restored entry, while all nodes are stopped.
type Epoch struct {
	Number uint64 `json:"number"`
	// Node is the restored node, from which the others replicate.
	Node string `json:"node"`
	// Cluster is the new ID of the cluster.
	Cluster string `json:"cluster"`
	// Index and Term identify the last restored entry.
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// FirstToken is the first token that the cluster will issue.
	FirstToken uint64 `json:"first_token,string"`
	// MinLeaseHold is the minimum time to keep each lease, as requested by the operator.
	MinLeaseHold time.Duration `json:"min_lease_hold,omitempty"`
	// RestoredAtMs is the wall time of the restore, in Unix milliseconds.
	RestoredAtMs uint64 `json:"restored_at_ms,omitempty"`
}
