package relay

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var begin = time.Unix(1000, 0)

// sent sends n packets at 1ms intervals and returns each packet's delivery delays, including duplicates.
func sent(w *directedLink, n, size int) [][]time.Duration {
	chance := rand.New(rand.NewPCG(1, 2))
	took := make([][]time.Duration, n)
	for i := range n {
		now := begin.Add(time.Duration(i) * time.Millisecond)
		for _, at := range w.arrivals(now, size, chance) {
			took[i] = append(took[i], at.Sub(now))
		}
	}
	return took
}

func count(took [][]time.Duration, copies int) int {
	n := 0
	for _, t := range took {
		if len(t) == copies {
			n++
		}
	}
	return n
}

// overtaken counts the reordered packets.
func overtaken(took [][]time.Duration) int {
	n := 0
	for i := 1; i < len(took); i++ {
		if took[i-1][0] > took[i][0]+time.Millisecond {
			n++
		}
	}
	return n
}

func TestPerfectLink(t *testing.T) {
	for _, took := range sent(new(directedLink), 100, 1000) {
		require.Equal(t, []time.Duration{0}, took)
	}
}

func TestCutLinkDropsPackets(t *testing.T) {
	w := &directedLink{cut: true}
	require.Equal(t, 100, count(sent(w, 100, 1000), 0))
	w.cut = false
	require.Equal(t, 100, count(sent(w, 100, 1000), 1))
}

func TestLatency(t *testing.T) {
	for _, took := range sent(&directedLink{quality: Quality{Latency: 30 * time.Millisecond}}, 100, 1000) {
		require.Equal(t, []time.Duration{30 * time.Millisecond}, took)
	}
}

func TestJitterKeepsTheOrder(t *testing.T) {
	took := sent(&directedLink{quality: Quality{Latency: time.Millisecond, Jitter: 20 * time.Millisecond}}, 1000, 1000)
	assert.Zero(t, overtaken(took))
	seen := map[time.Duration]bool{}
	for _, one := range took {
		require.GreaterOrEqual(t, one[0], time.Millisecond)
		require.LessOrEqual(t, one[0], 21*time.Millisecond)
		seen[one[0]] = true
	}
	assert.Greater(t, len(seen), 100, "each takes another time")
}

func TestLoss(t *testing.T) {
	lost := count(sent(&directedLink{quality: Quality{LossPPM: 100_000}}, 10_000, 1000), 0)
	assert.InDelta(t, 1000, lost, 150)
}

func TestDuplicate(t *testing.T) {
	twice := count(sent(&directedLink{quality: Quality{DuplicatePPM: 100_000}}, 10_000, 1000), 2)
	assert.InDelta(t, 1000, twice, 150)
}

func TestReorder(t *testing.T) {
	late := overtaken(sent(&directedLink{quality: Quality{ReorderPPM: 100_000}}, 10_000, 1000))
	assert.Greater(t, late, 300)
}

// At ten times the bandwidth limit, a tenth of the packets must arrive, evenly spaced and with bounded
// queueing delay.
func TestBandwidth(t *testing.T) {
	took := sent(&directedLink{quality: Quality{Bandwidth: 100_000}}, 2000, 1000)
	passed := count(took, 1)
	assert.InDelta(t, 200, passed, 40)
	for _, one := range took {
		if len(one) > 0 {
			require.LessOrEqual(t, one[0], maxQueueDelay+20*time.Millisecond)
		}
	}
}

func TestLowerLatencyPreservesOrder(t *testing.T) {
	w := &directedLink{quality: Quality{Latency: 50 * time.Millisecond}}
	slow := sent(w, 1, 1000)
	w.quality = Quality{}
	fast := w.arrivals(begin.Add(time.Millisecond), 1000, rand.New(rand.NewPCG(1, 1)))
	assert.Equal(t, begin.Add(slow[0][0]), fast[0])
}
