package peers

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

func TestStreamCountedUntilFullyClosed(t *testing.T) {
	for _, more := range []int{0, maxRejectedDrainBytes + 1024} {
		withTestNetwork(t, func(t *testing.T, w *testNetwork) {
			a := w.startNode("a")
			hello, err := transport.AppendMessage(nil, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: ProtocolVersion})
			require.NoError(t, err)
			_, stream, err := sendRawHello(t, w.dialRaw("x", simnet.ClientIdentity("u"), "a"), transport.PurposeOps, hello)
			require.NoError(t, err)
			go stream.Write(append([]byte("\xff\xff\xff\xff"), make([]byte, more)...)) // the handler half-closes and returns
			w.advanceTime(time.Second)
			require.EqualValues(t, 1, a.counters.streams.Load())
			w.advanceTime(time.Minute)
			err = stream.CloseWrite()
			if more == 0 {
				require.NoError(t, err, "a slow reader gets no reset")
			} else {
				require.ErrorIs(t, err, transport.ErrStreamReset)
			}
			w.advanceTime(time.Second)
			require.Zero(t, a.counters.streams.Load())
		})
	}
}

func TestFormerMemberStreamsAreLimited(t *testing.T) {
	for streams, lasts := range map[int]time.Duration{0: nonMemberConnTimeout, maxNonMemberStreams + 1: 0} {
		withTestNetwork(t, func(t *testing.T, w *testNetwork) {
			w.startNode("a")
			former, member := w.dialRaw("x", simnet.NodeIdentity("former"), "a"), w.dialRaw("y", simnet.NodeIdentity("b"), "a")
			for range streams {
				for _, conn := range []transport.Conn{former, member} {
					stream, err := conn.OpenStream(t.Context(), transport.PurposeRaft)
					require.NoError(t, err)
					stream.Write([]byte{0})
				}
			}
			w.advanceTime(lasts + time.Second)
			require.Error(t, former.Context().Err())
			require.NoError(t, member.Context().Err())
		})
	}
}

func TestShortStreamLimitSurvivesReconnect(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		account := w.startNode("a").usageTable.RefAccount("u")
		defer account.Unref()
		debt := account.ChargeOverheadBytes(16<<20, monoClock.Now()) // simulate overhead from earlier connections
		hello, err := transport.AppendMessage(nil, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: ProtocolVersion})
		require.NoError(t, err)
		startedAt, conn := monoClock.Now(), w.dialRaw("x", simnet.ClientIdentity("u"), "a")
		cancelStreams := func(n int) {
			for range n {
				_, stream, err := sendRawHello(t, conn, transport.PurposeOps, hello)
				require.NoError(t, err)
				stream.Reset()
				w.advanceTime(time.Millisecond)
			}
		}
		cancelStreams(10)
		require.Less(t, monoClock.Since(startedAt), time.Second, "ordinary clients of the principal do not wait")
		cancelStreams(30)
		require.GreaterOrEqual(t, monoClock.Since(startedAt), debt)
	})
}
