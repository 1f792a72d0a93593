package oracle

import (
	"fmt"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// Oracle checks one guarantee against a history.
type Oracle struct {
	// Name is one of history.OracleNames. Guarantee summarizes what the oracle checks.
	Name, Guarantee string
	// Check looks for violations. It does not modify the history.
	Check func(log *history.Log) Assessment
}

// Assessment is the result of an oracle for one history.
type Assessment struct {
	// Checks is the number of assertions evaluated. If it is 0, the guarantee was not tested.
	Checks uint64 `json:"checks"`
	// Violations is the total number of violations. Findings lists up to MaxFindings of them in history
	// order.
	Violations uint64            `json:"violations"`
	Findings   []history.Finding `json:"findings,omitempty"`
	// WallTime is the duration of the check. The caller of Check sets it.
	WallTime time.Duration `json:"wall_time_ns"`
}

// MaxFindings is the maximum number of findings reported per oracle.
const MaxFindings = 10

// OK reports whether at least one check ran and none failed.
func (a Assessment) OK() bool { return a.Violations == 0 && a.Checks > 0 }

// Vacuous reports whether there was nothing to check.
func (a Assessment) Vacuous() bool { return a.Checks == 0 && a.Violations == 0 }

func (a *Assessment) countCheck() { a.Checks++ }

// reportViolation records a violation. seqs identifies the history events that show it.
func (a *Assessment) reportViolation(seqs []uint64, format string, args ...any) {
	a.Violations++
	if len(a.Findings) < MaxFindings {
		a.Findings = append(a.Findings, history.Finding{Message: fmt.Sprintf(format, args...), Seqs: seqs})
	}
}

// reportUndecided records that a linearizability search hit its step limit.
func (a *Assessment) reportUndecided(steps int, format string, args ...any) {
	a.Violations++
	message := fmt.Sprintf("linearizability of the %s could not be decided in %d steps", fmt.Sprintf(format, args...), steps)
	a.Findings = append(a.Findings, history.Finding{Message: message, Undecided: true})
}

// maxClockDrift returns the maximum clock drift as a fraction. It is the documented limit or the run's actual
// drift, whichever is greater.
func maxClockDrift(h history.Header) float64 { return max(h.MaxDriftPercent, h.DriftPercent) / 100 }

func hasAppliedEntries(log *history.Log) bool {
	return slices.ContainsFunc(log.Lines, func(l history.Line) bool {
		e, ok := l.Event.(history.Entry)
		return ok && !e.NotApplied
	})
}

// All returns the oracles in report order.
func All() []Oracle { return AllWithStepLimit(0) }

// AllWithStepLimit is like All, but limits each linearizability search to the given number of steps. If
// steps is 0, it uses DefaultMaxSteps.
func AllWithStepLimit(steps int) []Oracle {
	return []Oracle{
		Linearizability{steps}.Oracle(), ReferenceModel, Exclusion, Retention, Fencing, Deadlines,
		Watches, Permissions, SingleHistory, StableLeader, RateLimit, RunOnce, Liveness,
	}
}
