package simnet_test

import (
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/simnet"
)

// nearTotalLoss is a loss rate that drops each packet the maximum number of times.
const nearTotalLoss = 0.999999

// startRead starts a Read, waits for a minute, and returns a channel that receives the Read's error.
func (h *hostPair) startRead(from io.Reader) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := from.Read(make([]byte, 1))
		result <- err
	}()
	h.sleep(time.Minute)
	return result
}

func TestLoss_StallsLaterData(t *testing.T) {
	withSockets(t, 1, func(w *hostPair, atA, atB net.Conn) {
		w.setBothLinks(simnet.LinkQuality{LossRate: nearTotalLoss, RetransmitTimeout: time.Millisecond})
		send(w.t, atA, "lost, ")
		w.setBothLinks(simnet.LinkQuality{})
		send(w.t, atA, "not lost")
		require.Equal(w.t, 63*time.Millisecond, w.measureDuration(func() { receive(w.t, atB, "lost, not lost") }))
	})
}

func TestLoss_PermanentAfterSenderCrash(t *testing.T) {
	withSockets(t, 1, func(w *hostPair, atA, atB net.Conn) {
		w.setBothLinks(simnet.LinkQuality{LossRate: nearTotalLoss})
		send(w.t, atA, "lost")
		w.setBothLinks(simnet.LinkQuality{})
		send(w.t, atA, "behind the gap")
		w.Crash("a")
		require.Empty(w.t, w.startRead(atB))
	})
}

func TestMaxPacket_StallsLaterData(t *testing.T) {
	withSockets(t, 1, func(w *hostPair, atA, atB net.Conn) {
		w.setBothLinks(simnet.LinkQuality{MaxPacketSize: 4})
		send(w.t, atA, "fits")
		receive(w.t, atB, "fits")
		large := strings.Repeat("x", 2*simnet.PacketSize)
		send(w.t, atA, large)
		send(w.t, atA, "fits")
		read := w.startRead(atB)
		require.Empty(w.t, read)

		w.setBothLinks(simnet.LinkQuality{MaxPacketSize: simnet.PacketSize})
		require.NoError(w.t, <-read)
		receive(w.t, atB, large[1:]+"fits")
	})
}

func TestCrash_LeavesConnectionsHalfOpen(t *testing.T) {
	withSockets(t, 1, func(w *hostPair, atA, _ net.Conn) {
		w.Crash("b")
		send(w.t, atA, "anybody there?")
		w.connectSockets() // b starts listening again
		read := w.startRead(atA)
		require.Empty(w.t, read)
		send(w.t, atA, "and now?")
		require.ErrorIs(w.t, <-read, syscall.ECONNRESET)
	})
}

func TestCrash_ResetsBlockedWriterAfterRestart(t *testing.T) {
	for name, blocksBeforeRestart := range map[string]bool{"blocked before the restart": true, "blocked after the restart": false} {
		t.Run(name, func(t *testing.T) {
			withSockets(t, 1, func(w *hostPair, atA, _ net.Conn) {
				send(w.t, atA, strings.Repeat("x", simnet.DefaultConfig().SocketBuffer))
				w.Crash("b")
				if !blocksBeforeRestart {
					w.connectSockets()
				}
				written := make(chan error, 1)
				go func() {
					_, err := atA.Write([]byte("does not fit"))
					written <- err
				}()
				w.sleep(time.Minute)
				if blocksBeforeRestart {
					require.Empty(w.t, written)
					w.connectSockets()
					w.sleep(time.Minute)
				}
				require.Len(w.t, written, 1)
				require.ErrorIs(w.t, <-written, syscall.EPIPE)
			})
		})
	}
}

func TestKill_ClosesTheSockets(t *testing.T) {
	withSockets(t, 1, func(w *hostPair, atA, atB net.Conn) {
		second, _ := w.connectSockets()
		send(w.t, second, "never read")
		send(w.t, atB, "last words")
		w.Kill("b")
		receive(w.t, atA, "last words")
		require.ErrorIs(w.t, <-w.startRead(atA), io.EOF)
		require.ErrorIs(w.t, <-w.startRead(second), syscall.ECONNRESET)
	})
}

