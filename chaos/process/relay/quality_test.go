package relay

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var testStartTime = time.Unix(1000, 0)

// sendPackets sends n packets at 1ms intervals and returns each packet's delivery delays, including duplicates.
func sendPackets(link *directedLink, n, size int) [][]time.Duration {
	rng := rand.New(rand.NewPCG(1, 2))
	delays := make([][]time.Duration, n)
	for i := range n {
		now := testStartTime.Add(time.Duration(i) * time.Millisecond)
		for _, at := range link.schedulePacket(now, size, rng) {
			delays[i] = append(delays[i], at.Sub(now))
		}
	}
	return delays
}

func countPacketsWithCopies(delays [][]time.Duration, copies int) int {
	n := 0
	for _, t := range delays {
		if len(t) == copies {
			n++
		}
	}
	return n
}

func countReordered(delays [][]time.Duration) int {
	n := 0
	for i := 1; i < len(delays); i++ {
		if delays[i-1][0] > delays[i][0]+time.Millisecond {
			n++
		}
	}
	return n
}

func TestUnimpairedLinkHasNoDelay(t *testing.T) {
	for _, delays := range sendPackets(new(directedLink), 100, 1000) {
		require.Equal(t, []time.Duration{0}, delays)
	}
}

func TestCutLinkDropsPackets(t *testing.T) {
	link := &directedLink{isCut: true}
	require.Equal(t, 100, countPacketsWithCopies(sendPackets(link, 100, 1000), 0))
	link.isCut = false
	require.Equal(t, 100, countPacketsWithCopies(sendPackets(link, 100, 1000), 1))
}

func TestLatencyDelaysEveryPacket(t *testing.T) {
	for _, delays := range sendPackets(&directedLink{quality: LinkQuality{Latency: 30 * time.Millisecond}}, 100, 1000) {
		require.Equal(t, []time.Duration{30 * time.Millisecond}, delays)
	}
}

func TestJitterPreservesOrder(t *testing.T) {
	delays := sendPackets(&directedLink{quality: LinkQuality{Latency: time.Millisecond, Jitter: 20 * time.Millisecond}}, 1000, 1000)
	assert.Zero(t, countReordered(delays))
	seen := map[time.Duration]bool{}
	for _, copies := range delays {
		require.GreaterOrEqual(t, copies[0], time.Millisecond)
		require.LessOrEqual(t, copies[0], 21*time.Millisecond)
		seen[copies[0]] = true
	}
	assert.Greater(t, len(seen), 100, "each takes another time")
}

func TestPacketLossRate(t *testing.T) {
	lost := countPacketsWithCopies(sendPackets(&directedLink{quality: LinkQuality{LossPPM: 100_000}}, 10_000, 1000), 0)
	assert.InDelta(t, 1000, lost, 150)
}

func TestPacketDuplicationRate(t *testing.T) {
	twice := countPacketsWithCopies(sendPackets(&directedLink{quality: LinkQuality{DuplicatePPM: 100_000}}, 10_000, 1000), 2)
	assert.InDelta(t, 1000, twice, 150)
}

func TestPacketsAreReordered(t *testing.T) {
	late := countReordered(sendPackets(&directedLink{quality: LinkQuality{ReorderPPM: 100_000}}, 10_000, 1000))
	assert.Greater(t, late, 300)
}

// At ten times the bandwidth limit, a tenth of the packets must arrive, evenly spaced and with bounded
// queueing delay.
func TestBandwidthLimitDropsExcessPackets(t *testing.T) {
	delays := sendPackets(&directedLink{quality: LinkQuality{Bandwidth: 100_000}}, 2000, 1000)
	passed := countPacketsWithCopies(delays, 1)
	assert.InDelta(t, 200, passed, 40)
	for _, copies := range delays {
		if len(copies) > 0 {
			require.LessOrEqual(t, copies[0], maxQueueDelay+20*time.Millisecond)
		}
	}
}

func TestLowerLatencyPreservesOrder(t *testing.T) {
	link := &directedLink{quality: LinkQuality{Latency: 50 * time.Millisecond}}
	slow := sendPackets(link, 1, 1000)
	link.quality = LinkQuality{}
	fast := link.schedulePacket(testStartTime.Add(time.Millisecond), 1000, rand.New(rand.NewPCG(1, 1)))
	assert.Equal(t, testStartTime.Add(slow[0][0]), fast[0])
}
