package simnet_test

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/transport/clocks"
	"lockstep/transport/simnet"
)

func newSeededRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0)) }

func TestQuality_Validate(t *testing.T) {
	require.NoError(t, simnet.LinkQuality{}.Validate())
	require.NoError(t, simnet.LinkQuality{LossRate: 1, DuplicateRate: 0.5}.Validate())
	for name, q := range map[string]simnet.LinkQuality{
		"Latency":           {Latency: -1},
		"Jitter":            {Jitter: -1},
		"MiddleboxTimeout":  {MiddleboxTimeout: -1},
		"RetransmitTimeout": {RetransmitTimeout: -1},
		"Bandwidth":         {Bandwidth: -1},
		"MaxPacket":         {MaxPacketSize: -1},
		"Loss":              {LossRate: 1.1},
		"Reorder":           {ReorderRate: -0.1},
		"Duplicate":         {DuplicateRate: math.NaN()},
		"Reset":             {ResetRate: 2},
	} {
		t.Run(name, func(t *testing.T) {
			require.ErrorContains(t, q.Validate(), name)
			w := simnet.New(clocks.AllMonotonic(), simnet.DefaultConfig())
			require.Panics(t, func() { w.SetLink("a", "b", q) })
		})
	}
}

func TestQuality_RequiresRand(t *testing.T) {
	w := simnet.New(clocks.AllMonotonic(), simnet.DefaultConfig())
	require.False(t, simnet.LinkQuality{Latency: 1, Bandwidth: 1, RetransmitTimeout: 1}.NeedsRand())
	for _, q := range []simnet.LinkQuality{
		{Jitter: 1}, {LossRate: 0.5}, {ReorderRate: 0.5}, {DuplicateRate: 0.5}, {ResetRate: 0.5},
	} {
		require.True(t, q.NeedsRand())
		require.Panics(t, func() { w.SetLink("a", "b", q) }, "needs Deps.Rand")
	}
}
