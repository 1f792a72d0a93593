package plan

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/internal/testenv"
)

// At 70ms per entry, this seed's five clients need 1.3s to set rules. No fault may start before then.
func TestFaultsWaitForSlowClients(t *testing.T) {
	p := Generate(943854942777, GenerateOptions{})
	require.NotEmpty(t, p.Faults)
	for _, f := range p.Faults {
		require.Greater(t, f.StartAt, 2*time.Second)
	}
}

// In this seed, the first grant takes three seconds, and the faults quickly break quorum.
func TestFaultsWaitForSlowHandshakes(t *testing.T) {
	for _, f := range Generate(399447468260, GenerateOptions{}).Faults {
		require.Greater(t, f.StartAt, 4*time.Second)
	}
}

// In this seed, recovering a lost heartbeat takes longer than the 80ms leader lease.
func TestPacketLossRespectsLeaderLease(t *testing.T) {
	testenv.SkipIfShort(t, "generates many plans")
	require.Zero(t, Generate(1095683682940, GenerateOptions{}).Settings.LossPPM)
	lossy := 0
	for seed := range uint64(1000) {
		if Generate(seed, GenerateOptions{}).Settings.LossPPM > 0 {
			lossy++
		}
	}
	require.Greater(t, lossy, 100, "other seeds still lose packets")
}

// In this seed, the only step that writes under a lock times out before an entry can commit.
func TestWriterAddedWhenStepsTimeOut(t *testing.T) {
	require.Contains(t, Generate(393547273481, GenerateOptions{}).String(), "acquire path=/anchor keep=1ms act=1ms")
}

// In this seed, the workers block each other until the faults permanently break quorum.
func TestWriterAddedWhenLocksShareRoot(t *testing.T) {
	require.Contains(t, Generate(1021928119441, GenerateOptions{}).String(), "acquire path=/anchor keep=1ms act=1ms")
}

// This seed's directed plan slows the network and starts dropping connections after one second.
func TestFaultsWaitForSlowClientsInDirectedPlan(t *testing.T) {
	p := Generate(718588561628, GenerateOptions{})
	require.Equal(t, 40*time.Millisecond, p.Settings.Latency)
	for _, f := range p.Faults {
		require.Greater(t, f.StartAt, 2*time.Second)
	}
}

func TestTinyWatchBufferKeepsUpWithCluster(t *testing.T) {
	smallest := client.MaxWatchBuffer
	for seed := range uint64(700) {
		p := Generate(seed, GenerateOptions{})
		require.NoError(t, p.Validate())
		buffer := p.Settings.TinyLimits.ValueOr("client.MaxWatchBuffer", client.MaxWatchBuffer)
		roundTrip := 2 * (p.Settings.Latency + p.Settings.Jitter)
		require.GreaterOrEqual(t, float64(buffer), minCommandsPerSecond*roundTrip.Seconds(), "seed %d", seed)
		smallest = min(smallest, buffer)
	}
	assert.Equal(t, 1, smallest, "fast links still use the smallest buffer")
}

func TestWatchesDoNotResumeAcrossWipe(t *testing.T) {
	triggeredWipes := 0
	for seed := range uint64(100) {
		p := Generate(seed, GenerateOptions{Scene: SceneFederation})
		i := slices.IndexFunc(p.Faults, func(f Fault) bool { return f.Effect.KindName() == "wiped-cluster" })
		if i < 0 {
			continue
		}
		if p.Faults[i].Trigger != 0 {
			triggeredWipes++
		}
		for _, w := range ActionsOfType[*Watch](p) {
			require.False(t, w.Resume, "seed %d", seed)
		}
	}
	require.Positive(t, triggeredWipes)
}

func TestTinyWatchBufferIsLargerOnSlowLinks(t *testing.T) {
	for seed := range uint64(200) {
		if s := Generate(seed, GenerateOptions{}).Settings; s.hasTinyStreamBuffers() && s.Latency > 0 {
			buffer := s.TinyLimits.ValueOr("client.MaxWatchBuffer", client.MaxWatchBuffer)
			require.Greater(t, buffer, minCommandsPerSecond/4, "seed %d: resubscribing takes over 250 ms", seed)
		}
	}
}

func TestTinyWatchBufferIsNotUsedWithTinyWindowOnLongTCPLink(t *testing.T) {
	s := DefaultSettings()
	s.Transport, s.StreamWindow, s.Latency = TransportTCP, 2048, 70*time.Millisecond
	for i := range s.TinyLimits {
		s.TinyLimits[i] = 1
	}
	s.raiseWatchBuffer()
	require.Equal(t, client.MaxWatchBuffer, s.TinyLimits.ValueOr("client.MaxWatchBuffer", client.MaxWatchBuffer))
}

func TestTinyHeartbeatLimitKeepsUpWithSessions(t *testing.T) {
	const limit, productionLimit = "serve.maxPendingHeartbeatBatches", 64
	smallest := productionLimit
	for seed := range uint64(300) {
		p := Generate(seed, GenerateOptions{})
		s := p.Settings
		pending := s.TinyLimits.ValueOr(limit, productionLimit)
		sessions := len(slices.DeleteFunc(p.Workers, func(w Worker) bool { return w.Client != "c1" }))
		perRoundTrip := float64(5*sessions) * 2 * s.Latency.Seconds() / s.TTL.Seconds() // five heartbeats per TTL
		require.Greater(t, float64(pending), perRoundTrip, "seed %d", seed)
		smallest = min(smallest, pending)
	}
	require.Equal(t, 1, smallest, "fast networks must still use the smallest limit")
}
