package swarm

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"lockstep/sim/monitors"
)

// WriteTable writes statistics for each fault, oracle and coverage mark.
func (r *Report) WriteTable(w io.Writer) error {
	var b strings.Builder
	r.writeRunTotals(&b)
	r.writeFaultKinds(&b)
	r.writeFaultVictims(&b)
	r.writeOracles(&b)
	fmt.Fprintf(&b, "\nrules that applied: %d of %d\n", len(r.RuleCheckCounts), len(monitors.RuleNames()))
	fmt.Fprintf(&b, "pairs of feature and fault: %s of %s\n",
		formatNumber(r.FeatureFaultCounts.coveredPairCount()), formatNumber(r.FeatureFaultCounts.possiblePairCount(r.FaultKinds)))
	r.writeMarks(&b)
	_, err := io.WriteString(w, b.String())
	return err
}

func (r *Report) writeRunTotals(b *strings.Builder) {
	runCount := formatNumber(len(r.Runs))
	if r.PlannedRuns > 0 {
		runCount += " of " + formatNumber(r.PlannedRuns)
	}
	if r.Interrupted {
		runCount += ", then stopped"
	}
	c := r.Counts
	t := textTable{}
	t.addRow("seeds", runCount, "failed", formatNumber(len(r.FailedRuns())))
	t.addRow("played twice", formatNumber(r.DeterminismReruns), "virtual time", formatDuration(r.VirtualTime))
	t.addRow("real time", formatDuration(r.Elapsed), "virtual time per core-second", fmt.Sprintf("%.0f s", ratio(r.VirtualTime, r.WallTime)))
	t.addRow("operations", formatNumber(c.Operations), "per core-second", formatPerSecond(c.Operations, r.WallTime))
	t.addRow("of unknown outcome", formatNumber(c.UnknownOutcomes), "waits", formatNumber(c.QueuedRequests))
	t.addRow("grants", formatNumber(c.Grants), "expiries", formatNumber(c.ExpiredSessions))
	t.addRow("leader changes", formatNumber(max(c.LeaderTerms-len(r.Runs), 0)), "events watched", formatNumber(c.WatchEvents))
	t.addRow("acts on resources", formatNumber(c.Writes), "rejected by fences", formatNumber(c.RejectedWrites))
	t.addRow("overlapping validity", formatNumber(c.OverlappingGrants), "leases", formatNumber(c.Leases))
	t.addRow("time with faults", formatDuration(c.FaultTime), "progress required", formatDuration(c.CheckedFaultTime))
	t.addRow("faults", formatNumber(c.Faults), "oracles' share of real time", formatPercent(r.OracleTimeFraction()))
	b.WriteString("\n")
	t.write(b, false, true, false, true)
}

func (r *Report) writeFaultKinds(b *strings.Builder) {
	t := textTable{{"FAULT", "POSSIBLE", "PLANNED IN", "FIRED IN", "SHARE", "TIMES", "MISSED"}}
	for _, k := range r.FaultKinds {
		t.addRow(k.Kind, formatNumber(k.EligibleRuns), formatNumber(k.PlannedRuns), formatNumber(k.InjectedRuns),
			formatPercent(k.InjectionRate()), formatNumber(k.Injections), formatNumber(k.MissedInjections))
	}
	t.writeSection(b, false, true, true, true, true, true, true)
}

func (r *Report) writeFaultVictims(b *strings.Builder) {
	t := textTable{{"FAULT", "VICTIMS BY ROLE AND ACTIVITY"}}
	for _, kind := range slices.Sorted(maps.Keys(r.FaultVictims)) {
		var counts []string
		for _, victim := range slices.Sorted(maps.Keys(r.FaultVictims[kind])) {
			counts = append(counts, victim+" "+formatNumber(r.FaultVictims[kind][victim]))
		}
		t.addRow(kind, strings.Join(counts, "; "))
	}
	t.writeSection(b, false, false)
}

func (r *Report) writeOracles(b *strings.Builder) {
	t := textTable{{"ORACLE", "CHECKS", "FINDINGS", "TOOK", "SHARE", "SLOWEST", "IN SEED"}}
	for _, o := range r.Oracles {
		slowest, seed := "-", "-"
		if o.SlowestTime > 0 {
			slowest, seed = formatDuration(o.SlowestTime), fmt.Sprint(o.SlowestSeed)
		}
		t.addRow(o.Oracle, formatNumber(o.Checks), formatNumber(o.Findings), formatDuration(o.WallTime),
			formatPercent(ratio(o.WallTime, r.WallTime)), slowest, seed)
	}
	t.writeSection(b, false, true, true, true, true, true, true)
}

func (r *Report) writeMarks(b *strings.Builder) {
	if len(r.Marks) == 0 {
		return
	}
	missing := r.UnreachedMarks()
	fmt.Fprintf(b, "marks reached: %d of %d\n", len(r.Marks)-len(missing), len(r.Marks))
	if len(missing) > maxUnreachedMarksShown {
		b.WriteString("  reaching all marks takes a few hundred runs; use -o json to list the missing ones\n")
		return
	}
	for _, m := range missing {
		fmt.Fprintf(b, "  not reached: %s\n", m)
	}
}

// The full list of unreached marks would be very long for a small swarm.
const maxUnreachedMarksShown = 15

func formatPercent(fraction float64) string { return fmt.Sprintf("%.1f %%", 100*fraction) }

func formatPerSecond(n int, d time.Duration) string {
	if d == 0 {
		return "-"
	}
	return formatNumber(int64(float64(n) / d.Seconds()))
}

type textTable [][]string

func (t *textTable) addRow(cells ...string) { *t = append(*t, cells) }

// writeSection writes an empty line and the rows, unless there is only the header row.
func (t textTable) writeSection(b *strings.Builder, alignRight ...bool) {
	if len(t) > 1 {
		b.WriteString("\n")
		t.write(b, alignRight...)
	}
}

// write writes the rows. alignRight has one entry per column.
func (t textTable) write(b *strings.Builder, alignRight ...bool) {
	widths := make([]int, len(alignRight))
	for _, row := range t {
		for i, cell := range row {
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	for _, row := range t {
		var line strings.Builder
		for i, cell := range row {
			pad := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell))
			if alignRight[i] {
				cell, pad = pad+cell, ""
			}
			line.WriteString(cell + pad + "  ")
		}
		b.WriteString(strings.TrimRight(line.String(), " ") + "\n")
	}
}
