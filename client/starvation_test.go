package client

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
)

// starvedClock reports that the next yields of the CPU take a second each.
type starvedClock struct {
	clockwork.Clock
	slowYields int
}

func (c *starvedClock) Since(time.Time) time.Duration {
	if c.slowYields == 0 {
		return 0
	}
	c.slowYields--
	return time.Second
}

func TestDialIsPutOffOnlyWhileTheProcessIsStarved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Client{cfg: DefaultConfig(), rng: &rng{rng: rand.New(rand.NewPCG(1, 1))}}
		for _, slowYields := range []int{0, 1, 1000} {
			c.deps.Clocks.Mono = &starvedClock{mono, slowYields}
			began := mono.Now()
			c.awaitCPU(t.Context())
			delay := mono.Since(began)
			assert.Equal(t, slowYields > 0, delay > 0, "%d slow yields", slowYields)
			assert.LessOrEqual(t, delay, time.Duration(min(slowYields, maxDeferrals))*c.cfg.DialTimeout)
		}
	})
}
