package metrics

import (
	"slices"
	"strings"
)

// Kind is the type of a metric.
type Kind string

// The types of metrics.
const (
	KindCounter   Kind = "counter"
	KindGauge     Kind = "gauge"
	KindHistogram Kind = "histogram"
)

// Description describes an exported metric.
type Description struct {
	Name   string
	Kind   Kind
	Help   string
	Labels []string
}

// Descriptions returns all Lockstep metrics, sorted by name. It excludes the standard Go runtime and
// process metrics, which the node also exports.
func Descriptions() []Description {
	return slices.SortedFunc(slices.Values(New().descriptions), func(a, b Description) int { return strings.Compare(a.Name, b.Name) })
}
