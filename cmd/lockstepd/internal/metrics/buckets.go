package metrics

import (
	"math"
	"slices"
)

// fine and coarse are the histogram bucket boundaries between one power of ten and the next, as percentages of
// the lower power. They limit the error in quantile estimates to 28% and 60%, respectively.
var (
	fineBucketSteps   = []float64{100, 125, 160, 200, 250, 320, 400, 500, 640, 800}
	coarseBucketSteps = []float64{100, 160, 250, 400, 640}
)

var (
	// latencyBuckets holds the buckets for internal latencies, from 0.1 ms to 10 s.
	latencyBuckets = append(bucketsForPowersOfTen(-4, 1, fineBucketSteps), 10)
	// waitAndHoldBuckets holds the buckets for wait and hold durations, from 0.1 ms to 18 h. Each
	// bucket adds one series per namespace.
	waitAndHoldBuckets = slices.Concat(bucketsForPowersOfTen(-4, -3, coarseBucketSteps),
		bucketsForPowersOfTen(-3, 2, fineBucketSteps), bucketsForPowersOfTen(2, 5, coarseBucketSteps))
)

// bucketsForPowersOfTen returns bucket boundaries from 10^from seconds up to, but excluding, 10^to. It computes them
// in whole microseconds to avoid floating-point noise in labels.
func bucketsForPowersOfTen(from, to int, percents []float64) (bounds []float64) {
	for exponent := from; exponent < to; exponent++ {
		for _, percent := range percents {
			microseconds := percent * math.Pow10(exponent+4)
			bounds = append(bounds, microseconds/1e6)
		}
	}
	return bounds
}
