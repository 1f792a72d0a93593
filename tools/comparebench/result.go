package main

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
)

// quantity is a metric name, as used in the JSON output.
type quantity string

const (
	pairs         quantity = "cycles_per_second"
	p50           quantity = "acquire_p50_ms"
	p99           quantity = "acquire_p99_ms"
	writeP50      quantity = "write_p50_ms"
	writeP95      quantity = "write_p95_ms"
	again         quantity = "percent_to_the_same_client_again"
	serverCPU     quantity = "server_us_per_pair"
	clientCPU     quantity = "client_us_per_pair"
	core          quantity = "percent_of_a_core"
	seconds       quantity = "seconds"
	serverSeconds quantity = "server_cpu_seconds"
	failed        quantity = "failed_requests"
	lost          quantity = "lost_sessions"
)

// sample is the outcome of one measurement.
type sample map[quantity]float64

func (s sample) String() string {
	var parts []string
	for _, q := range slices.Sorted(maps.Keys(s)) {
		if s[q] != 0 {
			parts = append(parts, string(q)+"="+number(s[q]))
		}
	}
	return strings.Join(parts, " ")
}

// cell identifies a benchmark configuration.
type cell struct {
	Row     string `json:"row"`
	Clients int    `json:"clients"`
	column
}

type result struct {
	cell
	Run    int    `json:"run"`
	Sample sample `json:"sample"`
}

// results holds the measurements in chronological order.
type results []result

func (all results) has(row string) bool {
	return slices.ContainsFunc(all, func(r result) bool { return r.Row == row })
}

func (all results) of(c cell, q quantity) (s series) {
	for _, r := range all {
		if r.cell == c {
			s = append(s, r.Sample[q])
		}
	}
	return s
}

// total adds up a quantity over all measurements of a service.
func (all results) total(service string, q quantity) (sum float64) {
	for _, r := range all {
		if r.Service == service {
			sum += r.Sample[q]
		}
	}
	return sum
}

func (all results) write(file string) error {
	data, err := json.MarshalIndent(all, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(data, '\n'), 0o644)
}

// series holds the values of one metric, with one element per run.
type series []float64

func (s series) median() float64 {
	sorted := slices.Sorted(slices.Values(s))
	return (sorted[(len(s)-1)/2] + sorted[len(s)/2]) / 2
}

// over divides two series element by element.
func (s series) over(other series) series {
	ratios := make(series, len(s))
	for run := range s {
		ratios[run] = s[run] / other[run]
	}
	return ratios
}
