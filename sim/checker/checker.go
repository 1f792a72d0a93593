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
	// Mutants lists the mutants to enable. DisabledOracles lists the oracles to skip.
	Mutants, DisabledOracles []string
	// MaxSearchSteps is the maximum number of steps in each oracle search. A search that exceeds it is
	// undecided. 0 means oracle.DefaultMaxSteps.
	MaxSearchSteps int
	// LogOutput receives the logs of nodes and clients. It may be nil.
	LogOutput io.Writer
	// HistoryOutput receives the history as the guest prints it. It may be nil.
	HistoryOutput io.Writer
	// Timeout limits the guest's wall-clock time. Exceeding it is treated as a crash. 0 means no limit.
	Timeout time.Duration
	// AllowPartialWorkload accepts runs that do not exercise the whole planned workload, as is common with shrunk
	// or handwritten plans. A run with no activity is still vacuous.
	AllowPartialWorkload bool
}

// Finding is a problem reported by an oracle.
type Finding = history.Finding

// SimulatorOracleName is used as the oracle name for crashes, nondeterminism and vacuous runs.
const SimulatorOracleName = "simulator"

// Result is a run with its verdict.
type Result struct {
	Plan    plan.Plan
	Mutants []string
	// DisabledOracles lists the oracles that were skipped.
	DisabledOracles []string
	Verdict         Verdict
	// Findings holds the oracle findings, most informative first, or the crash output. Inconclusive
	// searches are only included if there are no other findings.
	Findings []Finding
	// Assessments holds the assessment from each oracle that ran.
	Assessments map[string]oracle.Assessment
	// OutputDigest is the hash of the guest's output.
	OutputDigest [32]byte
	// NativeBinary is the path of the native simulator that made the run, or empty for any other run.
	NativeBinary string
	// Seed is the seed that generated Plan, and SeedReplayCommand runs that seed again. The swarm sets
	// them for timelines. SeedReplayCommand is empty for a shrunk or handwritten plan.
	Seed              uint64
	SeedReplayCommand string
	// TimedOut is set if the run timed out, in which case the result and digest are incomplete.
	TimedOut bool
	// History is the recorded history, up to the first unreadable event.
	History *history.Log
	// RunnerResult holds the results reported by the runner.
	RunnerResult runner.RunResult
	Counts       Counts
	// WallTime is the wall-clock time spent running and checking the plan.
	WallTime time.Duration
}

// Check computes the verdict for a history. Pass zero values for p and reported if only the history is
// available. The oracles are skipped if the run itself is broken.
func Check(log *history.Log, p plan.Plan, reported runner.RunResult, opts Options) *Result {
	start := time.Now() //nolint:forbidigo // measures wall-clock time
	res := &Result{
		Plan: p, Mutants: opts.Mutants, DisabledOracles: opts.DisabledOracles, History: log,
		RunnerResult: reported, Assessments: map[string]oracle.Assessment{},
	}
	res.Counts = countEvents(log.Lines)
	res.Counts.OverlappingGrants = oracle.CountOverlaps(log)
	res.Counts.FaultTime, res.Counts.CheckedFaultTime = oracle.MeasureFaultTime(log)
	if reported.SimulatorError != "" {
		res.Verdict, res.Findings = Crash, []Finding{{Oracle: SimulatorOracleName, Message: reported.SimulatorError}}
		return res
	}
	for name, checks := range reported.MonitorReport.CheckCountByOracle {
		res.Assessments[name] = oracle.Assessment{Checks: checks}
	}
	for _, f := range reported.MonitorReport.Findings {
		res.addAssessment(f.Oracle, oracle.Assessment{Violations: 1, Findings: []Finding{f}})
	}
	for _, o := range oracle.ForHistory(log.Header(), opts.MaxSearchSteps) {
		if slices.Contains(opts.DisabledOracles, o.Name) {
			continue
		}
		oracleStart := time.Now() //nolint:forbidigo // as above
		assessment := o.Check(log)
		assessment.WallTime = time.Since(oracleStart) //nolint:forbidigo // as above
		res.addAssessment(o.Name, assessment)
	}
	res.computeVerdict(opts.AllowPartialWorkload)
	res.WallTime = time.Since(start) //nolint:forbidigo // as above
	return res
}

