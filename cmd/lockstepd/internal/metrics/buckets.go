package metrics

import (
	"math"
	"slices"
)

// Prometheus estimates a quantile from the bounds of its bucket. fine keeps that estimate within 28 % of the truth, and coarse within
// 60 %. They have the bounds of one decade, in percent of its beginning.
var (
	fine   = []float64{100, 125, 160, 200, 250, 320, 400, 500, 640, 800}
	coarse = []float64{100, 160, 250, 400, 640}
)

var (
	// fast has the buckets for the work of a node: 0.1 ms to 10 s.
	fast = append(decades(-4, 1, fine), 10)
	// long has the buckets for durations that people and jobs cause: 0.1 ms to 18 h. Each namespace has a series for each.
	long = slices.Concat(decades(-4, -3, coarse), decades(-3, 2, fine), decades(2, 5, coarse))
)

// decades returns the bounds from 10^from seconds to just below 10^to. It divides whole numbers, so that the bounds print briefly.
func decades(from, to int, percents []float64) (bounds []float64) {
	for exponent := from; exponent < to; exponent++ {
		for _, percent := range percents {
			microseconds := percent * math.Pow10(exponent+4)
			bounds = append(bounds, microseconds/1e6)
		}
	}
	return bounds
}
