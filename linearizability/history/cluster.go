package history

import "time"

// Entry is a committed log entry, recorded by the first node to apply it. Entries appear in index
// order, at most once each. Entries that bypass the state machine are omitted.
type Entry struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Time is the log time of the entry.
	Time     time.Duration `json:"time_ns"`
	Commands []Command     `json:"commands,omitempty"`
	// Results contains one result per command, and Changes lists the resulting state changes. If NotApplied
	// is set, the log was read without being applied, so neither is available.
	Results    []Result `json:"results,omitempty"`
	Changes    []Change `json:"changes,omitempty"`
	NotApplied bool     `json:"not_applied,omitzero"`
	// Table is the routing table after the entry. It is set only when it changes and in the first entry
	// of an epoch.
	Table RouteTable `json:"table,omitzero"`
	// Runs lists run record changes, which follow Changes in the audit log.
	Runs []RunChange `json:"runs,omitempty"`
}

// RunChange records a run's state transition or deletion.
type RunChange struct {
	Run     Run  `json:"run"`
	Deleted bool `json:"deleted,omitzero"`
}

// Applied records how far a node has applied the log.
type Applied struct {
	Node  string `json:"node"`
	Index uint64 `json:"index"`
	// Digest is the hex-encoded hash of the node's state at Index. It is empty if no digest was requested.
	Digest string `json:"digest,omitzero"`
	// IsLoading is set while a restarted node is still reading its disk, before it talks to other nodes.
	IsLoading bool `json:"loading,omitzero"`
}

// Role records a change in a node's Raft role.
type Role struct {
	Node string `json:"node"`
	Term uint64 `json:"term"`
	// Leader is set if the node is the Raft leader. Serving is set once it is also ready to serve.
	Leader  bool `json:"leader,omitzero"`
	Serving bool `json:"serving,omitzero"`
}

// Fault records that a fault was injected or healed.
type Fault struct {
	// ID identifies the fault within the run. The events for injecting and healing a fault have the same ID.
	ID   uint64    `json:"id"`
	Name string    `json:"name"`
	Edge FaultEdge `json:"edge"`
	// Parameters describes the fault's parameters.
	Parameters string `json:"parameters,omitzero"`
	// Targets lists the nodes and client processes into which the fault was injected.
	Targets []string `json:"targets,omitempty"`
}

// FaultEdge indicates whether a fault is being injected or healed.
type FaultEdge uint8

const (
	// FaultBegins marks the injection of a fault.
	FaultBegins FaultEdge = 1
	// FaultHeals marks the removal of a fault.
	FaultHeals FaultEdge = 2
)

var faultEdgeNames = enumNames{FaultBegins: "begin", FaultHeals: "heal"}

// ClockJump records a wall clock jump, which is backward if Offset is negative. It is recorded before the
// process can observe the new time.
type ClockJump struct {
	Name   string        `json:"name"`
	Offset time.Duration `json:"offset_ns"`
}

// Process records what happened to a node or client process.
type Process struct {
	Name       string            `json:"name"`
	Transition ProcessTransition `json:"transition"`
	// Principal is the client's certificate name. It may be omitted if the run has a single principal or no ACL.
	Principal string `json:"principal,omitzero"`
	// CertSerial is the serial number of the certificate that the process uses, except for Redis, if the run can revoke it.
	CertSerial string `json:"cert_serial,omitzero"`
	// Reason is a human-readable explanation.
	Reason string `json:"reason,omitzero"`
}

// ProcessTransition is a process lifecycle event.
type ProcessTransition uint8

const (
	// ProcessStarted means that a new process started on the existing disk.
	ProcessStarted ProcessTransition = 1
	// ProcessCrashed means that the process was terminated abruptly.
	ProcessCrashed ProcessTransition = 2
	// ProcessPaused means that the process was suspended.
	ProcessPaused ProcessTransition = 3
	// ProcessResumed means that the process resumed after a pause.
	ProcessResumed ProcessTransition = 4
	// ProcessHalted means that the process terminated itself for the given Reason.
	ProcessHalted ProcessTransition = 5
	// ProcessStopped means that the process shut down cleanly.
	ProcessStopped ProcessTransition = 6
)

var processTransitionNames = enumNames{
	ProcessStarted: "started", ProcessCrashed: "crashed", ProcessPaused: "paused",
	ProcessResumed: "resumed", ProcessHalted: "halted", ProcessStopped: "stopped",
}
