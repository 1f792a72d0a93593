package checker

import (
	"fmt"
	"slices"

	"lockstep/linearizability/history"
)

// Verdict is the outcome of a run. Its number does not express severity; see Compare.
type Verdict uint8

const (
	// OK means that all applicable checks were made and found nothing.
	OK Verdict = 1
	// Safety means that something happened that must never happen.
	Safety Verdict = 2
	// Liveness means that something required did not happen.
	Liveness Verdict = 3
	// Crash means that the simulated program, or the world itself, broke.
	Crash Verdict = 4
	// Nondeterminism means that a repetition of the run differed.
	Nondeterminism Verdict = 5
	// Vacuous means that too little happened for the run to show anything.
	Vacuous Verdict = 6
	// Undecided means that an oracle gave up its search, and no other oracle found anything.
	Undecided Verdict = 7
)

// verdicts holds the name of each verdict, and the exit status of a program whose worst run had it.
// The exit statuses 1 and 64 are reserved for programs that could not run at all or had wrong
// arguments.
var verdicts = [...]struct {
	name string
	exit int
}{
	OK: {"ok", 0}, Safety: {"safety", 10}, Liveness: {"liveness", 11}, Crash: {"crash", 12},
	Nondeterminism: {"nondeterminism", 13}, Vacuous: {"vacuous", 14}, Undecided: {"undecided", 15},
}

// bySeverity lists the worst verdict first. Verdicts with a finding precede all others: a violated
// guarantee of the service, then a broken program, then a run that cannot be repeated. An undecided
// run may hide a violated guarantee, which is unlikely for a vacuous run.
var bySeverity = []Verdict{Safety, Liveness, Crash, Nondeterminism, Undecided, Vacuous, OK}

// Verdicts returns all verdicts, the worst first.
func Verdicts() []Verdict { return slices.Clone(bySeverity) }

// Compare orders verdicts by severity. It is negative if a is worse than b. The zero Verdict is
// worse than any other.
func Compare(a, b Verdict) int { return slices.Index(bySeverity, a) - slices.Index(bySeverity, b) }

// worst returns the verdict on a run with only these findings.
func worst(findings []history.Finding) Verdict {
	worst := OK
	for _, f := range findings {
		v := Safety
		switch {
		case f.Undecided:
			v = Undecided
		case f.Liveness:
			v = Liveness
		}
		if Compare(v, worst) < 0 {
			worst = v
		}
	}
	return worst
}

// Proven reports whether the verdict rests on a finding, so that the run demonstrates a bug. An
// undecided or vacuous run fails as well, but proves nothing.
func (v Verdict) Proven() bool { return v != 0 && Compare(v, Undecided) < 0 }

// Shrinkable reports whether the run is worth investigating and shrinking.
func (v Verdict) Shrinkable() bool { return v.Proven() || v == Undecided }

// String returns the verdict as one word, as in the last line of a run.
func (v Verdict) String() string {
	if v == 0 || int(v) >= len(verdicts) {
		return fmt.Sprintf("verdict(%d)", uint8(v))
	}
	return verdicts[v].name
}

// MarshalText implements encoding.TextMarshaler.
func (v Verdict) MarshalText() ([]byte, error) { return []byte(v.String()), nil }

// Exit returns the exit status of a program whose worst run has this verdict.
func (v Verdict) Exit() int {
	if v == 0 || int(v) >= len(verdicts) {
		return 1
	}
	return verdicts[v].exit
}
