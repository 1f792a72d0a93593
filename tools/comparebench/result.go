package main

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
)

// metric is a name in the JSON output.
type metric string

const (
	metricCycleRate         metric = "cycles_per_second"
	metricAcquireP50        metric = "acquire_p50_ms"
	metricAcquireP99        metric = "acquire_p99_ms"
	metricWriteP50          metric = "write_p50_ms"
	metricWriteP95          metric = "write_p95_ms"
	metricHandoffRate       metric = "handoffs_per_second"
	metricHandoffP50        metric = "handoff_p50_ms"
	metricHandoffP95        metric = "handoff_p95_ms"
	metricFirstLock         metric = "first_lock_ms"
	metricReacquirePercent  metric = "percent_to_the_same_client_again"
	metricServerCPUPerCycle metric = "server_us_per_pair"
	metricClientCPUPerCycle metric = "client_us_per_pair"
	metricCPUPercent        metric = "percent_of_a_core"
	metricElapsedSeconds    metric = "seconds"
	metricServerCPUSeconds  metric = "server_cpu_seconds"
	metricFailedRequests    metric = "failed_requests"
	metricLostSessions      metric = "lost_sessions"
)

// metricSample is the outcome of one measurement.
type metricSample map[metric]float64

func (s metricSample) String() string {
	var parts []string
	for _, q := range slices.Sorted(maps.Keys(s)) {
		if s[q] != 0 {
			parts = append(parts, string(q)+"="+formatNumber(s[q]))
		}
	}
	return strings.Join(parts, " ")
}

type benchCase struct {
	Scenario    string `json:"scenario"`
	ClientCount int    `json:"clients"`
	serviceConfig
}

type runResult struct {
	benchCase
	RunNumber int          `json:"run"`
	Sample    metricSample `json:"sample"`
}

// runResults holds the measurements in chronological order.
type runResults []runResult

func (rr runResults) hasExperiment(row string) bool {
	return slices.ContainsFunc(rr, func(r runResult) bool { return r.Scenario == row })
}

// measuredConfigs returns the candidates that have results in an experiment.
func (rr runResults) measuredConfigs(row string, candidates ...serviceConfig) []serviceConfig {
	return slices.DeleteFunc(slices.Clone(candidates), func(c serviceConfig) bool {
		return !slices.ContainsFunc(rr, func(r runResult) bool { return r.Scenario == row && r.serviceConfig == c })
	})
}

func (rr runResults) seriesFor(c benchCase, q metric) (s metricSeries) {
	for _, r := range rr {
		if r.benchCase == c {
			s = append(s, r.Sample[q])
		}
	}
	return s
}

func (rr runResults) sumForService(service string, q metric) (sum float64) {
	for _, r := range rr {
		if r.Service == service {
			sum += r.Sample[q]
		}
	}
	return sum
}

func (rr runResults) writeJSON(file string) error {
	data, err := json.MarshalIndent(rr, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(data, '\n'), 0o644)
}

// metricSeries holds the values of one metric, with one element per run.
type metricSeries []float64

func (s metricSeries) median() float64 {
	sorted := slices.Sorted(slices.Values(s))
	return (sorted[(len(s)-1)/2] + sorted[len(s)/2]) / 2
}

// divideBy divides two series element by element.
func (s metricSeries) divideBy(other metricSeries) metricSeries {
	ratios := make(metricSeries, len(s))
	for run := range s {
		ratios[run] = s[run] / other[run]
	}
	return ratios
}
