package datagrams_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/transport/simnet"
	"lockstep/transport/simnet/datagrams"
)

func (p *hostPair) sendMany(count int) (sent []string) {
	p.t.Helper()
	for i := range count {
		text := fmt.Sprintf("%04d", i)
		sent = append(sent, text)
		p.send(text)
	}
	return sent
}

func TestLoss(t *testing.T) {
	inVirtualTime(t, 1, nil, func(t *testing.T, w *hostPair) {
		w.SetLink("a", "b", simnet.LinkQuality{LossRate: 0.2})
		w.sendMany(1000)
		got := w.drain()
		require.InDelta(t, 800, len(got), 50)
		require.True(t, slices.IsSorted(got))
		require.EqualValues(t, 1000-len(got), w.EventCounts()[simnet.EventLost])
	})
}

func TestLatencyAndJitterKeepTheOrder(t *testing.T) {
	inVirtualTime(t, 1, nil, func(t *testing.T, w *hostPair) {
		w.SetLink("a", "b", simnet.LinkQuality{Latency: 10 * time.Millisecond, Jitter: 10 * time.Millisecond})
		sent := w.sendMany(100)
		require.Equal(t, sent[0], w.receive())
		require.GreaterOrEqual(t, w.elapsed(), 10*time.Millisecond)
		for _, want := range sent[1:] {
			require.Equal(t, want, w.receive())
		}
		require.Less(t, w.elapsed(), 20*time.Millisecond+1)
		require.Greater(t, w.elapsed(), 15*time.Millisecond)
	})
}

func TestReorder(t *testing.T) {
	inVirtualTime(t, 1, nil, func(t *testing.T, w *hostPair) {
		w.SetLink("a", "b", simnet.LinkQuality{Latency: time.Millisecond, ReorderRate: 0.1})
		sent := w.sendMany(100)
		got := w.drain()
		require.NotEqual(t, sent, got)
		slices.Sort(got)
		require.Equal(t, sent, got)
		require.InDelta(t, 10, w.EventCounts()[simnet.EventReordered], 8)
	})
}

func TestDuplicate(t *testing.T) {
	inVirtualTime(t, 1, nil, func(t *testing.T, w *hostPair) {
		w.SetLink("a", "b", simnet.LinkQuality{DuplicateRate: 0.3})
		w.sendMany(100)
		got := w.drain()
		require.InDelta(t, 130, len(got), 20)
		require.Len(t, slices.Compact(got), 100)
	})
}

func TestMTU(t *testing.T) {
	inVirtualTime(t, 1, func(c *datagrams.Config) { c.MTU = 1300 }, func(t *testing.T, w *hostPair) {
		w.send(strings.Repeat("x", 1301))
		w.send(strings.Repeat("y", 1300))
		require.Equal(t, []string{strings.Repeat("y", 1300)}, w.drain())
		require.EqualValues(t, 1, w.EventCounts()[simnet.EventDropped])
	})
}

func TestMaxPacket(t *testing.T) {
	inVirtualTime(t, 1, nil, func(t *testing.T, w *hostPair) {
		w.SetLink("a", "b", simnet.LinkQuality{MaxPacketSize: 4})
		w.send("large")
		w.send("fits")
		require.Equal(t, []string{"fits"}, w.drain())
	})
}

func TestBandwidth_QueueIsBounded(t *testing.T) {
	inVirtualTime(t, 1, func(c *datagrams.Config) { c.LinkQueueSize = 10_000 }, func(t *testing.T, w *hostPair) {
		w.SetLink("a", "b", simnet.LinkQuality{Bandwidth: 100_000})
		for range 50 {
			w.send(strings.Repeat("x", 1000))
		}
		for i := range 10 {
			w.receive()
			require.Equal(t, time.Duration(i+1)*10*time.Millisecond, w.elapsed())
		}
		require.EqualValues(t, 40, w.EventCounts()[simnet.EventDropped])
		require.Empty(t, w.drain())
	})
}

func TestCut_DropsInFlightPackets(t *testing.T) {
	inVirtualTime(t, 1, nil, func(t *testing.T, w *hostPair) {
		w.SetLink("a", "b", simnet.LinkQuality{Latency: time.Millisecond})
		w.send("under way")
		w.CutLink("a", "b")
		w.send("sent meanwhile")
		w.clock.Sleep(2 * time.Millisecond)
		w.RestoreLink("a", "b")
		w.send("afterwards")
		require.Equal(t, []string{"afterwards"}, w.drain())
		require.EqualValues(t, 2, w.EventCounts()[simnet.EventBlocked])
	})
}

func TestPause(t *testing.T) {
	inVirtualTime(t, 1, func(c *datagrams.Config) { c.SocketBuffer = 2000 }, func(t *testing.T, w *hostPair) {
		w.Pause("b")
		for range 30 {
			w.send(strings.Repeat("x", 100))
		}
		responded := make(chan time.Duration, 1)
		go func() {
			w.receive()
			_, err := w.socketB.WriteTo([]byte("answer"), w.socketA.LocalAddr())
			require.NoError(t, err)
			responded <- w.elapsed()
		}()
		w.clock.Sleep(time.Minute)
		require.Empty(t, responded)
		require.EqualValues(t, 20, w.EventCounts()[simnet.EventBuffered])
		require.EqualValues(t, 10, w.EventCounts()[simnet.EventDropped], "the socket was full")
		w.Resume("b")
		require.Equal(t, time.Minute, <-responded)
		require.Len(t, w.drain(), 19)
	})
}

