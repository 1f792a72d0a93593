// Package random derives independent, deterministic random streams from a run's seed.
package random

import (
	"math/bits"
	"math/rand/v2"
)

// Stream selects an independent family of random streams. Consuming one never affects another, so
// adding a fault does not change the workload.
type Stream uint64

// The StreamGen values are used to generate plans, and the others are used to run them.
const (
	StreamGenCluster  Stream = 1
	StreamGenSettings Stream = 2
	StreamGenClocks   Stream = 3
	StreamGenWorkload Stream = 4
	StreamGenFaults   Stream = 5
	StreamGenDirected Stream = 6
	// StreamVictims selects fault victims. The stream number is the fault ID.
	StreamVictims Stream = 16
	// StreamHealedSet selects the nodes and clients to heal at the end of a run.
	StreamHealedSet Stream = 17
	// StreamClients seeds client processes. The stream number is the process index times 2^16, plus
	// its incarnation.
	StreamClients Stream = 18
	// StreamNodes seeds nodes. The stream number is computed in the same way as for StreamClients.
	StreamNodes Stream = 19
	// StreamNetwork and StreamDisks drive packet loss, delays and torn writes.
	StreamNetwork Stream = 20
	StreamDisks   Stream = 21
	// StreamIODelays drives the small delays at I/O points.
	StreamIODelays Stream = 22
	// StreamRuntime and higher values are reserved for the plan runner.
	StreamRuntime Stream = 24
)

// New returns the nth generator of a stream. Its output depends only on the arguments.
func New(seed uint64, stream Stream, n uint64) *rand.Rand {
	return rand.New(rand.NewPCG(SplitMix64(seed^SplitMix64(uint64(stream))), SplitMix64(SplitMix64(seed)+n)))
}

// SplitMix64 spreads a number over all 64 bits. It is a bijection.
func SplitMix64(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// Between returns a random number in [lo, hi].
func Between[T ~int | ~int64](r *rand.Rand, lo, hi T) T {
	return lo + T(r.Int64N(int64(hi-lo)+1))
}

// Pick returns one of its arguments at random.
func Pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// OneIn returns true with probability 1/n.
func OneIn(r *rand.Rand, n int) bool { return r.IntN(n) == 0 }

// LogUniform generates a number from a logarithmic distribution and rounds it to three digits. lo must
// be positive. It avoids floating point, whose last digits differ between machines.
func LogUniform(r *rand.Rand, lo, hi int64) int64 {
	if hi <= lo {
		return lo
	}
	doublings := bits.Len64(uint64(hi)) - bits.Len64(uint64(lo))
	bucketLo := lo << r.IntN(doublings+1)
	bucketHi := min(bucketLo*2, hi)
	if bucketLo >= bucketHi {
		bucketLo = max(hi/2, lo)
		bucketHi = hi
	}
	n := Between(r, bucketLo, bucketHi)
	for power := int64(1); ; power *= 10 {
		if n/power < 1000 {
			return max(n/power*power, lo)
		}
	}
}
