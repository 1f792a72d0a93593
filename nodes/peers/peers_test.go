package peers

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

func TestOneConnectionServesBothDirections(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		a, b := w.startNode("a"), w.startNode("b")
		w.setAllMembers()
		w.advanceTime(time.Second)
		for range 3 {
			for _, m := range []struct {
				from *Manager
				to   string
			}{{a, "b"}, {b, "a"}} {
				out, err := openRaftStream(t.Context(), m.from, m.to)
				require.NoError(t, err)
				got, err := roundTrip(out, "hello")
				require.NoError(t, err)
				require.Equal(t, "hello", got)
				welcome, err := out.Welcome()
				require.NoError(t, err)
				require.Equal(t, m.to, welcome.GetNode())
				require.Equal(t, "n1", welcome.GetLeader().GetNode())
				out.Stream.Reset()
			}
		}
		require.Equal(t, 1, w.net.CountConnections("a", "b"))
		require.EqualValues(t, 1, a.Stats().Dials)
		require.EqualValues(t, 0, b.Stats().Dials, "the lower id dials")
		require.Equal(t, map[string]bool{"b": true}, a.Stats().ConnectedByNode)
		require.EqualValues(t, 3, a.Stats().OpenedStreams)
	})
}

func TestSimultaneousDialKeepsOneConnection(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		a := w.startNode("a", func(c *Config) { c.HigherIDDialDelay = 0 })
		b := w.startNode("b", func(c *Config) { c.HigherIDDialDelay = 0 })
		w.net.SetLatency("a", "b", 20*time.Millisecond)
		w.net.SetLatency("b", "a", 20*time.Millisecond)
		w.setAllMembers()
		w.advanceTime(10 * time.Second)
		require.Equal(t, 1, w.net.CountConnections("a", "b"))
		for from, to := range map[*Manager]string{a: "b", b: "a"} {
			out, err := openRaftStream(t.Context(), from, to)
			require.NoError(t, err)
			_, err = roundTrip(out, "x")
			require.NoError(t, err)
		}
		require.LessOrEqual(t, a.Stats().Dials+b.Stats().Dials, uint64(3), "neither node keeps dialing")
	})
}

func TestLostConnectionCancelsStreamsAndRedials(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		a := w.startNode("a")
		b := w.startNode("b")
		w.net.SetLatency("a", "b", time.Millisecond) // ensures that b sees the reset before the next connection
		w.setAllMembers()
		cancelled := make(chan error, 1)
		b.mu.Lock()
		b.streamHandlers[handlerKey{lockstepv1.Hello_KIND_PEER, transport.PurposeBulk}] = func(ctx context.Context, _ *InboundStream) {
			<-ctx.Done()
			cancelled <- context.Cause(ctx)
		}
		b.mu.Unlock()
		out, err := a.OpenStream(t.Context(), "b", lockstepv1.Hello_KIND_PEER, transport.PurposeBulk, nil)
		require.NoError(t, err)
		_, err = out.Welcome()
		require.NoError(t, err)
		require.True(t, out.IsConnAlive())
		w.net.CutConnections("a", "b")
		require.ErrorIs(t, <-cancelled, transport.ErrConnLost)
		synctest.Wait() // each side detects the reset independently
		require.False(t, out.IsConnAlive())
		_, err = out.Read()
		require.Error(t, err)
		require.NoError(t, a.AwaitConnected(t.Context(), "b"))
		again, err := openRaftStream(t.Context(), a, "b")
		require.NoError(t, err)
		_, err = roundTrip(again, "x")
		require.NoError(t, err)
	})
}

// The "node" key always identifies the local node. The remote node needs a different key, because JSON
// parsers drop duplicates.
func TestLogIdentifiesPeers(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		var log bytes.Buffer
		w.logHandler = slog.NewTextHandler(&log, nil)
		w.startNode("n1")
		w.startNode("n2")
		for _, m := range w.managers {
			m.SetMembers(map[string]string{"n1": "n1:1", "n2": "n2:1", "n3": "n3:1"}) // n3 is not running
		}
		w.advanceTime(time.Minute)
		w.net.CutConnections("n1", "n2")
		w.advanceTime(time.Minute)
		output := log.String()
		for _, line := range []string{
			`msg="connected to peer" node=n1 peer=n2`, `msg="disconnected from peer" node=n1 peer=n2`,
			`msg="failed to connect to peer; retrying" node=n1 peer=n3`,
		} {
			assert.Contains(t, output, line)
		}
	})
}

func TestOpenTimesOutWhileTheSocketIsFull(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		a := w.startNode("a")
		w.startNode("b")
		w.setAllMembers()
		w.advanceTime(time.Second)
		w.net.Pause("b")
		defer w.net.Resume("b")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var err error
		for hello := (&lockstepv1.Hello{RelayedPrincipal: strings.Repeat("x", 100_000)}); err == nil; {
			_, err = a.OpenStream(ctx, "b", lockstepv1.Hello_KIND_RELAY, transport.PurposeBulk, hello)
		}
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestUnreachableNodeIsDialedWithBackoff(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		a := w.startNode("a")
		w.startNode("b")
		w.net.Partition("a", "b")
		w.setAllMembers()
		_, err := openRaftStream(t.Context(), a, "b")
		require.ErrorIs(t, err, ErrNotConnected, "after the first failure it does not wait for the next attempt")
		w.advanceTime(time.Minute)
		failures := a.Stats().DialFailures
		require.Greater(t, failures, uint64(15), "it goes on trying")
		require.Less(t, failures, uint64(60), "but not without pauses")
		w.net.HealAll()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		require.NoError(t, a.AwaitConnected(ctx, "b"), "soon after the way is open")
	})
}

