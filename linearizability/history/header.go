package history

import "time"

// FormatVersion is the current version of the history format.
const FormatVersion = 2

// Values for Header.Target.
const (
	TargetSim     = "sim"
	TargetProcess = "process"
)

// Header is the first line of a history. It describes the run and the limits that the oracles check against.
type Header struct {
	Version int    `json:"version"`
	Seed    uint64 `json:"seed,string"`
	// Target is TargetSim or TargetProcess.
	Target string `json:"target"`
	// Plan is the text of the run's plan.
	Plan    string   `json:"plan,omitempty"`
	Nodes   []string `json:"nodes,omitempty"`
	Clients []string `json:"clients,omitempty"`
	// Clusters is empty unless the nodes form a federation.
	Clusters []Cluster `json:"clusters,omitempty"`
	// MaxDriftPercent is the clock drift bound r. Monotonic clocks are assumed to run at between 1-r and 1+r
	// times the true rate.
	MaxDriftPercent float64 `json:"max_drift_percent"`
	// DriftPercent is the largest actual clock drift in the run. If it exceeds MaxDriftPercent, conflicting
	// grants may be valid at the same time.
	DriftPercent float64 `json:"drift_percent,omitzero"`
	// Tick is the maximum interval at which the leader checks for expired deadlines.
	Tick time.Duration `json:"tick_ns"`
	// SettleTimeout is the time allowed for outstanding work to finish after PhaseHealed.
	SettleTimeout time.Duration `json:"settle_timeout_ns,omitzero"`
	// RequestTimeout is how long clients wait for a response. It is 0 if there is no timeout or the
	// timeout is unknown.
	RequestTimeout time.Duration `json:"request_timeout_ns,omitzero"`
	// MutexDelay is the longest injected delay between two critical sections.
	MutexDelay time.Duration `json:"mutex_delay_ns,omitzero"`
	// Limits are the state machine limits. Zero values select the defaults.
	Limits Limits `json:"limits,omitzero"`
	// Mutants lists the mutants enabled in this run.
	Mutants []string `json:"mutants,omitempty"`
	// Canary describes the run's canary client. It is the zero value if there is none.
	Canary Canary `json:"canary,omitzero"`
}

// Canary describes a client that writes continuously and never waits for a lock.
type Canary struct {
	Client string `json:"client"`
	// WriteTime is the maximum write latency without faults. MaxOutage is the maximum while faults affect one
	// node or its links, and MaxMinorityOutage while they affect more.
	WriteTime         time.Duration `json:"write_time_ns"`
	MaxOutage         time.Duration `json:"max_outage_ns"`
	MaxMinorityOutage time.Duration `json:"max_minority_outage_ns"`
	// RecoveryTime is how long a node or link is still considered impaired after a fault heals.
	RecoveryTime time.Duration `json:"recovery_time_ns"`
	// CommandsPerEntry is the smallest number of commands that can fill a log entry.
	CommandsPerEntry int `json:"commands_per_entry"`
}

// Limits caps the state machine's size and the work done per log entry.
type Limits struct {
	// Sessions is the maximum number of concurrent sessions.
	Sessions uint32 `json:"sessions,omitzero"`
	// Locks is the maximum number of locks that have a holder, a waiter, a lock delay or a value.
	Locks uint32 `json:"locks,omitzero"`
	// RequestsPerLock limits the combined number of grants, waiters and lock delays on one lock.
	RequestsPerLock uint32 `json:"requests_per_lock,omitzero"`
	// LocksPerSession limits a session's combined number of grants and waiters.
	LocksPerSession uint32 `json:"locks_per_session,omitzero"`
	// WaitsPerSession limits a session's combined number of waiters and unacknowledged wait outcomes.
	WaitsPerSession uint32 `json:"waits_per_session,omitzero"`
	// DeadlinesPerEntry is the maximum number of deadlines processed per entry.
	DeadlinesPerEntry uint32 `json:"deadlines_per_entry,omitzero"`
	// CleanupsPerEntry limits how many grants and waiters one entry cleans up after their sessions end.
	CleanupsPerEntry uint32 `json:"cleanups_per_entry,omitzero"`
	// ValueBytes is the maximum total size of all lock values.
	ValueBytes uint32 `json:"value_bytes,omitzero"`
	// WorkPerEntry limits the amount of queue processing done for each log entry.
	WorkPerEntry uint32 `json:"work_per_entry,omitzero"`
	// DeferDeadlockSearch defers deadlock detection to later entries.
	DeferDeadlockSearch bool `json:"defer_deadlock_search,omitzero"`

	// The following limits are constants in production, but the simulator can lower them.
	MaxHoldCount     int `json:"max_hold_count,omitzero"`
	MaxOwnerAges     int `json:"max_owner_ages,omitzero"`
	MaxDeadlockLinks int `json:"max_deadlock_links,omitzero"`
	MaxDeadlocks     int `json:"max_deadlocks,omitzero"`
	MaxRateWaiters   int `json:"max_rate_waiters,omitzero"`
	RequeuedAtOnce   int `json:"requeued_at_once,omitzero"`
	RequeuedLater    int `json:"requeued_later,omitzero"`
	ReceiptsPerEntry int `json:"receipts_per_entry,omitzero"`
	MaxQueueSlots    int `json:"max_queue_slots,omitzero"`
}

// Phase records the start of a test phase.
type Phase struct {
	Name PhaseName `json:"name"`
	// If Name is PhaseHealed, Nodes and Clients list the processes that are no longer subject to faults,
	// which are called the core. If Name is PhaseSettled, they list the core nodes that have not caught
	// up and the core clients that have not finished.
	Nodes   []string `json:"nodes,omitempty"`
	Clients []string `json:"clients,omitempty"`
	// MaxGrantInterval is the maximum time between a client's grants during PhaseSafety. It is 0 unless the
	// workload continuously acquires uncontended locks.
	MaxGrantInterval time.Duration `json:"max_grant_interval_ns,omitzero"`
	// Remaining counts the state remaining after all clients have exited. It is set for PhaseSettled.
	Remaining RemainingCounts `json:"remaining,omitzero"`
}

// RemainingCounts counts leftover sessions, locks and waiters.
type RemainingCounts struct {
	Sessions uint64 `json:"sessions,omitzero"`
	Locks    uint64 `json:"locks,omitzero"`
	Waiters  uint64 `json:"waiters,omitzero"`
}

// PhaseName identifies a test phase. The values are in chronological order.
type PhaseName uint8

const (
	// PhaseSafety is the fault injection phase.
	PhaseSafety PhaseName = 1
	// PhaseHealed starts when faults have been removed from a majority of nodes and from some clients.
	// Other faults remain active.
	PhaseHealed PhaseName = 2
	// PhaseSettled starts when all work has finished or the test driver times out.
	PhaseSettled PhaseName = 3
	// PhaseEnd is the last line of a complete history.
	PhaseEnd PhaseName = 4
)

var phaseNameNames = enumNames{PhaseSafety: "safety", PhaseHealed: "healed", PhaseSettled: "settled", PhaseEnd: "end"}
