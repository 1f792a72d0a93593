package metrics

import (
	"fmt"
	"slices"
	"strings"
)

// Kind is the type of a metric.
type Kind string

// The types of metrics.
const (
	Counter   Kind = "counter"
	Gauge     Kind = "gauge"
	Histogram Kind = "histogram"
)

// Description describes a metric of this package.
type Description struct {
	Name   string
	Kind   Kind
	Help   string
	Labels []string
}

// Descriptions returns the descriptions of all metrics of this package, by name. The node also serves the
// usual metrics of the Go runtime and of the process.
func Descriptions() []Description {
	return slices.SortedFunc(slices.Values(New().described), func(a, b Description) int { return strings.Compare(a.Name, b.Name) })
}

// Reference returns a Markdown table of all metrics, for the documentation.
func Reference() string {
	var b strings.Builder
	b.WriteString("| metric | type | labels | meaning |\n|---|---|---|---|\n")
	for _, d := range Descriptions() {
		labels := ""
		if len(d.Labels) > 0 {
			labels = "`" + strings.Join(d.Labels, "`, `") + "`"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", d.Name, d.Kind, labels, d.Help)
	}
	return b.String()
}
