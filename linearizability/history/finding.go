package history

import "time"

// Oracle names, as they appear in findings and on the command line. docs/internals/verification.md describes
// what each oracle checks.
const (
	OracleLinearizability = "linearizability"
	OracleReferenceModel  = "reference-model"
	OracleReplicaState    = "replica-state"
	OracleProtocolRules   = "protocol-rules"
	OracleExclusion       = "exclusion"
	OracleRetention       = "retention"
	OracleFencing         = "fencing"
	OracleDeadlines       = "deadlines"
	OracleLiveness        = "liveness"
	OracleWatches         = "watches"
	OraclePermissions     = "permissions"
	OracleSingleHistory   = "single-history"
	OracleAuditLog        = "audit-log"
	OracleStableLeader    = "stable-leader"
	OraclePathOwnership   = "path-ownership"
	OracleRateLimit       = "rate-limit"
	OracleRunOnce         = "run-once"
)

// OracleNames returns the names of all oracles.
func OracleNames() []string {
	return []string{
		OracleLinearizability, OracleReferenceModel, OracleReplicaState, OracleProtocolRules, OracleExclusion,
		OracleRetention, OracleFencing, OracleDeadlines, OracleLiveness, OracleWatches,
		OraclePermissions, OracleSingleHistory, OracleAuditLog, OracleStableLeader, OraclePathOwnership,
		OracleRateLimit, OracleRunOnce,
	}
}

// Finding is a violation that an oracle found in a run.
type Finding struct {
	Oracle string `json:"oracle"`
	// Rule is the violated rule. It is set only by oracles that inspect node internals.
	Rule string `json:"rule,omitempty"`
	// Message describes the violation.
	Message string `json:"message"`
	// Seqs lists the sequence numbers of the relevant events in order. StartTime and EndTime are the timestamps of
	// the first and last of these events.
	Seqs      []uint64      `json:"seqs,omitempty"`
	StartTime time.Duration `json:"start_time_ns,omitzero"`
	EndTime   time.Duration `json:"end_time_ns,omitzero"`
	// AfterSeq is the sequence number of the last event recorded before the violation was detected. It is
	// set only by oracles that inspect node internals.
	AfterSeq uint64 `json:"after_seq,omitzero"`
	// Liveness is set for liveness violations, as opposed to safety violations.
	Liveness bool `json:"liveness,omitzero"`
	// Undecided means that the oracle hit its search limit. The check is not considered passed.
	Undecided bool `json:"undecided,omitzero"`
}

// String returns the finding as one line.
func (f Finding) String() string { return f.Oracle + ": " + f.Message }
