package main

import (
	"fmt"
	"runtime"
	"slices"
)

// libraryRow is a row of the table of client libraries, which has one column per library.
type libraryRow struct {
	title, experiment string
	callerCount       int
	metric            metric
}

// formatLibraryMarkdown formats the results as a table for docs/internals/benchmarks.md.
func formatLibraryMarkdown(all runResults, o options) string {
	if len(all) == 0 {
		return ""
	}
	r := &markdownReport{runResults: all, options: o}
	fmt.Fprintf(r, "Medians of %d runs on %d cores.", o.repetitions, runtime.NumCPU())
	peers := r.measuredPeers()
	if len(peers) > 0 {
		r.WriteString(" Each cell has Lockstep's figure, and then each peer's with the ratio of the two.")
	}
	r.WriteString("\n")
	header := []string{""}
	for _, l := range o.libraries {
		title := l.title
		for _, service := range peers {
			title += "; " + map[string]string{baselineName: baselineName, zooKeeperName: l.zooKeeperClient, natsName: l.natsClient}[service]
		}
		header = append(header, title)
	}
	r.writeTableHeader(header...)
	r.addRowPerCallerCount("Cycles per second", metricCycleRate)
	r.addLibraryRow(libraryRow{"Handoffs per second", experimentHandoffs, contenderCount, metricHandoffRate})
	r.addLibraryRow(libraryRow{"Handoff p50, ms", experimentHandoffs, contenderCount, metricHandoffP50})
	r.addLibraryRow(libraryRow{"Handoff p95, ms", experimentHandoffs, contenderCount, metricHandoffP95})
	delayed := libraryRow{
		fmt.Sprintf("Cycles per second, %d callers, %d ms between nodes", delayCallerCount, delayRoundTrip.Milliseconds()),
		experimentDelay, delayCallerCount, metricCycleRate,
	}
	r.addLibraryRow(delayed)
	r.addShareOfGoRow(delayed)
	r.addRowPerCallerCount("Client CPU per cycle, µs", metricClientCPUPerCycle)
	r.addRowPerCallerCount("Server CPU per cycle, µs", metricServerCPUPerCycle)
	r.addLibraryRow(libraryRow{"Process start to first lock, ms", experimentFirstLock, 1, metricFirstLock})
	return r.String()
}

func (r *markdownReport) measuredPeers() []string {
	return slices.DeleteFunc([]string{baselineName, zooKeeperName, natsName}, func(service string) bool {
		return !slices.ContainsFunc(r.runResults, func(result runResult) bool { return result.Service == service })
	})
}

func (r *markdownReport) librarySeries(l library, row libraryRow, service string) metricSeries {
	return r.seriesFor(l.newCase(row.experiment, row.callerCount, service), row.metric)
}

func (r *markdownReport) addRowPerCallerCount(title string, q metric) {
	for _, n := range r.clientCounts {
		callers := fmt.Sprint(n, " callers")
		if n == 1 {
			callers = "1 caller"
		}
		r.addLibraryRow(libraryRow{title + ", " + callers, experimentCycles, n, q})
	}
}

// addLibraryRow adds a row if its experiment was run.
func (r *markdownReport) addLibraryRow(row libraryRow) {
	fields := []string{row.title}
	for _, l := range r.libraries {
		ours := r.librarySeries(l, row, lockstepName)
		if len(ours) == 0 {
			return
		}
		cell := formatNumber(ours.median())
		for _, service := range r.measuredPeers() {
			if theirs := r.librarySeries(l, row, service); len(theirs) > 0 {
				cell += fmt.Sprintf("; %s (%sx)", formatNumber(theirs.median()), formatNumber(ours.median()/theirs.median()))
			}
		}
		fields = append(fields, cell)
	}
	r.writeTableRow(fields...)
}

// addShareOfGoRow adds a row if the Go client was measured.
func (r *markdownReport) addShareOfGoRow(row libraryRow) {
	goClient := libraries[slices.IndexFunc(libraries, func(l library) bool { return l.name == "go" })]
	baseline := r.librarySeries(goClient, row, lockstepName)
	if len(baseline) == 0 {
		return
	}
	fields := []string{"The same, as a share of Lockstep's Go client"}
	for _, l := range r.libraries {
		fields = append(fields, fmt.Sprintf("%.0f%%", 100*r.librarySeries(l, row, lockstepName).median()/baseline.median()))
	}
	r.writeTableRow(fields...)
}
