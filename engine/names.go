package engine

// These enum names are used consistently in logs, scenarios, failure reports and traces.

import "strconv"

func named(names []string, v uint8) string {
	if int(v) < len(names) && names[v] != "" {
		return names[v]
	}
	return "unknown " + strconv.Itoa(int(v))
}

// String returns the name of the command.
func (k CommandKind) String() string { return named(commandKindNames, uint8(k)) }

// String returns the name of the event.
func (k EventKind) String() string { return named(eventKindNames, uint8(k)) }

// String returns the name of the reason.
func (r EndReason) String() string { return named(endReasonNames, uint8(r)) }

var schemeNames = []string{
	Timeout:   "timeout",
	Detect:    "detect",
	WaitDie:   "wait-die",
	WoundWait: "wound-wait",
	Ordered:   "ordered",
}

// String returns the scheme's user-facing name.
func (s Scheme) String() string { return named(schemeNames, uint8(s)) }

var sessionStateNames = []string{
	SessionAlive:    "ALIVE",
	SessionJeopardy: "JEOPARDY",
	SessionExpired:  "EXPIRED",
}

// String returns the name of the state.
func (s SessionState) String() string { return named(sessionStateNames, uint8(s)) }

var leftKindNames = []string{
	OrphanedGrant: "persistent lock",
	OrphanedDelay: "lock delay",
	OrphanedValue: "value",
	OrphanedRules: "rules",
}

// String returns the name of the kind.
func (k OrphanKind) String() string { return named(leftKindNames, uint8(k)) }

var cancelOutcomeNames = []string{
	NeverExecuted: "never executed",
	Withdrawn:     "withdrawn",
	WasGranted:    "was granted",
	WasEnded:      "was ended",
	WasLost:       "was lost",
}

// String returns the name of the outcome.
func (o CancelOutcome) String() string { return named(cancelOutcomeNames, uint8(o)) }

// String returns the name of the reason.
func (r Reason) String() string { return named(reasonNames, uint8(r)) }

// String returns the name of the kind.
func (k RecordKind) String() string { return named(recordKindNames, uint8(k)) }

// String returns the name of the state.
func (s RunState) String() string { return named(runStateNames, uint8(s)) }
