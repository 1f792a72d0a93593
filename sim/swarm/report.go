package swarm

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/nemesis"
	"lockstep/chaos/plan"
	"lockstep/internal/testprobe"
	"lockstep/sim/checker"
)

// Report is the result of a swarm.
type Report struct {
	// Runs holds the results in seed order. PlannedRuns is the number of runs requested, or 0 if the
	// swarm ran until a time limit or coverage goal was reached.
	Runs        []RunSummary `json:"runs"`
	PlannedRuns int          `json:"planned"`
	// Interrupted is set if the swarm was stopped early.
	Interrupted bool `json:"interrupted,omitzero"`
	// DeterminismReruns is the number of runs repeated to check determinism.
	DeterminismReruns int `json:"determinism_reruns"`

	Counts checker.Counts `json:"counts"`
	// VirtualTime and WallTime are the simulated and wall-clock times, summed over all runs.
	// Elapsed is the duration of the swarm.
	VirtualTime time.Duration `json:"virtual_time_ns"`
	WallTime    time.Duration `json:"wall_time_ns"`
	Elapsed     time.Duration `json:"elapsed_ns"`

	FaultKinds []FaultKindStats `json:"kinds,omitempty"`
	Marks      []MarkStats      `json:"marks,omitempty"`
	Oracles    []OracleStats    `json:"oracles,omitempty"`
	// RuleCheckCounts counts how many times each protocol rule was checked.
	RuleCheckCounts map[string]uint64 `json:"rules,omitempty"`
	// FeatureFaultCounts counts the runs for each combination of feature and fault kind. Faults
	// that were planned but never injected are excluded.
	FeatureFaultCounts FeatureFaultCounts `json:"feature_fault_counts,omitempty"`
	// FaultVictims counts the processes that faults hit, by their role and activity.
	FaultVictims nemesis.VictimCounts `json:"victims,omitempty"`
	// CoverageGaps lists the coverage gaps.
	CoverageGaps []string  `json:"coverage_gaps,omitempty"`
	Failures     []Failure `json:"failures,omitempty"`

	// InjectedFaults counts the injected faults by family and kind. It merges the variants of a kind.
	InjectedFaults map[string]map[string]int `json:"injected,omitempty"`
	// TimelineFile is the file with the timeline of the run with TimelineSeed, if one was written.
	TimelineFile string `json:"timeline,omitempty"`
	TimelineSeed uint64 `json:"timeline_seed,omitzero"`

	planConfig PlanConfig
	// mixedSceneRunCount counts the runs of plan.SceneMixed.
	federatedRunCount  int
	mixedSceneRunCount int
	faultStatsByKind   map[string]*FaultKindStats
	markStatsByName    map[string]*MarkStats
	oracleStatsByName  map[string]*OracleStats
}

// FaultKindStats holds the statistics for one fault kind.
type FaultKindStats struct {
	Kind string `json:"kind"`
	// EligibleRuns, PlannedRuns and InjectedRuns count the runs in which the fault was eligible,
	// planned and injected.
	EligibleRuns int `json:"eligible_runs"`
	PlannedRuns  int `json:"planned_runs"`
	InjectedRuns int `json:"injected_runs"`
	// Injections counts the injections. MissedInjections counts those that found no target.
	Injections       int `json:"injections"`
	MissedInjections int `json:"missed_injections"`
}

// InjectionRate returns the fraction of possible runs in which the fault was injected.
func (k FaultKindStats) InjectionRate() float64 { return ratio(k.InjectedRuns, k.EligibleRuns) }

// MarkStats counts how often a coverage mark was reached.
type MarkStats struct {
	Mark string `json:"mark"`
	// RunCount counts the runs that reached the mark.
	RunCount int    `json:"runs"`
	Hits     uint64 `json:"hits"`
}

