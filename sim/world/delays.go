package world

import (
	"math/rand/v2"
	"sync"
	"time"
)

// delays inserts small random delays before network and disk operations, to vary how operations
// interleave between runs.
type delays struct {
	share int
	limit time.Duration

	mu     sync.Mutex
	chance *rand.Rand
}

// here sleeps with the configured probability.
func (d *delays) here() { d.draw(d.share, d.limit) }

// draw sleeps for less than limit, with a probability of share in a million.
func (d *delays) draw(share int, limit time.Duration) {
	if share == 0 || limit == 0 {
		return
	}
	d.mu.Lock()
	var wait time.Duration
	if d.chance.IntN(million) < share {
		wait = time.Duration(d.chance.Int64N(int64(limit)))
	}
	d.mu.Unlock()
	if wait > 0 {
		time.Sleep(wait) //nolint:forbidigo // the guest's time is the world's
	}
}
