package main

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

type markdownReport struct {
	strings.Builder
	runResults
	options
	hasSummary bool
}

// formatMarkdown formats the results as tables for docs/internals/benchmarks.md.
func formatMarkdown(all runResults, o options) string {
	if len(all) == 0 {
		return ""
	}
	r := &markdownReport{runResults: all, options: o}
	fmt.Fprintf(r, "Medians of %d runs on %d cores.\n", o.repetitions, runtime.NumCPU())
	r.addCycleRatios()
	r.addPeerComparisons()
	r.addOverloadRatios()
	r.addRedisPortRatios()
	r.addFairnessTable()
	r.addRoundTripTables()
	r.addMetricTable(fmt.Sprintf("one lock, %d waiters", contenderCount), experimentHandOffs, contenderCount,
		metricColumn{"cycles per second", metricCycleRate}, metricColumn{"grants to the last holder, %", metricReacquirePercent},
		metricColumn{"acquire p99, ms", metricAcquireP99})
	r.addTable("cycles per second", experimentLockCycles, o.clientCounts, metricCycleRate)
	r.addTable("acquire p50; p99, ms", experimentLockCycles, o.clientCounts, metricAcquireP50, metricAcquireP99)
	r.addTable("CPU per cycle (servers; clients), µs", experimentLockCycles, o.clientCounts, metricServerCPUPerCycle, metricClientCPUPerCycle)
	r.addTable("overload: cycles per second; acquire p99, ms", experimentOverload, o.overloadClientCounts, metricCycleRate, metricAcquireP99)
	for _, name := range slices.Concat(replicatedServices, []string{baselineName, leaderRedisPortName, followerRedisPortName, redisName}) {
		if f, l := r.sumForService(name, metricFailedRequests), r.sumForService(name, metricLostSessions); name == lockstepName || f+l > 0 {
			fmt.Fprintf(r, "\nIn all these measurements, %s failed %.0f requests and lost %.0f sessions.\n", name, f, l)
		}
	}
	return r.String()
}

// addCycleRatios compares Lockstep with each peer in the same connection mode.
func (r *markdownReport) addCycleRatios() {
	for _, n := range r.clientCounts {
		for _, peer := range comparedConfigs {
			if peer.Service != lockstepName {
				r.addRatioRow(fmt.Sprintf("%s, relative to %v", formatClientCount(n), peer),
					benchCase{experimentLockCycles, n, serviceConfig{lockstepName, peer.SharedConnections}},
					benchCase{experimentLockCycles, n, peer})
			}
		}
	}
}

func (r *markdownReport) addPeerComparisons() {
	for _, peer := range sharedConfigs[1:] {
		r.addRatioRow(fmt.Sprintf("one lock with %d waiters, relative to %v", contenderCount, peer),
			benchCase{experimentHandOffs, contenderCount, configLockstepShared}, benchCase{experimentHandOffs, contenderCount, peer})
	}
	for _, n := range r.clientCounts {
		r.addComparisonRow(formatClientCount(n)+", one connection each: server CPU per cycle, µs",
			experimentLockCycles, n, metricServerCPUPerCycle)
	}
	r.addComparisonRow("idle cluster of three, % of a core", experimentIdleCluster, 0, metricCPUPercent)
	r.addComparisonRow(formatClientCount(r.idleClientCount)+" idle, a connection each, % of a core",
		experimentIdleClients, r.idleClientCount, metricCPUPercent)
	r.addComparisonRow(formatClientCount(r.idleClientCount)+" connect, s", experimentConnect, r.idleClientCount, metricElapsedSeconds)
}

func (r *markdownReport) addOverloadRatios() {
	if !r.hasExperiment(experimentOverload) {
		return
	}
	for _, c := range []serviceConfig{configLockstepPerClient, configLockstepShared} {
		best := benchCase{experimentOverload, r.overloadClientCounts[0], c}
		for _, n := range r.overloadClientCounts[1:] {
			more := benchCase{experimentOverload, n, c}
			r.addRatioRow(formatClientCount(n)+", "+c.connectionMode()+", relative to the peak with fewer clients", more, best)
			if r.seriesFor(more, metricCycleRate).median() > r.seriesFor(best, metricCycleRate).median() {
				best = more
			}
		}
	}
}

