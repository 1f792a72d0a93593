// Package checker runs every oracle against a history and combines their findings into a verdict. It
// works for both simulated and real runs, and only uses a run's self-reported results for facts that
// the history does not record.
package checker

import (
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
	"lockstep/sim/runner"
)

// Options configures how a run is executed and checked.
type Options struct {
	// Mutants lists the mutants to enable. Disabled lists the oracles to skip.
	Mutants, Disabled []string
	// Steps is the maximum number of steps in each oracle search. A search that exceeds it is undecided. 0 means oracle.DefaultMaxSteps.
	Steps int
	// Log receives the logs of nodes and clients. It may be nil.
	Log io.Writer
	// History receives the history as the guest prints it. It may be nil.
	History io.Writer
	// Timeout limits the guest's wall-clock time. Exceeding it is treated as a crash. 0 means no limit.
	Timeout time.Duration
	// AllowSmall accepts runs that do not exercise the whole planned workload, as is common with shrunk
	// or handwritten plans. A run with no activity is still vacuous.
	AllowSmall bool
}

// Finding is a problem reported by an oracle.
type Finding = history.Finding

// Program is used as the oracle name for crashes, nondeterminism and vacuous runs.
const Program = "simulator"

// Result is a run with its verdict.
type Result struct {
	Plan    plan.Plan
	Mutants []string
	// Disabled lists the oracles that were skipped.
	Disabled []string
	Verdict  Verdict
	// Findings holds the oracle findings, most informative first, or the crash output. Inconclusive
	// searches are only included if there are no other findings.
	Findings []Finding
	// Oracles holds the assessment from each oracle that ran.
	Oracles map[string]oracle.Assessment
	// Digest is the hash of the guest's output.
	Digest [32]byte
	// Stopped is set if the run timed out, in which case the result and digest are incomplete.
	Stopped bool
	// History is the recorded history, up to the first unreadable event.
	History *history.Log
	// Result holds the results reported by the runner.
	Result runner.RunResult
	Counts Counts
	// Wall is the wall-clock time spent running and checking the plan.
	Wall time.Duration
}

// Check computes the verdict for a history. Pass zero values for p and known if only the history is
// available. The oracles are skipped if the run itself is broken.
func Check(log *history.Log, p plan.Plan, known runner.RunResult, opts Options) *Result {
	began := time.Now() //nolint:forbidigo // measures wall-clock time
	j := &Result{Plan: p, Mutants: opts.Mutants, Disabled: opts.Disabled, History: log, Result: known, Oracles: map[string]oracle.Assessment{}}
	j.Counts = countEvents(log.Lines)
	j.Counts.Overlaps = oracle.CountOverlaps(log)
	j.Counts.FaultTime, j.Counts.CheckedTime = oracle.MeasureFaultTime(log)
	if known.SimulatorError != "" {
		j.Verdict, j.Findings = Crash, []Finding{{Oracle: Program, Message: known.SimulatorError}}
		return j
	}
	for name, checks := range known.Monitors.Checks {
		j.Oracles[name] = oracle.Assessment{Checks: checks}
	}
	for _, f := range known.Monitors.Findings {
		j.found(f.Oracle, oracle.Assessment{Broken: 1, Findings: []Finding{f}})
	}
	for _, o := range oracle.ForHistory(log.Header(), opts.Steps) {
		if slices.Contains(opts.Disabled, o.Name) {
			continue
		}
		asked := time.Now() //nolint:forbidigo // as above
		found := o.Check(log)
		found.WallTime = time.Since(asked) //nolint:forbidigo // as above
		j.found(o.Name, found)
	}
	j.conclude(opts.AllowSmall)
	j.Wall = time.Since(began) //nolint:forbidigo // as above
	return j
}