// addAssessment merges in an oracle's assessment. The replica-state and single-history oracles report twice,
// because they also have monitors inside the cluster.
func (res *Result) addAssessment(name string, added oracle.Assessment) {
	for i := range added.Findings {
		f := &added.Findings[i]
		f.Oracle, f.Liveness = name, name == history.OracleLiveness
		if n := len(f.Seqs); n > 0 {
			f.StartTime, f.EndTime = res.History.Lines[f.Seqs[0]-1].At, res.History.Lines[f.Seqs[n-1]-1].At
		}
	}
	total := res.Assessments[name]
	total.Checks += added.Checks
	total.Violations += added.Violations
	total.WallTime += added.WallTime
	total.Findings = append(total.Findings, added.Findings...)
	res.Assessments[name] = total
	res.Findings = append(res.Findings, added.Findings...)
}

// computeVerdict derives the verdict from the most severe finding.
func (res *Result) computeVerdict(partial bool) {
	res.Verdict = worstVerdict(res.Findings)
	if res.Verdict.ProvesBug() {
		// Drop inconclusive searches so that they are not mistaken for violations.
		res.Findings = slices.DeleteFunc(res.Findings, func(f Finding) bool { return f.Undecided })
	}
	if err := res.checkNotVacuous(partial); res.Verdict == OK && err != nil {
		res.Verdict = Vacuous
		res.Findings = append(res.Findings, Finding{Oracle: SimulatorOracleName, Message: err.Error()})
	}
}

// checkNotVacuous returns an error if a run did too little to be meaningful. Every run needs client
// operations and oracle checks. Unless partial is set, it must also exercise the planned workload and
// faults, or use locks if there is no plan. Events after healing are ignored, because every client
// acquires a lock in that phase.
func (res *Result) checkNotVacuous(partial bool) error {
	lines := res.History.Lines
	var compared uint64
	var idle []string
	for _, o := range oracle.All() {
		compared += res.Assessments[o.Name].Checks
		if res.Assessments[o.Name].Checks == 0 {
			idle = append(idle, o.Name)
		}
	}
	healed := slices.IndexFunc(lines, func(l history.Line) bool {
		p, ok := l.Event.(history.Phase)
		return ok && p.Name == history.PhaseHealed
	})
	if healed < 0 {
		healed = len(lines)
	}
	c, onlyCalls := countEvents(lines[:healed]), oracle.IsBlackBoxHistory(res.History)
	acquires := plan.ActionsOfType[*plan.Acquire](res.Plan)
	switch {
	case len(lines) == 0:
		return errors.New("the history is empty")
	case !res.isHistoryComplete():
		return errors.New("the history is incomplete")
	case res.Counts.Operations == 0:
		return errors.New("no client sent a request")
	case compared == 0:
		return errors.New("no oracle checked a client response")
	case len(res.Plan.Workers) > 0 && onlyCalls:
		return errors.New("the run recorded neither its log nor any client requests")
	case partial:
		return nil
	case len(res.Plan.Workers) == 0 &&
		(slices.Contains(idle, history.OracleLinearizability) || slices.Contains(idle, history.OracleReferenceModel) && !onlyCalls):
		return errors.New(strings.Join(idle, ", ") + " had nothing to check")
	case c.Grants == 0 && len(acquires) > 0:
		return errors.New("no lock was granted, although the plan has acquires")
	case c.Writes == 0 && slices.ContainsFunc(acquires, func(a *plan.Acquire) bool { return a.WriteInterval > 0 }):
		return errors.New("no guarded resource was used, although the plan has guarded writes")
	case c.HTTPLeases == 0 && res.History.Header().Target == history.TargetProcess &&
		slices.ContainsFunc(plan.ActionsOfType[*plan.AcquireLease](res.Plan), func(a *plan.AcquireLease) bool { return a.UseHTTP }):
		return errors.New("no lease was granted over HTTP, although the plan has lease requests")
	case c.RedisAcquires == 0 && res.History.Header().Target == history.TargetProcess &&
		len(plan.ActionsOfType[*plan.AcquireRedisKeys](res.Plan)) > 0:
		return errors.New("no key was granted on a Redis port, although the plan has Redis requests")
	case c.Faults == 0 && len(res.Plan.Faults) > 0:
		return errors.New("none of the planned faults was injected")
	}
	return nil
}

// isHistoryComplete reports whether the history contains its final phase.
func (res *Result) isHistoryComplete() bool {
	for _, l := range slices.Backward(res.History.Lines) {
		if p, ok := l.Event.(history.Phase); ok {
			return p.Name == history.PhaseEnd
		}
	}
	return false
}