// OracleStats summarizes the work of one oracle.
type OracleStats struct {
	Oracle string `json:"oracle"`
	// Checks counts nontrivial checks, and Findings counts failures.
	Checks   uint64 `json:"checks"`
	Findings int    `json:"findings,omitzero"`
	// WallTime is the oracle's total wall-clock time. SlowestTime and SlowestSeed identify its slowest run.
	WallTime    time.Duration `json:"wall_time_ns"`
	SlowestTime time.Duration `json:"slowest_ns"`
	SlowestSeed uint64        `json:"slowest_seed"`
}

// newReport registers every coverage mark up front, so that unreached marks are reported too.
func newReport(cfg Config) *Report {
	r := &Report{
		faultStatsByKind: map[string]*FaultKindStats{}, markStatsByName: map[string]*MarkStats{}, oracleStatsByName: map[string]*OracleStats{},
		RuleCheckCounts: map[string]uint64{}, FeatureFaultCounts: FeatureFaultCounts{},
		FaultVictims: nemesis.VictimCounts{}, planConfig: cfg.PlanConfig,
		InjectedFaults: map[string]map[string]int{},
	}
	if !cfg.BriefOutput && cfg.MinRuns == 0 {
		r.PlannedRuns = len(cfg.Seeds)
	}
	for _, m := range testprobe.AllMarks() {
		r.markStatsByName[m.String()] = &MarkStats{Mark: m.String()}
	}
	return r
}

// addRun adds a run to the report. i is the run's index in Config.Seeds.
func (r *Report) addRun(i int, run RunSummary, res *checker.Result, cfg Config) {
	run.seedIndex = i
	r.Runs = append(r.Runs, run)
	if run.WasRerun {
		r.DeterminismReruns++
	}
	if res.Plan.Settings.Federated() {
		r.federatedRunCount++
	} else if res.Plan.Settings.MaxGrantGap == 0 {
		r.mixedSceneRunCount++
	}
	r.Counts.Add(run.Counts)
	r.VirtualTime += run.VirtualTime
	r.WallTime += run.WallTime
	r.addFaultKindStats(res, cfg)
	r.addInjectedFaults(res.RunnerResult.NemesisOutcome.Faults)
	for _, m := range res.RunnerResult.MarkCounts {
		t := getOrInitStats(r.markStatsByName, m.Mark, MarkStats{Mark: m.Mark})
		t.Hits += m.Hits
		if m.Hits > 0 {
			t.RunCount++
		}
	}
	for rule, times := range res.RunnerResult.MonitorReport.CheckCountByRule {
		r.RuleCheckCounts[rule] += times
	}
	for name, found := range res.Assessments {
		o := getOrInitStats(r.oracleStatsByName, name, OracleStats{Oracle: name})
		o.Checks += found.Checks
		o.WallTime += found.WallTime
		if found.WallTime > o.SlowestTime {
			o.SlowestTime, o.SlowestSeed = found.WallTime, run.Seed
		}
	}
	for _, f := range res.Findings {
		getOrInitStats(r.oracleStatsByName, f.Oracle, OracleStats{Oracle: f.Oracle}).Findings++
	}
}

func (r *Report) addFaultKindStats(res *checker.Result, cfg Config) {
	for _, k := range fault.Kinds() {
		if cfg.couldGenerateFault(k, res.Plan) {
			getOrInitStats(r.faultStatsByKind, k.Name, FaultKindStats{Kind: k.Name}).EligibleRuns++
		}
	}
	var fired []string
	for _, t := range res.RunnerResult.NemesisOutcome.Faults {
		if res.Plan.Settings.Federated() && !strings.HasPrefix(t.Kind, "on=") &&
			!res.Plan.CouldIncludeFaultKind(fault.KindOf(fault.NewEffect(t.Kind))) {
			continue // avoid inflating this kind's injection rate
		}
		k := getOrInitStats(r.faultStatsByKind, t.Kind, FaultKindStats{Kind: t.Kind})
		k.PlannedRuns++
		k.Injections += t.InjectedCount
		k.MissedInjections += t.SkippedCount
		if t.InjectedCount > 0 {
			k.InjectedRuns++
			fired = append(fired, t.Kind)
		}
	}
	r.FeatureFaultCounts.add(res.Plan.Features(), fired)
	for kind, victims := range res.RunnerResult.NemesisOutcome.VictimCounts {
		for victim, n := range victims {
			r.FaultVictims.Add(kind, victim, n)
		}
	}
}

