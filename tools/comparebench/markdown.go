package main

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

var comparedConfigs = []serviceConfig{configLockstepShared, configLockstepPerClient, configRedisPerClient, configEtcdShared}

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
	r.addRedisComparison()
	r.addEtcdComparison()
	r.addOverloadRatios()
	r.addRedisPortRatios()
	r.addFairnessTable()
	r.addRoundTripTable()
	if r.hasExperiment(experimentLockCycles) {
		r.addTable("cycles per second", experimentLockCycles, o.clientCounts, comparedConfigs, metricCycleRate)
		r.addTable("acquire p50; p99, ms", experimentLockCycles, o.clientCounts, comparedConfigs, metricAcquireP50, metricAcquireP99)
		r.addTable("CPU per cycle (servers; clients), µs",
			experimentLockCycles, o.clientCounts, comparedConfigs, metricServerCPUPerCycle, metricClientCPUPerCycle)
	}
	if r.hasExperiment(experimentOverload) {
		r.addTable("overload: cycles per second; acquire p99, ms",
			experimentOverload, o.overloadClientCounts, comparedConfigs[:2], metricCycleRate, metricAcquireP99)
	}
	for _, name := range []string{lockstepName, leaderRedisPortName, followerRedisPortName, redisName, etcdName} {
		if f, l := r.sumForService(name, metricFailedRequests), r.sumForService(name, metricLostSessions); name == lockstepName || f+l > 0 {
			fmt.Fprintf(r, "\nIn all these measurements, %s failed %.0f requests and lost %.0f sessions.\n", name, f, l)
		}
	}
	return r.String()
}

func (r *markdownReport) addRedisComparison() {
	if !r.hasExperiment(experimentLockCycles) {
		return
	}
	for _, c := range []serviceConfig{configLockstepPerClient, configLockstepShared} {
		for _, n := range r.clientCounts {
			if !c.SharedConnections || n > r.sharedConnCount {
				r.addRatioRow(formatClientCount(n)+", "+c.connectionMode()+", of Redis",
					benchCase{experimentLockCycles, n, c}, benchCase{experimentLockCycles, n, configRedisPerClient})
			}
		}
	}
	n := slices.Max(r.clientCounts)
	r.addComparisonRow(formatClientCount(n)+", one connection each: server CPU per cycle, µs",
		benchCase{experimentLockCycles, n, configRedisPerClient}, metricServerCPUPerCycle)
}

func (r *markdownReport) addEtcdComparison() {
	if r.hasExperiment(experimentHandOffs) {
		r.addRatioRow(fmt.Sprintf("hand-offs of one lock with %d waiters, relative to etcd", contenderCount),
			benchCase{experimentHandOffs, contenderCount, configLockstepShared}, benchCase{experimentHandOffs, contenderCount, configEtcdShared})
	}
	r.addComparisonRow("idle cluster of three, % of a core", benchCase{experimentIdleCluster, 0, configEtcdPerClient}, metricCPUPercent)
	r.addComparisonRow(formatClientCount(r.idleClientCount)+" idle, a connection each, % of a core",
		benchCase{experimentIdleClients, r.idleClientCount, configEtcdPerClient}, metricCPUPercent)
	r.addComparisonRow(formatClientCount(r.idleClientCount)+" connect, s",
		benchCase{experimentConnect, r.idleClientCount, configEtcdPerClient}, metricElapsedSeconds)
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

func (r *markdownReport) addRatioRow(label string, one, other benchCase) {
	ours, theirs := r.seriesFor(one, metricCycleRate), r.seriesFor(other, metricCycleRate)
	r.addSummaryRow(label, ours.divideBy(theirs), formatNumber(ours.median())+" against "+formatNumber(theirs.median())+" a second")
}

// addComparisonRow adds a row that compares metric q between Lockstep and another system, if that
// experiment was run.
func (r *markdownReport) addComparisonRow(label string, peer benchCase, q metric) {
	if r.hasExperiment(peer.Scenario) {
		r.addSummaryRow(label, r.seriesFor(benchCase{peer.Scenario, peer.ClientCount, configLockstepPerClient}, q),
			peer.Service+": "+formatNumber(r.seriesFor(peer, q).median()))
	}
}

// addSummaryRow adds a row to the summary table, which is omitted if no experiment has a row in it.
func (r *markdownReport) addSummaryRow(label string, s metricSeries, baseline string) {
	if !r.hasSummary {
		r.writeTableHeader("", "Lockstep", "lowest to highest", "compared with")
		r.hasSummary = true
	}
	r.writeTableRow(label, formatNumber(s.median()), formatNumber(slices.Min(s))+" to "+formatNumber(slices.Max(s)), baseline)
}

func (r *markdownReport) addTable(title, row string, counts []int, columns []serviceConfig, quantities ...metric) {
	names := []string{title}
	for _, c := range columns {
		names = append(names, c.String())
	}
	r.writeTableHeader(names...)
	for _, n := range counts {
		fields := []string{formatClientCount(n)}
		for _, c := range columns {
			var values []string
			for _, q := range quantities {
				values = append(values, formatNumber(r.seriesFor(benchCase{row, n, c}, q).median()))
			}
			fields = append(fields, strings.Join(values, "; "))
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