// addRatioRow adds a row that compares the throughput of two cases, if both were measured.
func (r *markdownReport) addRatioRow(label string, one, other benchCase) {
	ours, theirs := r.seriesFor(one, metricCycleRate), r.seriesFor(other, metricCycleRate)
	if len(ours) == 0 || len(theirs) == 0 {
		return
	}
	r.addSummaryRow(label, ours.divideBy(theirs), formatNumber(ours.median())+" against "+formatNumber(theirs.median())+" a second")
}

// addComparisonRow adds a row that compares metric q between Lockstep and the other systems, with a
// connection per client, if that experiment was run.
func (r *markdownReport) addComparisonRow(label, row string, clientCount int, q metric) {
	if !r.hasExperiment(row) {
		return
	}
	var peers []string
	for _, c := range r.measuredConfigs(row, slices.Concat(perClientConfigs[1:], []serviceConfig{configRedisPerClient})...) {
		peers = append(peers, c.Service+": "+formatNumber(r.seriesFor(benchCase{row, clientCount, c}, q).median()))
	}
	r.addSummaryRow(label, r.seriesFor(benchCase{row, clientCount, configLockstepPerClient}, q), strings.Join(peers, "; "))
}

// addSummaryRow adds a row to the summary table, which is omitted if no experiment has a row in it.
func (r *markdownReport) addSummaryRow(label string, s metricSeries, baseline string) {
	if !r.hasSummary {
		r.writeTableHeader("", "Lockstep", "lowest to highest", "compared with")
		r.hasSummary = true
	}
	r.writeTableRow(label, formatNumber(s.median()), formatNumber(slices.Min(s))+" to "+formatNumber(slices.Max(s)), baseline)
}

// addTable adds a table with a column for each client count, if the experiment was run.
func (r *markdownReport) addTable(title, row string, counts []int, quantities ...metric) {
	if !r.hasExperiment(row) {
		return
	}
	names := []string{title}
	for _, n := range counts {
		names = append(names, formatClientCount(n))
	}
	r.writeTableHeader(names...)
	for _, c := range r.measuredConfigs(row, comparedConfigs...) {
		fields := []string{c.String()}
		for _, n := range counts {
			var values []string
			for _, q := range quantities {
				values = append(values, formatNumber(r.seriesFor(benchCase{row, n, c}, q).median()))
			}
			fields = append(fields, strings.Join(values, "; "))
		}
		r.writeTableRow(fields...)
	}
}

type metricColumn struct {
	title  string
	metric metric
}

// addMetricTable adds a table with a column for each metric, if the experiment was run.
func (r *markdownReport) addMetricTable(title, row string, clientCount int, columns ...metricColumn) {
	if !r.hasExperiment(row) {
		return
	}
	names := []string{title}
	for _, column := range columns {
		names = append(names, column.title)
	}
	r.writeTableHeader(names...)
	for _, c := range r.measuredConfigs(row, comparedConfigs...) {
		fields := []string{c.String()}
		for _, column := range columns {
			fields = append(fields, formatNumber(r.seriesFor(benchCase{row, clientCount, c}, column.metric).median()))
		}
		r.writeTableRow(fields...)
	}
}

func (r *markdownReport) writeTableHeader(names ...string) {
	r.WriteString("\n")
	r.writeTableRow(names...)
	r.WriteString("|---|" + strings.Repeat("---:|", len(names)-1) + "\n")
}

func (r *markdownReport) writeTableRow(fields ...string) {
	r.WriteString("| " + strings.Join(fields, " | ") + " |\n")
}

func formatClientCount(n int) string {
	if n == 1 {
		return "1 client"
	}
	return formatThousands(n) + " clients"
}

// formatNumber formats v with about three significant digits, without rounding off integer digits.
func formatNumber(v float64) string {
	switch {
	case v < 10:
		return fmt.Sprintf("%.2f", v)
	case v < 100:
		return fmt.Sprintf("%.1f", v)
	}
	return formatThousands(int(v + 0.5))
}

func formatThousands(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", formatThousands(n/1000), n%1000)
}