func (r *Report) addInjectedFaults(tallies []nemesis.FaultTally) {
	for _, t := range tallies {
		if t.InjectedCount == 0 {
			continue
		}
		effect := t.Kind
		if strings.HasPrefix(effect, "on=") { // drop the triggering event
			_, effect, _ = strings.Cut(effect, " ")
		}
		family := fault.KindOf(fault.NewEffect(effect)).Family
		if r.InjectedFaults[family] == nil {
			r.InjectedFaults[family] = map[string]int{}
		}
		kind, _, _ := strings.Cut(effect, " ")
		r.InjectedFaults[family][kind] += t.InjectedCount
	}
}

func (c PlanConfig) couldGenerateFault(k fault.Kind, p plan.Plan) bool {
	l := c.Limits
	chosen := len(l.FaultKinds) == 0 || k.MatchesAnyName(l.FaultKinds)
	isSupported := p.Settings.Transport.Capabilities().Has(k.RequiredCaps)
	return (c.usesAllScenes() || p.Settings.Federated()) && !l.NoFaults && chosen && isSupported && p.CouldIncludeFaultKind(k)
}

func (c PlanConfig) usesAllScenes() bool {
	return c.Limits.Scene == 0 || c.Limits.Scene == plan.SceneMixed
}

func getOrInitStats[T any](statsByName map[string]*T, name string, initial T) *T {
	if statsByName[name] == nil {
		statsByName[name] = &initial
	}
	return statsByName[name]
}

// finalize sorts the report and checks coverage. It can be called again after adding more runs.
func (r *Report) finalize(cfg Config, interrupted bool) {
	r.Interrupted = interrupted
	r.FaultKinds, r.Marks, r.Oracles, r.CoverageGaps = nil, nil, nil, nil
	slices.SortFunc(r.Runs, func(a, b RunSummary) int { return cmp.Compare(a.seedIndex, b.seedIndex) })
	for _, k := range fault.Kinds() {
		if t := r.faultStatsByKind[k.Name]; t != nil {
			r.FaultKinds = append(r.FaultKinds, *t)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.markStatsByName)) {
		r.Marks = append(r.Marks, *r.markStatsByName[name])
	}
	for _, name := range slices.Sorted(maps.Keys(r.oracleStatsByName)) {
		r.Oracles = append(r.Oracles, *r.oracleStatsByName[name])
	}
	if (cfg.RequireMinCoverage || cfg.RequireFullCoverage) && !interrupted {
		r.CoverageGaps = r.missingCoverage(cfg)
	}
}

// FailedRuns returns the runs that failed.
func (r *Report) FailedRuns() []RunSummary {
	return slices.DeleteFunc(slices.Clone(r.Runs), func(run RunSummary) bool { return run.Verdict == checker.OK })
}

// WorstRun returns the first run with the most severe verdict, or the last run if all passed.
// Insufficient coverage turns an OK verdict into Vacuous.
func (r *Report) WorstRun() (RunSummary, bool) {
	if len(r.Runs) == 0 {
		return RunSummary{}, false
	}
	if failed := r.FailedRuns(); len(failed) > 0 {
		return slices.MinFunc(failed, func(a, b RunSummary) int { return checker.CompareSeverity(a.Verdict, b.Verdict) }), true
	}
	last := r.Runs[len(r.Runs)-1]
	if len(r.CoverageGaps) > 0 {
		last.Verdict = checker.Vacuous
	}
	return last, true
}

// OracleTimeFraction returns the fraction of wall-clock time spent in oracles.
func (r *Report) OracleTimeFraction() float64 {
	var took time.Duration
	for _, o := range r.Oracles {
		took += o.WallTime
	}
	return ratio(took, r.WallTime)
}

func ratio[T int | time.Duration](a, b T) float64 {
	if b == 0 {
		return 0
	}
	return float64(a) / float64(b)
}
