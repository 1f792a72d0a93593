package history

import "fmt"

// Impairment records when a fault starts or stops affecting a specific machine or one direction of a
// link. It appears only in simulated runs.
type Impairment struct {
	// Name is the affected machine. For a link, Name is the sender and Receiver is the other end.
	Name     string `json:"name"`
	Receiver string `json:"receiver,omitzero"`
	// Type is the kind of impairment, such as "cut" or "bad disk".
	Type  string `json:"type"`
	Ended bool   `json:"ended,omitzero"`
	// CausesElection is set if the impairment can trigger an election but does not otherwise slow down the leader.
	CausesElection bool `json:"causes_election,omitzero"`
	// LinkUsable is set if the link can still be used at full speed by sending smaller packets or switching
	// transports.
	LinkUsable bool `json:"link_usable,omitzero"`
	// BlocksTCP is set if TCP is blocked, so that its connections must be replaced.
	BlocksTCP bool `json:"blocks_tcp,omitzero"`
}

// These values of Impairment.Type receive special handling in the oracles.
const (
	ImpairmentLinkCut = "cut"
	// ImpairmentBadDisk is any disk fault.
	ImpairmentBadDisk = "bad disk"
	// ImpairmentSlowDisk is a disk slow enough that a leader must step down.
	ImpairmentSlowDisk = "slow disk"
	// ImpairmentSlowSnapshot is a snapshot transfer in progress, during which the node acknowledges
	// only heartbeats.
	ImpairmentSlowSnapshot = "slow snapshot"
)

// String implements Event.
func (i Impairment) String() string {
	target := i.Name
	if i.Receiver != "" {
		target += " to " + i.Receiver
	}
	if i.Ended {
		return fmt.Sprintf("%s: %s ends", target, i.Type)
	}
	return fmt.Sprintf("%s: %s begins", target, i.Type)
}

// Members records the leader's Raft configuration after each election or membership change. It appears
// only in simulated runs.
type Members struct {
	Term      uint64   `json:"term"`
	Voters    []string `json:"voters"`
	Nonvoters []string `json:"nonvoters,omitempty"`
}

// String implements Event.
func (m Members) String() string {
	return fmt.Sprintf("the leader of term %d has voters %v and non-voters %v", m.Term, m.Voters, m.Nonvoters)
}

// LeaderTransfer records the start or end of a leadership transfer. It appears only in simulated runs.
type LeaderTransfer struct {
	OldLeader string `json:"old_leader"`
	// NewLeader is empty if the leader picks its successor, as it does during a graceful shutdown.
	NewLeader string `json:"new_leader,omitzero"`
	Ended     bool   `json:"ended,omitzero"`
	// Error is set if the attempt has failed.
	Error string `json:"error,omitzero"`
}

// String implements Event.
func (t LeaderTransfer) String() string {
	what := "leadership transfer from " + t.OldLeader
	if t.NewLeader != "" {
		what += " to " + t.NewLeader
	}
	switch {
	case t.Error != "":
		return what + " fails: " + t.Error
	case t.Ended:
		return what + " ends"
	}
	return what + " begins"
}
