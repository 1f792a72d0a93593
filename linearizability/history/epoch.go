package history

import "time"

// TokensPerEpoch is the distance between the first tokens of two successive epochs.
const TokensPerEpoch = 1 << 21

// Epoch records that the cluster was restored and begins a new epoch. It follows the last entry of the
// state from which the epoch begins. All nodes have stopped before, and start after it.
type Epoch struct {
	Number uint64 `json:"number"`
	// Node is the node that has the state. The others copy it.
	Node string `json:"node"`
	// Cluster is the new ID of the cluster.
	Cluster string `json:"cluster"`
	// Index and Term belong to the last entry of the state.
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// FirstToken is the first token that the cluster will issue.
	FirstToken uint64 `json:"first_token,string"`
	// Hold is how long the operator has asked to keep each lease at least.
	Hold time.Duration `json:"hold,omitempty"`
}