// found merges in an oracle's assessment. The replica-state and single-history oracles report twice,
// because they also have monitors inside the cluster.
func (j *Result) found(name string, more oracle.Assessment) {
	for i := range more.Findings {
		f := &more.Findings[i]
		f.Oracle, f.Liveness = name, name == history.OracleLiveness
		if n := len(f.Seqs); n > 0 {
			f.StartTime, f.EndTime = j.History.Lines[f.Seqs[0]-1].At, j.History.Lines[f.Seqs[n-1]-1].At
		}
	}
	all := j.Oracles[name]
	all.Checks += more.Checks
	all.Broken += more.Broken
	all.WallTime += more.WallTime
	all.Findings = append(all.Findings, more.Findings...)
	j.Oracles[name] = all
	j.Findings = append(j.Findings, more.Findings...)
}

// conclude derives the verdict from the most severe finding.
func (j *Result) conclude(small bool) {
	j.Verdict = worst(j.Findings)
	if j.Verdict.Proven() {
		// Drop inconclusive searches so that they are not mistaken for violations.
		j.Findings = slices.DeleteFunc(j.Findings, func(f Finding) bool { return f.Undecided })
	}
	if err := j.checkNotVacuous(small); j.Verdict == OK && err != nil {
		j.Verdict = Vacuous
		j.Findings = append(j.Findings, Finding{Oracle: Program, Message: err.Error()})
	}
}

// checkNotVacuous returns an error if a run did too little to be meaningful. Every run needs client
// operations and oracle checks. Unless small is set, it must also exercise the planned workload and
// faults, or use locks if there is no plan. Events after healing are ignored, because every client
// acquires a lock in that phase.
func (j *Result) checkNotVacuous(small bool) error {
	lines := j.History.Lines
	var compared uint64
	var idle []string
	for _, o := range oracle.All() {
		compared += j.Oracles[o.Name].Checks
		if j.Oracles[o.Name].Checks == 0 {
			idle = append(idle, o.Name)
		}
	}
	healed := slices.IndexFunc(lines, func(l history.Line) bool {
		p, is := l.Event.(history.Phase)
		return is && p.Name == history.PhaseHealed
	})
	if healed < 0 {
		healed = len(lines)
	}
	c, onlyCalls := countEvents(lines[:healed]), oracle.HasOnlyCalls(j.History)
	acquires := plan.Actions[*plan.Acquire](j.Plan)
	switch {
	case len(lines) == 0:
		return errors.New("the history is empty")
	case !j.complete():
		return errors.New("the history is incomplete")
	case j.Counts.Operations == 0:
		return errors.New("no client sent a request")
	case compared == 0:
		return errors.New("no oracle checked a client response")
	case len(j.Plan.Workers) > 0 && onlyCalls:
		return errors.New("the run recorded neither its log nor any client requests")
	case small:
		return nil
	case len(j.Plan.Workers) == 0 &&
		(slices.Contains(idle, history.OracleLinearizability) || slices.Contains(idle, history.OracleReferenceModel) && !onlyCalls):
		return errors.New(strings.Join(idle, ", ") + " had nothing to check")
	case c.Grants == 0 && len(acquires) > 0:
		return errors.New("no lock was granted, although the plan has acquires")
	case c.Writes == 0 && slices.ContainsFunc(acquires, func(a *plan.Acquire) bool { return a.Act > 0 }):
		return errors.New("no guarded resource was used, although the plan has guarded writes")
	case c.OverHTTP == 0 && j.History.Header().Target == history.TargetProcess &&
		slices.ContainsFunc(plan.Actions[*plan.Lease](j.Plan), func(a *plan.Lease) bool { return a.HTTP }):
		return errors.New("no lease was granted over HTTP, although the plan has lease requests")
	case c.OverRedis == 0 && j.History.Header().Target == history.TargetProcess && len(plan.Actions[*plan.Keys](j.Plan)) > 0:
		return errors.New("no key was granted on a Redis port, although the plan has Redis requests")
	case c.Faults == 0 && len(j.Plan.Faults) > 0:
		return errors.New("none of the planned faults was injected")
	}
	return nil
}

// complete reports whether the history contains its final phase.
func (j *Result) complete() bool {
	for _, l := range slices.Backward(j.History.Lines) {
		if p, is := l.Event.(history.Phase); is {
			return p.Name == history.PhaseEnd
		}
	}
	return false
}
