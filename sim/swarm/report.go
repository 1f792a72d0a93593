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
	// Runs holds the results in seed order. Planned is the number of runs requested, or 0 if the swarm
	// ran until a time limit or coverage goal was reached.
	Runs    []Run `json:"runs"`
	Planned int   `json:"planned"`
	// Interrupted is set if the swarm was stopped early.
	Interrupted bool `json:"interrupted,omitzero"`
	// RepeatedRuns is the number of runs repeated to check determinism.
	RepeatedRuns int `json:"repeated_runs"`

	Counts checker.Counts `json:"counts"`
	// VirtualTime and WallTime are the simulated and wall-clock times, summed over all runs. Elapsed is the duration of the swarm.
	VirtualTime time.Duration `json:"virtual_time_ns"`
	WallTime    time.Duration `json:"wall_time_ns"`
	Elapsed     time.Duration `json:"elapsed_ns"`

	Kinds   []KindTally   `json:"kinds,omitempty"`
	Marks   []MarkTally   `json:"marks,omitempty"`
	Oracles []OracleTally `json:"oracles,omitempty"`
	// Rules counts how many times each protocol rule was checked.
	Rules map[string]uint64 `json:"rules,omitempty"`
	// Pairs counts the runs for each combination of feature and fault kind. Faults that were planned but
	// never injected are excluded.
	Pairs Pairs `json:"pairs,omitempty"`
	// Victims counts the processes that faults hit, by their role and activity.
	Victims nemesis.Victims `json:"victims,omitempty"`
	// CoverageGaps lists the coverage gaps.
	CoverageGaps []string  `json:"coverage_gaps,omitempty"`
	Failures     []Failure `json:"failures,omitempty"`

	// Injected counts the injected faults by family and kind. It merges the variants of a kind.
	Injected map[string]map[string]int `json:"injected,omitempty"`
	// Timeline is the file with the timeline of the run with TimelineSeed, if one was written.
	Timeline     string `json:"timeline,omitempty"`
	TimelineSeed uint64 `json:"timeline_seed,omitzero"`

	recipe Recipe
	// federations counts the runs with several clusters, and mixedRuns those of plan.SceneMixed.
	federations int
	mixedRuns   int
	kinds       map[string]*KindTally
	marks       map[string]*MarkTally
	checks      map[string]*OracleTally
}

// KindTally holds the statistics for one fault kind.
type KindTally struct {
	Kind string `json:"kind"`
	// EligibleRuns, PlannedRuns and InjectedRuns count the runs in which the fault was eligible, planned and injected.
	EligibleRuns int `json:"eligible_runs"`
	PlannedRuns  int `json:"planned_runs"`
	InjectedRuns int `json:"injected_runs"`
	// Injections counts the injections. Missed counts those that found no target.
	Injections       int `json:"injections"`
	MissedInjections int `json:"missed_injections"`
}

// Share returns the fraction of possible runs in which the fault was injected.
func (k KindTally) Share() float64 { return ratio(k.InjectedRuns, k.EligibleRuns) }

// MarkTally counts how often a coverage mark was reached.
type MarkTally struct {
	Mark string `json:"mark"`
	// Runs counts the runs that reached the mark. Times is the total hit count.
	Runs int    `json:"runs"`
	Hits uint64 `json:"hits"`
}

// OracleTally summarizes the work of one oracle.
type OracleTally struct {
	Oracle string `json:"oracle"`
	// Checks counts nontrivial checks, and Findings counts failures.
	Checks   uint64 `json:"checks"`
	Findings int    `json:"findings,omitzero"`
	// WallTime is the oracle's total wall-clock time. Slowest and SlowestSeed identify its slowest run.
	WallTime    time.Duration `json:"wall_time_ns"`
	Slowest     time.Duration `json:"slowest_ns"`
	SlowestSeed uint64        `json:"slowest_seed"`
}

// newReport registers every coverage mark up front, so that unreached marks are reported too.
func newReport(cfg Config) *Report {
	r := &Report{
		kinds: map[string]*KindTally{}, marks: map[string]*MarkTally{}, checks: map[string]*OracleTally{},
		Rules: map[string]uint64{}, Pairs: Pairs{}, Victims: nemesis.Victims{}, recipe: cfg.Recipe,
		Injected: map[string]map[string]int{},
	}
	if !cfg.Brief && cfg.MinRuns == 0 {
		r.Planned = len(cfg.Seeds)
	}
	for _, m := range testprobe.AllCoverage() {
		r.marks[m.String()] = &MarkTally{Mark: m.String()}
	}
	return r
}

