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
	enoughForAll   = 10
	enoughForKinds = 200
	enoughForShare = 300
	enoughForMarks = 300
	// minShare is the minimum fraction of eligible runs in which each fault kind must be injected.
	minShare = 0.05
)

// missingCoverage lists the coverage gaps according to Config.Gates and Config.Coverage.
func (r *Report) missingCoverage(cfg Config) []string {
	var lacks []string
	say := func(format string, args ...any) { lacks = append(lacks, fmt.Sprintf(format, args...)) }
	if cfg.Gates {
		r.checkCounts(cfg, say)
	}
	r.checkFaults(cfg, say)
	mixed := cfg.mixed() && !cfg.Limits.Calm
	missing := slices.DeleteFunc(r.Unreached(), func(mark string) bool { return slices.Contains(cfg.OptionalMarks, mark) })
	if len(missing) > 0 && (cfg.Coverage || mixed && r.mixedRuns >= enoughForMarks) {
		say("%d marks were not reached in %d runs: %s", len(missing), len(r.Runs), strings.Join(missing, "; "))
	}
	if idle := r.idleRules(); len(idle) > 0 && (cfg.Coverage || mixed && r.mixedRuns >= enoughForMarks) {
		say("these rules never applied in %d runs: %s", len(r.Runs), strings.Join(idle, ", "))
	}
	if idle := r.idleOracles(cfg); len(idle) > 0 && (cfg.Coverage || mixed && len(r.Runs) >= enoughForAll) {
		say("%s performed no checks in %d runs", strings.Join(idle, ", "), len(r.Runs))
	}
	return lacks
}

// checkCounts reports event counts that are too low when summed over all runs.
func (r *Report) checkCounts(cfg Config, say func(format string, args ...any)) {
	if len(r.Runs) >= enoughForAll && cfg.mixed() {
		for _, c := range []struct {
			what  string
			count int
			least int // per run, on average
		}{
			{"operations", r.Counts.Operations, 50},
			{"grants", r.Counts.Grants, 10},
			{"waits", r.Counts.Waits, 5},
			{"leaderships", r.Counts.Leaderships, 1},
			{"writes to guarded resources", r.Counts.Writes, 10},
		} {
			if c.count < c.least*len(r.Runs) {
				say("%d runs had %d %s in total, expected at least %d per run", len(r.Runs), c.count, c.what, c.least)
			}
		}
		if r.Counts.Expiries == 0 {
			say("no session expired in %d runs", len(r.Runs))
		}
	}
	if cfg.Limits.Scene == plan.SceneRatesBeyond && (r.Counts.Overlaps == 0 || r.Counts.RejectedWrites == 0) {
		say("excess clock drift caused %d overlapping validity periods and %d rejected late writes, too few to show that the limit matters",
			r.Counts.Overlaps, r.Counts.RejectedWrites)
	}
}

// checkFaults reports fault kinds that were injected too rarely.
func (r *Report) checkFaults(cfg Config, say func(format string, args ...any)) {
	if cfg.Coverage && len(r.Kinds) == 0 {
		say("no kind of fault was possible in any run")
	}
	for _, k := range r.Kinds {
		switch {
		case k.InjectedRuns == 0 && (cfg.Coverage && k.EligibleRuns > 0 || k.EligibleRuns >= enoughForKinds):
			say("the fault %s never fired, though it was possible in %d runs", k.Kind, k.EligibleRuns)
		case k.EligibleRuns >= enoughForShare && k.Share() < minShare:
			say("the fault %s fired in %d of the %d runs in which it was possible, which is less than %.0f %%",
				k.Kind, k.InjectedRuns, k.EligibleRuns, 100*minShare)
		}
	}
}

// Unreached returns the coverage marks that no run reached.
func (r *Report) Unreached() []string {
	var names []string
	for _, m := range r.Marks {
		if m.Runs == 0 {
			names = append(names, m.Mark)
		}
	}
	return names
}

// idleRules returns the rules whose monitors had nothing to check.
func (r *Report) idleRules() []string {
	return slices.DeleteFunc(monitors.Rules(), func(rule string) bool { return r.Rules[rule] > 0 })
}

// idleOracles returns the enabled oracles that performed no checks.
func (r *Report) idleOracles(cfg Config) []string {
	return slices.DeleteFunc(history.OracleNames(), func(name string) bool {
		return slices.Contains(cfg.Disabled, name) || name == history.OraclePathOwnership && r.federations == 0 ||
			slices.ContainsFunc(r.Oracles, func(o OracleTally) bool { return o.Oracle == name && o.Checks > 0 })
	})
}
