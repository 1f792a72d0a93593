package client

import (
	"math/rand/v2"
	"sync"
	"time"
)

// pause returns the n-th pause between attempts, from n = 0. It grows exponentially with full
// jitter (Brooker, "Exponential Backoff and Jitter"), so that clients that failed together do not
// retry together. draw returns a uniformly distributed number in [0, n).
func pause(n int, lowest, highest time.Duration, draw func(n int64) int64) time.Duration {
	ceiling := highest
	if n < 62 && lowest <= highest>>n {
		ceiling = lowest << n
	}
	return time.Duration(draw(int64(ceiling) + 1))
}

// rng is a random number generator that is safe for concurrent use.
type rng struct {
	mu  sync.Mutex
	rng *rand.Rand
}

// Uint64 implements rand.Source.
func (d *rng) Uint64() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rng.Uint64()
}

// draw returns a uniformly distributed number in [0, n).
func (d *rng) draw(n int64) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rng.Int64N(n)
}

// fill fills b with random bytes.
func (d *rng) fill(b []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := 0; i < len(b); i += 8 {
		word := d.rng.Uint64()
		for j := i; j < min(i+8, len(b)); j++ {
			b[j] = byte(word)
			word >>= 8
		}
	}
}

// shuffle permutes n elements randomly.
func (d *rng) shuffle(n int, swap func(i, j int)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rng.Shuffle(n, swap)
}
