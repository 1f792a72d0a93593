package bench

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"
)

// Measurement holds the results for one Workload, aggregated across runs.
type Measurement struct {
	ClientCount     int `json:"clients"`
	ConnectionCount int `json:"connections"`
	LockCount       int `json:"locks"`
	RunCount        int `json:"runs"`
	// CyclesPerSecond is the median throughput across runs.
	CyclesPerSecond float64 `json:"cycles_per_second"`
	LowestRate      float64 `json:"lowest_rate"`
	HighestRate     float64 `json:"highest_rate"`
	// Each latency percentile is the median across runs, in nanoseconds.
	AcquireP50 time.Duration `json:"acquire_p50_ns"`
	AcquireP99 time.Duration `json:"acquire_p99_ns"`
	ReleaseP50 time.Duration `json:"release_p50_ns"`
	ReleaseP99 time.Duration `json:"release_p99_ns"`
}

func computeRunResult(workers []*worker, d time.Duration) Measurement {
	var acquires, releases []time.Duration
	for _, w := range workers {
		acquires = append(acquires, w.acquireLatencies...)
		releases = append(releases, w.releaseLatencies...)
	}
	slices.Sort(acquires)
	slices.Sort(releases)
	return Measurement{
		CyclesPerSecond: float64(len(acquires)) / d.Seconds(),
		AcquireP50:      quantile(acquires, 0.50),
		AcquireP99:      quantile(acquires, 0.99),
		ReleaseP50:      quantile(releases, 0.50),
		ReleaseP99:      quantile(releases, 0.99),
	}
}

func aggregateRuns(workload Workload, runs []Measurement) Measurement {
	rates := sortedValues(runs, func(s Measurement) float64 { return s.CyclesPerSecond })
	return Measurement{
		ClientCount: workload.ClientCount, ConnectionCount: workload.totalConnections(), LockCount: workload.LockCount, RunCount: len(runs),
		CyclesPerSecond: quantile(rates, 0.5), LowestRate: rates[0], HighestRate: rates[len(rates)-1],
		AcquireP50: quantile(sortedValues(runs, func(s Measurement) time.Duration { return s.AcquireP50 }), 0.5),
		AcquireP99: quantile(sortedValues(runs, func(s Measurement) time.Duration { return s.AcquireP99 }), 0.5),
		ReleaseP50: quantile(sortedValues(runs, func(s Measurement) time.Duration { return s.ReleaseP50 }), 0.5),
		ReleaseP99: quantile(sortedValues(runs, func(s Measurement) time.Duration { return s.ReleaseP99 }), 0.5),
	}
}

func sortedValues[T float64 | time.Duration](runs []Measurement, field func(Measurement) T) []T {
	values := make([]T, 0, len(runs))
	for _, s := range runs {
		values = append(values, field(s))
	}
	slices.Sort(values)
	return values
}

// quantile returns the nearest-rank quantile q of a sorted slice, or 0 if the slice is empty.
func quantile[T float64 | time.Duration](values []T, q float64) T {
	if len(values) == 0 {
		return 0
	}
	return values[min(int(q*float64(len(values))), len(values)-1)]
}

// WriteTable prints the results as a table.
func WriteTable(out io.Writer, results []Measurement) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	_, _ = fmt.Fprintln(w, "clients\tconnections\tcycles/s\tlowest\thighest\tacquire p50\tp99\trelease p50\tp99\t")
	for _, r := range results {
		_, _ = fmt.Fprintf(w, "%d\t%d\t%.0f\t%.0f\t%.0f\t%s\t%s\t%s\t%s\t\n", r.ClientCount, r.ConnectionCount,
			r.CyclesPerSecond, r.LowestRate, r.HighestRate, formatMillis(r.AcquireP50), formatMillis(r.AcquireP99),
			formatMillis(r.ReleaseP50), formatMillis(r.ReleaseP99))
	}
	return w.Flush()
}

func formatMillis(d time.Duration) string { return fmt.Sprintf("%.2f ms", d.Seconds()*1e3) }
