package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"
)

// sample is one measurement of one row on one service.
type sample struct {
	Pairs   float64       `json:"pairs_per_second"`
	Acquire time.Duration `json:"acquire_p50_ns"`
	// Computed is the CPU time of nodes and clients for each pair.
	Computed time.Duration `json:"computed_per_pair_ns"`
}

// row holds the samples of each run, and the ratio of the two samples in each run. A disturbance of
// the machine that lasts longer than a run affects both samples.
type row struct {
	Clients  int      `json:"clients"`
	Lockstep []sample `json:"lockstep"`
	Etcd     []sample `json:"etcd"`
	// Ratio is the median of the ratios of all runs.
	Ratio  float64   `json:"ratio"`
	Ratios []float64 `json:"ratios"`
}

func (r *row) add(ours, theirs sample) {
	r.Lockstep, r.Etcd = append(r.Lockstep, ours), append(r.Etcd, theirs)
	r.Ratios = append(r.Ratios, ours.Pairs/theirs.Pairs)
	slices.Sort(r.Ratios)
	r.Ratio = median(r.Ratios)
}

// median returns the median of a sorted slice, or zero if it is empty.
func median[T any](values []T) (middle T) {
	if len(values) > 0 {
		middle = values[len(values)/2]
	}
	return middle
}

// middle returns the median of one quantity of the samples.
func middle[T cmp.Ordered](samples []sample, of func(sample) T) T {
	values := make([]T, len(samples))
	for i, s := range samples {
		values[i] = of(s)
	}
	slices.Sort(values)
	return median(values)
}

// columns formats the medians of one service.
func columns(samples []sample) string {
	return fmt.Sprintf("%.0f\t%.2f ms\t%d µs",
		middle(samples, func(s sample) float64 { return s.Pairs }),
		middle(samples, func(s sample) time.Duration { return s.Acquire }).Seconds()*1e3,
		middle(samples, func(s sample) time.Duration { return s.Computed }).Microseconds())
}

// write prints the rows as text or as JSON.
func write(out io.Writer, rows []row, asJSON bool) error {
	if asJSON {
		e := json.NewEncoder(out)
		e.SetIndent("", "  ")
		return e.Encode(rows)
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	_, _ = fmt.Fprintln(w, "clients\tlockstep pairs/s\tacquire p50\tcpu/pair\tetcd pairs/s\tacquire p50\tcpu/pair\tratio\tlowest\thighest\t")
	for _, r := range rows {
		_, _ = fmt.Fprintf(w, "%d\t%s\t%s\t%.1f\t%.1f\t%.1f\t\n", r.Clients, columns(r.Lockstep), columns(r.Etcd),
			r.Ratio, r.Ratios[0], r.Ratios[len(r.Ratios)-1])
	}
	return w.Flush()
}
