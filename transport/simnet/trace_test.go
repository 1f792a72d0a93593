package simnet_test

import (
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/transport/simnet"
)

// The same seed and the same calls produce the same trace.
func TestTrace_Deterministic(t *testing.T) {
	first, second, other := runTracedScenario(t, 1), runTracedScenario(t, 1), runTracedScenario(t, 2)
	require.Greater(t, len(first), 1000)
	require.Equal(t, first, second)
	require.NotEqual(t, first, other)
}

func runTracedScenario(t *testing.T, seed uint64) []string {
	t.Helper()
	var trace []string
	withSockets(t, seed, func(w *hostPair, atA, atB net.Conn) {
		w.setBothLinks(simnet.LinkQuality{
			Latency: time.Millisecond, Jitter: 3 * time.Millisecond, LossRate: 0.1, ReorderRate: 0.1, DuplicateRate: 0.1, Bandwidth: 1_000_000,
		})
		for i := range 400 {
			send(t, atA, strings.Repeat("a", 1+i))
			send(t, atB, "b")
			w.sleep(777_777 * time.Nanosecond)
			synctest.Wait()
		}
		trace = w.trace
	})
	return trace
}

func TestTrace_StringFormat(t *testing.T) {
	require.Equal(t, "1.5s n1>n2 #3 stopped 100", simnet.Event{
		Time: 1500 * time.Millisecond, Kind: simnet.EventBlocked, FromHost: "n1", ToHost: "n2", ConnID: 3, Bytes: 100,
	}.String())
	var tally simnet.EventCounts
	require.Empty(t, tally.String())
	tally[simnet.EventSent], tally[simnet.EventConnReset] = 3, 1
	require.Equal(t, "sent 3, broke 1", tally.String())
}
