package metrics

import (
	"fmt"
	"math"
	"strings"
)

// Sample is the current value of one series.
type Sample struct {
	Name string
	// Labels has the form `a="x",b="y"`.
	Labels string
	// BucketUpperBound is the upper bound of a histogram bucket. It is 0 for all other samples.
	BucketUpperBound float64
	Value            float64
}

// String returns the sample in the Prometheus text format.
func (s Sample) String() string {
	labels := s.Labels
	if s.BucketUpperBound != 0 {
		labels = strings.TrimPrefix(fmt.Sprintf(`%s,le="%v"`, labels, s.BucketUpperBound), ",")
	}
	if labels != "" {
		labels = "{" + labels + "}"
	}
	return fmt.Sprintf("%s%s %v", s.Name, labels, s.Value)
}

// Samples returns the same counters, gauges and histograms as a scrape. It may take two seconds or
// more if there is no leader.
func (m *Metrics) Samples() (all []Sample) {
	families, _ := m.registry.Gather() // returns partial results on error
	for _, family := range families {
		name, bucket := family.GetName(), family.GetName()+"_bucket"
		for _, metric := range family.GetMetric() {
			var pairs []string
			for _, pair := range metric.GetLabel() {
				pairs = append(pairs, fmt.Sprintf("%s=%q", pair.GetName(), pair.GetValue()))
			}
			labels := strings.Join(pairs, ",")
			switch h := metric.GetHistogram(); {
			case h != nil:
				for _, b := range h.GetBucket() {
					all = append(all, Sample{bucket, labels, b.GetUpperBound(), float64(b.GetCumulativeCount())})
				}
				count := float64(h.GetSampleCount())
				all = append(all, Sample{bucket, labels, math.Inf(1), count},
					Sample{name + "_sum", labels, 0, h.GetSampleSum()}, Sample{name + "_count", labels, 0, count})
			case metric.GetCounter() != nil:
				all = append(all, Sample{name, labels, 0, metric.GetCounter().GetValue()})
			case metric.GetGauge() != nil:
				all = append(all, Sample{name, labels, 0, metric.GetGauge().GetValue()})
			}
		}
	}
	return all
}