func TestHigherIDDialsWhenLowerIDCannot(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		w.startNode("a")
		b := w.startNode("b")
		// Only b is given the member list, so a does not know about b.
		b.SetMembers(map[string]string{"a": "a:1", "b": "b:1"})
		out, err := openRaftStream(t.Context(), b, "a")
		require.NoError(t, err)
		_, err = roundTrip(out, "x")
		require.NoError(t, err)
		back, err := openRaftStream(t.Context(), w.managers["a"], "b")
		require.NoError(t, err, "the connection works in both directions, even for an unknown node")
		_, err = roundTrip(back, "x")
		require.NoError(t, err)
	})
}

func TestMembershipChanges(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		a := w.startNode("a")
		w.startNode("b")
		_, err := openRaftStream(t.Context(), a, "b")
		require.ErrorIs(t, err, ErrUnknownNode)
		w.setAllMembers()
		out, err := openRaftStream(t.Context(), a, "b")
		require.NoError(t, err)
		_, err = roundTrip(out, "x")
		require.NoError(t, err)
		a.SetMembers(map[string]string{"a": "a:1"})
		w.advanceTime(time.Millisecond)
		_, err = out.Read()
		require.ErrorIs(t, err, transport.ErrClosed)
		_, err = openRaftStream(t.Context(), a, "b")
		require.Error(t, err)
	})
}

func TestDialReachingWrongNodeFails(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		a := w.startNode("a")
		w.startNode("c")
		a.SetMembers(map[string]string{"b": "c:1"})
		_, err := openRaftStream(t.Context(), a, "b")
		require.ErrorIs(t, err, ErrWrongNode)
	})
}

func TestCloseFailsStreamsAndLaterCalls(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		a := w.startNode("a")
		w.startNode("b")
		w.setAllMembers()
		out, err := openRaftStream(t.Context(), a, "b")
		require.NoError(t, err)
		_, err = roundTrip(out, "x")
		require.NoError(t, err)
		a.Close()
		_, err = out.Read()
		require.Error(t, err)
		_, err = openRaftStream(t.Context(), a, "b")
		require.ErrorIs(t, err, ErrClosed)
		require.ErrorIs(t, a.AwaitConnected(t.Context(), "b"), ErrClosed)
		a.SetMembers(map[string]string{"b": "b:1"})
		require.Zero(t, a.Stats().Connections)
	})
}

// A node that joins a restored cluster has no data at first. If it reported its default epoch, clients
// would treat their new sessions as stale.
func TestNodeWithoutDataReportsPeerEpoch(t *testing.T) {
	for _, name := range []string{"a", "c"} { // either of the two nodes may dial
		withTestNetwork(t, func(t *testing.T, w *testNetwork) {
			empty := w.startNode(name)
			empty.deps.Epoch = func() uint64 { return 0 }
			w.startNode("b", func(c *Config) { c.Epoch = 9 })
			hello, err := transport.AppendMessage(nil, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: ProtocolVersion})
			require.NoError(t, err)
			early := w.dialRaw("client", simnet.ClientIdentity("ci"), name)
			welcome, _, err := sendRawHello(t, early, transport.PurposeOps, hello)
			require.NoError(t, err)
			require.EqualValues(t, 1, welcome.GetEpoch())

			w.setAllMembers()
			w.advanceTime(5 * time.Second)
			assert.Error(t, early.Context().Err(), "it has to learn the epoch")
			welcome, _, err = sendRawHello(t, w.dialRaw("later", simnet.ClientIdentity("ci"), name), transport.PurposeOps, hello)
			require.NoError(t, err)
			assert.EqualValues(t, 9, welcome.GetEpoch())
		})
	}
}

// A node that missed a restore still has the old cluster ID. A client that saw the new epoch paired
// with that ID would permanently reject the new cluster.
func TestUnrestoredNodeReportsOldEpoch(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		old := w.startNode("a")
		old.deps.Epoch = func() uint64 { return 0 } // still waiting for the commit index
		w.identities["a"].clusterID = "old"
		w.startNode("b", func(c *Config) { c.Epoch = 9 })
		w.setAllMembers()
		w.advanceTime(5 * time.Second)
		for name, c := range map[string]struct {
			epoch    uint64
			id       string
			response uint64
		}{
			"new client":                        {0, "", 1},
			"client of the new epoch":           {9, "", 1},
			"client of the new cluster":         {9, "id", 1},
			"client of this cluster knows more": {5, "old", 5},
		} {
			hello, err := transport.AppendMessage(nil,
				&lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: ProtocolVersion, Epoch: c.epoch, ClusterId: c.id})
			require.NoError(t, err)
			welcome, _, err := sendRawHello(t, w.dialRaw(name, simnet.ClientIdentity("ci"), "a"), transport.PurposeOps, hello)
			require.NoError(t, err)
			assert.Equal(t, c.response, welcome.GetEpoch(), name)
			assert.Equal(t, c.response != max(c.epoch, 1), welcome.GetProblem() != nil, name)
		}
	})
}
