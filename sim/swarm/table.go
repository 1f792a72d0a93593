package swarm

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"lockstep/sim/checker"
	"lockstep/sim/monitors"
)

// WriteTable writes statistics for each fault, oracle and coverage mark.
func (r *Report) WriteTable(w io.Writer) error {
	var b strings.Builder
	r.writeRuns(&b)
	r.writeKinds(&b)
	r.writeVictims(&b)
	r.writeOracles(&b)
	fmt.Fprintf(&b, "\nrules that applied: %d of %d\n", len(r.Rules), len(monitors.Rules()))
	fmt.Fprintf(&b, "pairs of feature and fault: %s of %s\n", number(r.Pairs.met()), number(r.Pairs.possible(r.Kinds)))
	r.writeMarks(&b)
	_, err := io.WriteString(w, b.String())
	return err
}

func (r *Report) writeRuns(b *strings.Builder) {
	played := number(len(r.Runs))
	if r.Planned > 0 {
		played += " of " + number(r.Planned)
	}
	if r.Interrupted {
		played += ", then stopped"
	}
	c := r.Counts
	t := columns{}
	t.add("seeds", played, "failed", number(len(r.Failed())))
	t.add("played twice", number(r.RepeatedRuns), "virtual time", formatDuration(r.VirtualTime))
	t.add("real time", formatDuration(r.Elapsed), "virtual time per core-second", fmt.Sprintf("%.0f s", ratio(r.VirtualTime, r.WallTime)))
	t.add("operations", number(c.Operations), "per core-second", perSecond(c.Operations, r.WallTime))
	t.add("of unknown outcome", number(c.UnknownOutcomes), "waits", number(c.Waits))
	t.add("grants", number(c.Grants), "expiries", number(c.Expiries))
	t.add("leader changes", number(max(c.Leaderships-len(r.Runs), 0)), "events watched", number(c.WatchedEvents))
	t.add("acts on resources", number(c.Writes), "rejected by fences", number(c.RejectedWrites))
	t.add("overlapping validity", number(c.Overlaps), "leases", number(c.Leases))
	t.add("time with faults", formatDuration(c.FaultTime), "progress required", formatDuration(c.CheckedTime))
	t.add("faults", number(c.Faults), "oracles' share of real time", percent(r.OracleShare()))
	b.WriteString("\n")
	t.write(b, false, true, false, true)
}

func (r *Report) writeKinds(b *strings.Builder) {
	t := columns{{"FAULT", "POSSIBLE", "FIRED IN", "SHARE", "TIMES", "MISSED"}}
	for _, k := range r.Kinds {
		t.add(k.Kind, number(k.EligibleRuns), number(k.InjectedRuns), percent(k.Share()), number(k.Injections), number(k.MissedInjections))
	}
	t.section(b, false, true, true, true, true, true)
}

func (r *Report) writeVictims(b *strings.Builder) {
	t := columns{{"FAULT", "VICTIMS BY ROLE AND ACTIVITY"}}
	for _, kind := range slices.Sorted(maps.Keys(r.Victims)) {
		var counts []string
		for _, victim := range slices.Sorted(maps.Keys(r.Victims[kind])) {
			counts = append(counts, victim+" "+number(r.Victims[kind][victim]))
		}
		t.add(kind, strings.Join(counts, "; "))
	}
	t.section(b, false, false)
}

func (r *Report) writeOracles(b *strings.Builder) {
	t := columns{{"ORACLE", "CHECKS", "FINDINGS", "TOOK", "SHARE", "SLOWEST", "IN SEED"}}
	for _, o := range r.Oracles {
		slowest, seed := "-", "-"
		if o.Slowest > 0 {
			slowest, seed = formatDuration(o.Slowest), fmt.Sprint(o.SlowestSeed)
		}
		t.add(o.Oracle, number(o.Checks), number(o.Findings), formatDuration(o.WallTime), percent(ratio(o.WallTime, r.WallTime)), slowest, seed)
	}
	t.section(b, false, true, true, true, true, true, true)
}

func (r *Report) writeMarks(b *strings.Builder) {
	if len(r.Marks) == 0 {
		return
	}
	missing := r.Unreached()
	fmt.Fprintf(b, "marks reached: %d of %d\n", len(r.Marks)-len(missing), len(r.Marks))
	if len(missing) > maxMissing {
		b.WriteString("  reaching all marks takes a few hundred runs; use -o json to list the missing ones\n")
		return
	}
	for _, m := range missing {
		fmt.Fprintf(b, "  not reached: %s\n", m)
	}
}

// maxMissing is the maximum number of unreached coverage marks to list. The full list would be very long for a small swarm.
const maxMissing = 15

// Oracles returns the names of the oracles with findings, in the order of the findings.
func Oracles(finds []checker.Finding) []string {
	var names []string
	for _, f := range finds {
		if !slices.Contains(names, f.Oracle) {
			names = append(names, f.Oracle)
		}
	}
	return names
}

func percent(share float64) string { return fmt.Sprintf("%.1f %%", 100*share) }

func perSecond(n int, d time.Duration) string {
	if d == 0 {
		return "-"
	}
	return number(int64(float64(n) / d.Seconds()))
}

// columns holds rows of cells.
type columns [][]string

func (t *columns) add(cells ...string) { *t = append(*t, cells) }

// section writes an empty line and the rows, unless there is only the header row.
func (t columns) section(b *strings.Builder, right ...bool) {
	if len(t) > 1 {
		b.WriteString("\n")
		t.write(b, right...)
	}
}

// write writes the rows. right selects the columns that are right-aligned.
func (t columns) write(b *strings.Builder, right ...bool) {
	widths := make([]int, len(right))
	for _, row := range t {
		for i, cell := range row {
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	for _, row := range t {
		var line strings.Builder
		for i, cell := range row {
			pad := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell))
			if right[i] {
				cell, pad = pad+cell, ""
			}
			line.WriteString(cell + pad + "  ")
		}
		b.WriteString(strings.TrimRight(line.String(), " ") + "\n")
	}
}