func TestCutLink_BlocksWritesWhenBufferIsFull(t *testing.T) {
	withSockets(t, 1, func(w *hostPair, atA, atB net.Conn) {
		text := strings.Repeat("x", simnet.DefaultConfig().SocketBuffer+1)
		w.CutLink("a", "b")
		w.clock.AfterFunc(time.Second, w.HealAll)
		go func() { _, _ = io.Copy(io.Discard, atB) }()
		require.Equal(w.t, time.Second, w.measureDuration(func() { send(w.t, atA, text) }))
	})
}

func TestPause_BuffersIncomingData(t *testing.T) {
	withSockets(t, 1, func(w *hostPair, atA, atB net.Conn) {
		w.Pause("b")
		send(w.t, atA, "!")
		read := w.startRead(atB)
		require.Empty(w.t, read)
		w.Resume("b")
		require.NoError(w.t, <-read)
	})
}

func TestPause_DefersTimers(t *testing.T) {
	inVirtualTime(t, 1, func(t *testing.T, w *hostPair) {
		w.Pause("b")
		w.sleep(time.Minute)
		w.requireLost(w.connA)
		require.NoError(t, w.connB.Context().Err())
	})
}

func TestMiddlebox_KeepAlivesPreventTimeout(t *testing.T) {
	inVirtualTime(t, 1, func(t *testing.T, w *hostPair) {
		w.setBothLinks(simnet.LinkQuality{MiddleboxTimeout: 5 * time.Second})
		w.sleep(time.Minute)
		w.openStream()
		w.setBothLinks(simnet.LinkQuality{MiddleboxTimeout: 500 * time.Millisecond}) // the next ping may be due after one second
		w.sleep(3500 * time.Millisecond)
		w.setBothLinks(simnet.LinkQuality{}) // the middlebox has already dropped the connection
		w.sleep(time.Minute)
		w.requireLost(w.connA)
		w.requireLost(w.connB)
	})
}

func TestResetConnections(t *testing.T) {
	inVirtualTime(t, 1, func(t *testing.T, w *hostPair) {
		require.Equal(t, 1, w.ResetConnections("b", "a"))
		require.Zero(t, w.CountConnections("a", "b"))
		w.sleep(1)
		w.requireLost(w.connA)
		w.requireLost(w.connB)
	})
}

func TestBandwidth_HeartbeatsOvertakeBulkData(t *testing.T) {
	inVirtualTime(t, 1, func(t *testing.T, w *hostPair) {
		const bandwidth = 1 << 20
		bulk, sink := w.openStreamFor(transport.PurposeBulk)
		atA, atB := w.openStreamFor(transport.PurposeHeartbeat)
		w.setBothLinks(simnet.LinkQuality{Bandwidth: bandwidth})
		go func() { _, _ = io.Copy(io.Discard, sink) }()
		require.InEpsilon(t, 2*time.Second, w.measureDuration(func() { send(t, bulk, strings.Repeat("x", 2*bandwidth)) }), 0.1)
		go func() { _, _ = bulk.Write(make([]byte, bandwidth)) }()
		w.sleep(time.Millisecond)
		send(t, atA, "!")
		require.Less(t, w.measureDuration(func() { receive(t, atB, "!") }), 80*time.Millisecond)
	})
}

func TestBandwidth_SmallReadsDoNotSplitSegments(t *testing.T) {
	withSockets(t, 1, func(w *hostPair, atA, atB net.Conn) {
		const bandwidth = 4 << 10
		bufferSize := simnet.DefaultConfig().SocketBuffer
		send(w.t, atA, strings.Repeat("x", bufferSize))
		w.setBothLinks(simnet.LinkQuality{Bandwidth: bandwidth})
		go func() { _, _ = atA.Write(make([]byte, bandwidth)) }()
		require.InEpsilon(w.t, time.Second, w.measureDuration(func() {
			for range bandwidth {
				w.sleep(time.Microsecond)
				receive(w.t, atB, "x")
			}
			_, err := io.CopyN(io.Discard, atB, int64(bufferSize))
			require.NoError(w.t, err)
		}), 0.1)
	})
}
