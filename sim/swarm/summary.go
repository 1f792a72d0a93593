package swarm

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"lockstep/linearizability/history"
	"lockstep/sim/checker"
	"lockstep/sim/monitors"
)

// WriteSummary writes a few lines for readers who do not know the simulator: what ran, what was
// checked, and how to reproduce each failure. The last line starts with PASS, FAIL or INTERRUPTED.
// It writes nothing if there were no runs.
func (r *Report) WriteSummary(w io.Writer) error {
	worst, found := r.WorstRun()
	if !found {
		return nil
	}
	var b strings.Builder
	c := r.Counts
	fmt.Fprintf(&b, "\nSimulated %s of cluster time in %s.\n", formatDuration(r.VirtualTime), formatDuration(r.Elapsed))
	fmt.Fprintf(&b, "  Workload  %s client operations, %s locks granted\n", formatNumber(c.Operations), formatNumber(c.Grants))
	fmt.Fprintf(&b, "  Checked   %s\n", r.formatActiveOracles())
	fmt.Fprintf(&b, "  Coverage  %d of %d protocol rules, %d of %d rare code paths\n",
		len(r.RuleCheckCounts), len(monitors.RuleNames()), len(r.Marks)-len(r.UnreachedMarks()), len(r.Marks))
	fmt.Fprintf(&b, "  Faults    %s injected (bin/lockstep-sim kinds describes them)\n", formatNumber(c.Faults))
	r.writeInjectedFaults(&b)
	r.writeRarelyFiredFaults(&b)
	if r.TimelineFile != "" {
		fmt.Fprintf(&b, "  Timeline  Open %s in a browser to see seed %d.\n", r.TimelineFile, r.TimelineSeed)
	}
	scope := "These runs used WebAssembly, and replay exactly on any machine"
	if r.planConfig.NativeBinary != "" {
		scope = "These runs were native, and replay exactly with the same binary and kind of CPU"
	}
	fmt.Fprintf(&b, "  Replay    %s:\n            %s\n\n", scope, r.planConfig.SeedReplayCommand(r.seedToReplay(worst)))
	for _, gap := range r.CoverageGaps {
		fmt.Fprintf(&b, "too little happened: %s\n", gap)
	}
	failed := r.FailedRuns()
	for _, run := range failed {
		r.writeFailure(&b, run)
	}
	switch {
	case len(failed) > 0:
		fmt.Fprintf(&b, "FAIL: %d of %d runs failed (verdict=%v)\n", len(failed), len(r.Runs), worst.Verdict)
	case len(r.CoverageGaps) > 0:
		fmt.Fprintf(&b, "FAIL: the runs did not cover enough (verdict=%v)\n", worst.Verdict)
	case r.Interrupted:
		fmt.Fprintf(&b, "INTERRUPTED: no violations in %d runs so far\n", len(r.Runs))
	default:
		fmt.Fprintf(&b, "PASS: no violations in %d runs (%d repeated to check determinism)\n", len(r.Runs), r.DeterminismReruns)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// seedToReplay returns the seed for the example replay command. It prefers a failure, then the run
// whose timeline was written.
func (r *Report) seedToReplay(worst RunSummary) uint64 {
	if worst.Verdict == checker.OK && r.TimelineFile != "" {
		return r.TimelineSeed
	}
	return worst.Seed
}

// writeInjectedFaults writes the counts for each family of faults, with the most frequent kinds first.
func (r *Report) writeInjectedFaults(b *strings.Builder) {
	const maxLineWidth = 100
	for _, family := range slices.Sorted(maps.Keys(r.InjectedFaults)) {
		counts := r.InjectedFaults[family]
		kinds := slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b)) })
		line := fmt.Sprintf("    %-11s", family)
		for _, kind := range kinds {
			item := fmt.Sprintf(" %d %s,", counts[kind], kind)
			if len(line)+len(item) > maxLineWidth {
				b.WriteString(line + "\n")
				line = fmt.Sprintf("    %-11s", "")
			}
			line += item
		}
		b.WriteString(strings.TrimSuffix(line, ",") + "\n")
	}
}

// writeRarelyFiredFaults names the kinds that fired in less than half of the runs that planned them, lowest
// share first. It ignores kinds with too few runs to tell.
func (r *Report) writeRarelyFiredFaults(b *strings.Builder) {
	const minPlannedRuns = 10
	rare := slices.DeleteFunc(slices.Clone(r.FaultKinds), func(k FaultKindStats) bool {
		return k.PlannedRuns < minPlannedRuns || 2*k.InjectedRuns >= k.PlannedRuns
	})
	if len(rare) == 0 {
		return
	}
	slices.SortStableFunc(rare, func(a, b FaultKindStats) int {
		return cmp.Compare(ratio(a.InjectedRuns, a.PlannedRuns), ratio(b.InjectedRuns, b.PlannedRuns))
	})
	b.WriteString("  Missed    These faults fired in less than half of the runs that planned them (--details lists all):\n")
	for _, k := range rare {
		fmt.Fprintf(b, "            %s: %s of %s\n", k.Kind, formatNumber(k.InjectedRuns), formatNumber(k.PlannedRuns))
	}
}

// formatActiveOracles lists the oracles that had something to check, five per line.
func (r *Report) formatActiveOracles() string {
	active := slices.DeleteFunc(history.OracleNames(), func(name string) bool {
		return r.oracleStatsByName[name] == nil || r.oracleStatsByName[name].Checks == 0
	})
	var lines []string
	for names := range slices.Chunk(active, 5) {
		lines = append(lines, strings.Join(names, ", "))
	}
	return strings.Join(lines, ",\n            ")
}

// writeFailure writes a failed run and the best way to reproduce it. tools/scripts/hunt.sh copies
// these lines into the nightly summary.
func (r *Report) writeFailure(b *strings.Builder, run RunSummary) {
	best := Failure{ReplayCommand: r.planConfig.SeedReplayCommand(run.Seed)}
	for _, f := range r.Failures {
		if f.Seed == run.Seed {
			best = f // prefer the last entry, which has the shrunk plan
		}
	}
	fmt.Fprintf(b, "Seed %d failed: %v", run.Seed, ClassifyFailure(run.Verdict, run.Findings))
	if best.Dir != "" {
		fmt.Fprintf(b, " (plan and history in %s)", best.Dir)
	}
	fmt.Fprintf(b, "\n  reproduce: %s\n", cmp.Or(best.ShrunkReplayCommand, best.ReplayCommand))
}
