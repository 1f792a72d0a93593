package checker

import (
	"fmt"
	"slices"

	"lockstep/linearizability/history"
)

// Verdict is the outcome of a run. Use CompareSeverity to order verdicts.
type Verdict uint8

const (
	// OK means that all applicable checks passed.
	OK Verdict = 1
	// SafetyViolation means that a safety property was violated.
	SafetyViolation Verdict = 2
	// LivenessViolation means that the system failed to make required progress.
	LivenessViolation Verdict = 3
	// Crash means that the code under test or the simulator crashed.
	Crash Verdict = 4
	// Nondeterminism means that rerunning the plan produced different output.
	Nondeterminism Verdict = 5
	// Vacuous means that the run had too little activity to be meaningful.
	Vacuous Verdict = 6
	// Undecided means that an oracle gave up its search, and no other oracle found anything.
	Undecided Verdict = 7
)

// verdictSpecs holds the name and exit code for each verdict. Exit codes 1 and 64 are reserved for startup
// and usage errors.
var verdictSpecs = [...]struct {
	name     string
	exitCode int
}{
	OK: {"ok", 0}, SafetyViolation: {"safety", 10}, LivenessViolation: {"liveness", 11}, Crash: {"crash", 12},
	Nondeterminism: {"nondeterminism", 13}, Vacuous: {"vacuous", 14}, Undecided: {"undecided", 15},
}

// verdictsBySeverity lists the verdicts from most to least severe. Undecided ranks above Vacuous because it is
// more likely to hide a violation.
var verdictsBySeverity = []Verdict{SafetyViolation, LivenessViolation, Crash, Nondeterminism, Undecided, Vacuous, OK}

// Verdicts returns all verdicts, the worst first.
func Verdicts() []Verdict { return slices.Clone(verdictsBySeverity) }

// CompareSeverity orders verdicts by severity. It is negative if a is worse than b. The zero Verdict is
// worse than any other.
func CompareSeverity(a, b Verdict) int {
	return slices.Index(verdictsBySeverity, a) - slices.Index(verdictsBySeverity, b)
}

func worstVerdict(findings []history.Finding) Verdict {
	worst := OK
	for _, f := range findings {
		v := SafetyViolation
		switch {
		case f.Undecided:
			v = Undecided
		case f.Liveness:
			v = LivenessViolation
		}
		if CompareSeverity(v, worst) < 0 {
			worst = v
		}
	}
	return worst
}

// ProvesBug reports whether the verdict demonstrates a bug. Undecided and vacuous runs also fail, but are
// inconclusive.
func (v Verdict) ProvesBug() bool { return v != 0 && CompareSeverity(v, Undecided) < 0 }

// IsShrinkable reports whether the run is worth investigating and shrinking.
func (v Verdict) IsShrinkable() bool { return v.ProvesBug() || v == Undecided }

// String returns the verdict's name, as printed in the result line.
func (v Verdict) String() string {
	if v == 0 || int(v) >= len(verdictSpecs) {
		return fmt.Sprintf("verdict(%d)", uint8(v))
	}
	return verdictSpecs[v].name
}

// MarshalText implements encoding.TextMarshaler.
func (v Verdict) MarshalText() ([]byte, error) { return []byte(v.String()), nil }

// ExitCode returns the process exit code for the verdict.
func (v Verdict) ExitCode() int {
	if v == 0 || int(v) >= len(verdictSpecs) {
		return 1
	}
	return verdictSpecs[v].exitCode
}