func TestPause_BlocksWrites(t *testing.T) {
	inVirtualTime(t, 1, nil, func(t *testing.T, w *hostPair) {
		w.Pause("a")
		go w.send("late")
		w.clock.Sleep(time.Minute)
		w.Resume("a")
		require.Equal(t, "late", w.receive())

		w.Pause("a")
		failed := make(chan error, 1)
		go func() {
			_, err := w.socketA.WriteTo([]byte("never"), w.socketB.LocalAddr())
			failed <- err
		}()
		w.clock.Sleep(time.Minute)
		w.Crash("a")
		require.ErrorIs(t, <-failed, net.ErrClosed)
		w.socketA = w.openSocket(w.hostA, ":1")
		w.send("it runs again")
		require.Equal(t, []string{"it runs again"}, w.drain())
	})
}

func TestCrash(t *testing.T) {
	inVirtualTime(t, 1, nil, func(t *testing.T, w *hostPair) {
		w.SetLink("a", "b", simnet.LinkQuality{Latency: time.Millisecond})
		w.send("in the socket")
		w.clock.Sleep(2 * time.Millisecond)
		w.send("under way")
		w.Crash("b")
		_, _, err := w.socketB.ReadFrom(make([]byte, 10))
		require.ErrorIs(t, err, net.ErrClosed)
		_, err = w.socketB.WriteTo(nil, w.socketA.LocalAddr())
		require.ErrorIs(t, err, net.ErrClosed)
		require.ErrorIs(t, w.socketB.Close(), net.ErrClosed)
		w.clock.Sleep(2 * time.Millisecond)
		w.socketB = w.openSocket(w.hostB, ":1")
		w.send("to the next process")
		require.Equal(t, []string{"to the next process"}, w.drain())
	})
}

// Every packet that arrives was sent with the same contents, and arrives at most twice.
func TestProp_NoSpuriousPackets(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		seed := rapid.Uint64().Draw(rt, "seed")
		q := simnet.LinkQuality{
			Latency:       time.Duration(rapid.IntRange(0, 5).Draw(rt, "latency")) * time.Millisecond,
			Jitter:        time.Duration(rapid.IntRange(0, 5).Draw(rt, "jitter")) * time.Millisecond,
			LossRate:      rapid.Float64Range(0, 1).Draw(rt, "loss"),
			DuplicateRate: rapid.Float64Range(0, 1).Draw(rt, "duplicate"),
			ReorderRate:   rapid.Float64Range(0, 1).Draw(rt, "reorder"),
			Bandwidth:     int64(rapid.SampledFrom([]int{0, 10_000}).Draw(rt, "bandwidth")),
		}
		count := rapid.IntRange(0, 200).Draw(rt, "packets")
		var sent, got []string
		inVirtualTime(t, seed, nil, func(_ *testing.T, w *hostPair) {
			w.SetLink("a", "b", q)
			sent = w.sendMany(count)
			got = w.drain()
		})
		times := map[string]int{}
		for _, text := range got {
			require.True(rt, slices.Contains(sent, text), text)
			times[text]++
			require.LessOrEqual(rt, times[text], 2)
		}
	})
}

// The same seed and the same calls produce the same trace.
func TestTrace_Deterministic(t *testing.T) {
	traced := func(seed uint64) (trace []string) {
		inVirtualTime(t, seed, nil, func(_ *testing.T, w *hostPair) {
			rand := rand.New(rand.NewPCG(7, 7))
			for range 300 {
				w.SetLink("a", "b", simnet.LinkQuality{
					Latency: time.Millisecond, Jitter: time.Duration(rand.IntN(5000)) * time.Microsecond,
					LossRate: 0.1, DuplicateRate: 0.1, ReorderRate: 0.1, Bandwidth: 500_000,
				})
				w.sendMany(rand.IntN(5))
				w.clock.Sleep(333 * time.Microsecond)
			}
			w.drain()
			trace = w.trace
		})
		return trace
	}
	first, second, other := traced(1), traced(1), traced(2)
	require.Greater(t, len(first), 1000)
	require.Equal(t, first, second)
	require.NotEqual(t, first, other)
}

func TestFaults_PanicOnInvalidArguments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := datagrams.New(simnet.Deps{Clock: clockwork.NewRealClock()}, datagrams.DefaultConfig())
		n.SetLink("a", "b", simnet.LinkQuality{Latency: 1, Bandwidth: 1})
		require.Panics(t, func() { n.SetLink("a", "b", simnet.LinkQuality{LossRate: 0.1}) })
		require.Panics(t, func() { n.SetLink("a", "b", simnet.LinkQuality{LossRate: 2}) })
		require.Panics(t, func() { n.Pause("nobody") })
	})
}
