package engine

import (
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"testing"
	"text/tabwriter"
	"time"
)

// BenchmarkWorstCases runs every command and every read in every expensive state, and prints the most
// expensive entries, including the follow-up entries.
func BenchmarkWorstCases(b *testing.B) {
	defer lockThread()()
	n := 100_000
	if testing.Short() {
		n = 10_000
	}
	type row struct {
		state, what string
		longest     time.Duration
		entries     int
	}
	var rows []row
	for _, state := range slices.Sorted(maps.Keys(worstCaseStates)) {
		b.Run(state, func(b *testing.B) {
			costs := map[string][]time.Duration{}
			for b.Loop() {
				measureWorstCase(b, worstCaseStates[state], n, costs)
			}
			dearest := time.Duration(0)
			for what, entries := range costs {
				r := row{state, what, slices.Max(entries), len(entries)}
				rows, dearest = append(rows, r), max(dearest, r.longest)
			}
			b.ReportMetric(float64(dearest.Microseconds())/1000, "ms-dearest")
		})
	}
	slices.SortFunc(rows, func(a, b row) int { return int(b.longest - a.longest) })
	out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(out, "ms\tentries\twhat\tstate")
	for _, r := range rows {
		if r.longest > time.Millisecond {
			fmt.Fprintf(out, "%.1f\t%d\t%s\t%s\n", float64(r.longest.Microseconds())/1000, r.entries, r.what, r.state)
		}
	}
	out.Flush()
}

// measureWorstCase records the cost of each read and of each entry caused by a command. It uses the fastest
// of several runs to reduce noise.
func measureWorstCase(b *testing.B, build func(c *worstCaseState, n int), n int, costs map[string][]time.Duration) {
	b.Helper()
	note := func(what string, at int, op func()) {
		began := threadCPUTime()
		op()
		took := threadCPUTime() - began
		if at == len(costs[what]) {
			costs[what] = append(costs[what], took)
		}
		costs[what][at] = min(costs[what][at], took)
	}
	for what, command := range worstCaseCommands {
		c, at := newWorstCaseState(b, build, n), 0
		runtime.GC()
		for next := command(c); next != nil; next = c.followUpTick() {
			note(what, at, func() { c.applyCommand(next) })
			at++
		}
	}
	c := newWorstCaseState(b, build, n)
	for what, read := range worstCaseReads {
		note(what, 0, func() { read(c) })
	}
}