// add adds a run to the report. i is the run's index in Config.Seeds.
func (r *Report) add(i int, run Run, j *checker.Result, cfg Config) {
	run.index = i
	r.Runs = append(r.Runs, run)
	if run.Repeated {
		r.RepeatedRuns++
	}
	if j.Plan.Settings.Federated() {
		r.federations++
	} else if j.Plan.Settings.GrantWithin == 0 {
		r.mixedRuns++
	}
	r.Counts.Add(run.Counts)
	r.VirtualTime += run.VirtualTime
	r.WallTime += run.WallTime
	r.addKinds(j, cfg)
	r.addInjectedFaults(j.RunnerResult.World.Faults)
	for _, m := range j.RunnerResult.Marks {
		t := tallyOf(r.marks, m.Mark, MarkTally{Mark: m.Mark})
		t.Hits += m.Hits
		if m.Hits > 0 {
			t.Runs++
		}
	}
	for rule, times := range j.RunnerResult.Monitors.Rules {
		r.Rules[rule] += times
	}
	for name, found := range j.Assessments {
		o := tallyOf(r.checks, name, OracleTally{Oracle: name})
		o.Checks += found.Checks
		o.WallTime += found.WallTime
		if found.WallTime > o.Slowest {
			o.Slowest, o.SlowestSeed = found.WallTime, run.Seed
		}
	}
	for _, f := range j.Findings {
		tallyOf(r.checks, f.Oracle, OracleTally{Oracle: f.Oracle}).Findings++
	}
}

func (r *Report) addKinds(j *checker.Result, cfg Config) {
	for _, k := range fault.Kinds() {
		if cfg.couldGenerate(k, j.Plan) {
			tallyOf(r.kinds, k.Name, KindTally{Kind: k.Name}).EligibleRuns++
		}
	}
	var fired []string
	for _, t := range j.RunnerResult.World.Faults {
		if j.Plan.Settings.Federated() && !strings.HasPrefix(t.Kind, "on=") && !j.Plan.Admits(fault.KindOf(fault.New(t.Kind))) {
			continue // avoid inflating this kind's injection rate
		}
		k := tallyOf(r.kinds, t.Kind, KindTally{Kind: t.Kind})
		k.PlannedRuns++
		k.Injections += t.Fired
		k.MissedInjections += t.Missed
		if t.Fired > 0 {
			k.InjectedRuns++
			fired = append(fired, t.Kind)
		}
	}
	r.Pairs.add(j.Plan.Features(), fired)
	for kind, victims := range j.RunnerResult.World.Victims {
		for victim, n := range victims {
			r.Victims.Add(kind, victim, n)
		}
	}
}

func (r *Report) addInjectedFaults(tallies []nemesis.Tally) {
	for _, t := range tallies {
		if t.Fired == 0 {
			continue
		}
		effect := t.Kind
		if strings.HasPrefix(effect, "on=") { // drop the triggering event
			_, effect, _ = strings.Cut(effect, " ")
		}
		family := fault.KindOf(fault.New(effect)).Family
		if r.Injected[family] == nil {
			r.Injected[family] = map[string]int{}
		}
		kind, _, _ := strings.Cut(effect, " ")
		r.Injected[family][kind] += t.Fired
	}
}

// couldGenerate reports whether the recipe could have included fault kind k in plan p.
func (r Recipe) couldGenerate(k fault.Kind, p plan.Plan) bool {
	l := r.Limits
	chosen := len(l.Kinds) == 0 || k.Among(l.Kinds)
	able := p.Settings.Transport.Can().Has(k.Needs)
	return (r.mixed() || p.Settings.Federated()) && !l.Calm && chosen && able && p.Admits(k)
}

// mixed reports whether plans are drawn from all scenes instead of a single one.
func (r Recipe) mixed() bool { return r.Limits.Scene == 0 || r.Limits.Scene == plan.SceneMixed }

func tallyOf[T any](of map[string]*T, name string, fresh T) *T {
	if of[name] == nil {
		of[name] = &fresh
	}
	return of[name]
}

// finish sorts the report and checks coverage. It can be called again after adding more runs.
func (r *Report) finish(cfg Config, interrupted bool) {
	r.Interrupted = interrupted
	r.Kinds, r.Marks, r.Oracles, r.CoverageGaps = nil, nil, nil, nil
	slices.SortFunc(r.Runs, func(a, b Run) int { return cmp.Compare(a.index, b.index) })
	for _, k := range fault.Kinds() {
		if t := r.kinds[k.Name]; t != nil {
			r.Kinds = append(r.Kinds, *t)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.marks)) {
		r.Marks = append(r.Marks, *r.marks[name])
	}
	for _, name := range slices.Sorted(maps.Keys(r.checks)) {
		r.Oracles = append(r.Oracles, *r.checks[name])
	}
	if (cfg.Gates || cfg.Coverage) && !interrupted {
		r.CoverageGaps = r.missingCoverage(cfg)
	}
}

// Failed returns the runs that failed.
func (r *Report) Failed() []Run {
	return slices.DeleteFunc(slices.Clone(r.Runs), func(run Run) bool { return run.Verdict == checker.OK })
}

// Worst returns the first run with the most severe verdict, or the last run if all passed.
// Insufficient coverage turns an OK verdict into Vacuous.
func (r *Report) Worst() (Run, bool) {
	if len(r.Runs) == 0 {
		return Run{}, false
	}
	if failed := r.Failed(); len(failed) > 0 {
		return slices.MinFunc(failed, func(a, b Run) int { return checker.CompareSeverity(a.Verdict, b.Verdict) }), true
	}
	last := r.Runs[len(r.Runs)-1]
	if len(r.CoverageGaps) > 0 {
		last.Verdict = checker.Vacuous
	}
	return last, true
}

// OracleShare returns the fraction of wall-clock time spent in oracles.
func (r *Report) OracleShare() float64 {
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
