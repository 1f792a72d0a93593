package history

import "time"

// Entry is a committed log entry as the first node applied it to the service's state machine. Each
// index occurs at most once, in order. Indexes that never reach the state machine are missing.
type Entry struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Time is the log time of the entry.
	Time     time.Duration `json:"time_ns"`
	Commands []Command     `json:"commands,omitempty"`
	// Results has one answer for each command, and Changes what the entry changed, both as that
	// node produced them. If Unknown is set, the log was read without a state machine, and both are
	// missing although they may not be empty.
	Results []Result `json:"results,omitempty"`
	Changes []Change `json:"changes,omitempty"`
	Unknown bool     `json:"unknown,omitzero"`
	// Table is that node's table of routes after the entry. It is set if it has changed, and in the first entry of an epoch.
	Table RouteTable `json:"table,omitzero"`
	// Runs has the changes of run records, which follow Changes in the audit log.
	Runs []RunChange `json:"runs,omitempty"`
}

// RunChange is a run that has entered its state, or was deleted.
type RunChange struct {
	Run     Run  `json:"run"`
	Deleted bool `json:"deleted,omitzero"`
}

// Applied records how far a node has applied the log.
type Applied struct {
	Node  string `json:"node"`
	Index uint64 `json:"index"`
	// Digest is the digest of the node's state at that index, in hex; empty if it was not
	// requested.
	Digest string `json:"digest,omitzero"`
}

// Role is the role of a node from now on.
type Role struct {
	Node string `json:"node"`
	Term uint64 `json:"term"`
	// Leader means that the node is Raft's leader, Leadership that it may also serve as leader.
	Leader     bool `json:"leader,omitzero"`
	Leadership bool `json:"leadership,omitzero"`
}

// Fault is the beginning or the end of a fault.
type Fault struct {
	// ID is the same for both events, and unique in the run.
	ID   uint64    `json:"id"`
	Name string    `json:"name"`
	Edge FaultEdge `json:"edge"`
	// Parameters is the text of the fault's parameters.
	Parameters string `json:"parameters,omitzero"`
	// Injected lists the nodes and client processes into which the fault was injected.
	Injected []string `json:"injected,omitempty"`
}

// FaultEdge is the beginning or the end of a fault.
type FaultEdge uint8

const (
	// FaultBegins: the fault is active from here on.
	FaultBegins FaultEdge = 1
	// FaultHeals: it has ended.
	FaultHeals FaultEdge = 2
)

var faultEdgeNames = names{FaultBegins: "begin", FaultHeals: "heal"}

// Clock records that the wall clock of a process was set forward, or back if By is negative. It
// precedes everything that the process does with the new time.
type Clock struct {
	Name string        `json:"name"`
	By   time.Duration `json:"by_ns"`
}

// Process records what happened to a node or client process.
type Process struct {
	Name string      `json:"name"`
	Fate ProcessFate `json:"fate"`
	// Principal is the name in the certificate of a client process. Histories without it have a single
	// principal, or no access control list.
	Principal string `json:"principal,omitzero"`
	// Reason is for humans.
	Reason string `json:"reason,omitzero"`
}

// ProcessFate is what happened to a process.
type ProcessFate uint8

const (
	// ProcessStarted: a new process runs with the existing disk.
	ProcessStarted ProcessFate = 1
	// ProcessCrashed: it ended without warning.
	ProcessCrashed ProcessFate = 2
	// ProcessPaused: it is frozen.
	ProcessPaused ProcessFate = 3
	// ProcessResumed: it continues.
	ProcessResumed ProcessFate = 4
	// ProcessHalted: it ended itself for the given Reason.
	ProcessHalted ProcessFate = 5
	// ProcessStopped: it ended cleanly.
	ProcessStopped ProcessFate = 6
)

var processFateNames = names{
	ProcessStarted: "started", ProcessCrashed: "crashed", ProcessPaused: "paused",
	ProcessResumed: "resumed", ProcessHalted: "halted", ProcessStopped: "stopped",
}
