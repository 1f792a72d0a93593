package swarm

import (
	"fmt"
	"slices"
	"strings"

	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
	"lockstep/sim/monitors"
)

// Coverage is only enforced above these run counts, so that small swarms are not flaky. For a fault kind that
// fires in 5% of eligible runs, the chance of never firing in 200 runs is about 1 in 30,000.
const (
	minRunsForEventCounts   = 10
	minRunsForFaultCoverage = 200
	minRunsForInjectionRate = 300
	minRunsForMarkCoverage  = 300
	// minInjectionRate is the minimum fraction of eligible runs in which each fault kind must be injected.
	minInjectionRate = 0.05
)

// missingCoverage lists the coverage gaps according to Config.RequireMinCoverage and Config.RequireFullCoverage.
func (r *Report) missingCoverage(cfg Config) []string {
	var gaps []string
	addGap := func(format string, args ...any) { gaps = append(gaps, fmt.Sprintf(format, args...)) }
	if cfg.RequireMinCoverage {
		r.checkEventCounts(cfg, addGap)
	}
	r.checkFaultCoverage(cfg, addGap)
	mixed := cfg.usesAllScenes() && !cfg.Limits.NoFaults
	missing := slices.DeleteFunc(r.UnreachedMarks(), func(mark string) bool { return slices.Contains(cfg.OptionalMarks, mark) })
	if len(missing) > 0 && (cfg.RequireFullCoverage || mixed && r.mixedSceneRunCount >= minRunsForMarkCoverage) {
		addGap("%d marks were not reached in %d runs: %s", len(missing), len(r.Runs), strings.Join(missing, "; "))
	}
	if unused := r.uncheckedRules(); len(unused) > 0 && (cfg.RequireFullCoverage || mixed && r.mixedSceneRunCount >= minRunsForMarkCoverage) {
		addGap("these rules never applied in %d runs: %s", len(r.Runs), strings.Join(unused, ", "))
	}
	if unused := r.oraclesWithoutChecks(cfg); len(unused) > 0 && (cfg.RequireFullCoverage || mixed && len(r.Runs) >= minRunsForEventCounts) {
		addGap("%s performed no checks in %d runs", strings.Join(unused, ", "), len(r.Runs))
	}
	return gaps
}

func (r *Report) checkEventCounts(cfg Config, addGap func(format string, args ...any)) {
	if len(r.Runs) >= minRunsForEventCounts && cfg.usesAllScenes() {
		for _, c := range []struct {
			what      string
			count     int
			minPerRun int // per run, on average
		}{
			{"operations", r.Counts.Operations, 50},
			{"grants", r.Counts.Grants, 10},
			{"waits", r.Counts.QueuedRequests, 5},
			{"leaderships", r.Counts.LeaderTerms, 1},
			{"writes to guarded resources", r.Counts.Writes, 10},
		} {
			if c.count < c.minPerRun*len(r.Runs) {
				addGap("%d runs had %d %s in total, expected at least %d per run", len(r.Runs), c.count, c.what, c.minPerRun)
			}
		}
		if r.Counts.ExpiredSessions == 0 {
			addGap("no session expired in %d runs", len(r.Runs))
		}
	}
	if cfg.Limits.Scene == plan.SceneExcessDrift && (r.Counts.OverlappingGrants == 0 || r.Counts.RejectedWrites == 0) {
		addGap("excess clock drift caused %d overlapping validity periods and %d rejected late writes, too few to show that the limit matters",
			r.Counts.OverlappingGrants, r.Counts.RejectedWrites)
	}
}

func (r *Report) checkFaultCoverage(cfg Config, addGap func(format string, args ...any)) {
	if cfg.RequireFullCoverage && len(r.FaultKinds) == 0 {
		addGap("no kind of fault was possible in any run")
	}
	for _, k := range r.FaultKinds {
		switch {
		case k.InjectedRuns == 0 && (cfg.RequireFullCoverage && k.EligibleRuns > 0 || k.EligibleRuns >= minRunsForFaultCoverage):
			addGap("the fault %s never fired, though it was possible in %d runs", k.Kind, k.EligibleRuns)
		case k.EligibleRuns >= minRunsForInjectionRate && k.InjectionRate() < minInjectionRate:
			addGap("the fault %s fired in %d of the %d runs in which it was possible, which is less than %.0f %%",
				k.Kind, k.InjectedRuns, k.EligibleRuns, 100*minInjectionRate)
		}
	}
}

// UnreachedMarks returns the coverage marks that no run reached.
func (r *Report) UnreachedMarks() []string {
	var names []string
	for _, m := range r.Marks {
		if m.RunCount == 0 {
			names = append(names, m.Mark)
		}
	}
	return names
}

func (r *Report) uncheckedRules() []string {
	return slices.DeleteFunc(monitors.RuleNames(), func(rule string) bool { return r.RuleCheckCounts[rule] > 0 })
}

func (r *Report) oraclesWithoutChecks(cfg Config) []string {
	return slices.DeleteFunc(history.OracleNames(), func(name string) bool {
		return slices.Contains(cfg.DisabledOracles, name) || name == history.OraclePathOwnership && r.federatedRunCount == 0 ||
			slices.ContainsFunc(r.Oracles, func(o OracleStats) bool { return o.Oracle == name && o.Checks > 0 })
	})
}
