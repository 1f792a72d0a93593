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
	inWorld(t, func(t *testing.T, w *world) {
		a, b := w.node("a"), w.node("b")
		w.shareAddresses()
		w.settle(time.Second)
		for range 3 {
			for _, m := range []struct {
				from *Manager
				to   string
			}{{a, "b"}, {b, "a"}} {
				out, err := open(t.Context(), m.from, m.to)
				require.NoError(t, err)
				got, err := ask(out, "hello")
				require.NoError(t, err)
				require.Equal(t, "hello", got)
				welcome, err := out.Welcome()
				require.NoError(t, err)
				require.Equal(t, m.to, welcome.GetNode())
				require.Equal(t, "n1", welcome.GetLeader().GetNode())
				out.Stream.Reset()
			}
		}
		require.Equal(t, 1, w.net.Connections("a", "b"))
		require.EqualValues(t, 1, a.Stats().Dials)
		require.EqualValues(t, 0, b.Stats().Dials, "the lower id dials")
		require.Equal(t, map[string]bool{"b": true}, a.Stats().Connected)
		require.EqualValues(t, 3, a.Stats().Opened)
	})
}

func TestSimultaneousDialKeepsOneConnection(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.node("a", func(c *Config) { c.DialGrace = 0 })
		b := w.node("b", func(c *Config) { c.DialGrace = 0 })
		w.net.SetLatency("a", "b", 20*time.Millisecond)
		w.net.SetLatency("b", "a", 20*time.Millisecond)
		w.shareAddresses()
		w.settle(10 * time.Second)
		require.Equal(t, 1, w.net.Connections("a", "b"))
		for from, to := range map[*Manager]string{a: "b", b: "a"} {
			out, err := open(t.Context(), from, to)
			require.NoError(t, err)
			_, err = ask(out, "x")
			require.NoError(t, err)
		}
		require.LessOrEqual(t, a.Stats().Dials+b.Stats().Dials, uint64(3), "neither node keeps dialing")
	})
}

func TestLostConnectionCancelsItsStreamsAndIsReplaced(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.node("a")
		b := w.node("b")
		w.net.SetLatency("a", "b", time.Millisecond) // ensures that b sees the reset before the next connection
		w.shareAddresses()
		cancelled := make(chan error, 1)
		b.mu.Lock()
		b.handlers[route{lockstepv1.Hello_KIND_PEER, transport.PurposeBulk}] = func(ctx context.Context, _ *Inbound) {
			<-ctx.Done()
			cancelled <- context.Cause(ctx)
		}
		b.mu.Unlock()
		out, err := a.Open(t.Context(), "b", lockstepv1.Hello_KIND_PEER, transport.PurposeBulk, nil)
		require.NoError(t, err)
		_, err = out.Welcome()
		require.NoError(t, err)
		require.True(t, out.Alive())
		w.net.CutConnections("a", "b")
		require.ErrorIs(t, <-cancelled, transport.ErrLost)
		synctest.Wait() // each side detects the reset independently
		require.False(t, out.Alive())
		_, err = out.Read()
		require.Error(t, err)
		require.NoError(t, a.Await(t.Context(), "b"))
		again, err := open(t.Context(), a, "b")
		require.NoError(t, err)
		_, err = ask(again, "x")
		require.NoError(t, err)
	})
}

// The "node" key always identifies the local node. The remote node needs a different key, because JSON
// parsers drop duplicates.
func TestLogIdentifiesPeers(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		var log bytes.Buffer
		w.log = slog.NewTextHandler(&log, nil)
		w.node("n1")
		w.node("n2")
		for _, m := range w.all {
			m.SetMembers(map[string]string{"n1": "n1:1", "n2": "n2:1", "n3": "n3:1"}) // n3 is not running
		}
		w.settle(time.Minute)
		w.net.CutConnections("n1", "n2")
		w.settle(time.Minute)
		intro := log.String()
		for _, line := range []string{
			`msg="connected to peer" node=n1 peer=n2`, `msg="disconnected from peer" node=n1 peer=n2`,
			`msg="failed to connect to peer; retrying" node=n1 peer=n3`,
		} {
			assert.Contains(t, intro, line)
		}
	})
}

func TestOpenTimesOutWhileTheSocketIsFull(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.node("a")
		w.node("b")
		w.shareAddresses()
		w.settle(time.Second)
		w.net.Pause("b")
		defer w.net.Resume("b")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var err error
		for hello := (&lockstepv1.Hello{RelayedPrincipal: strings.Repeat("x", 100_000)}); err == nil; {
			_, err = a.Open(ctx, "b", lockstepv1.Hello_KIND_RELAY, transport.PurposeBulk, hello)
		}
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestUnreachableNodeIsDialedWithBackoff(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.node("a")
		w.node("b")
		w.net.Partition("a", "b")
		w.shareAddresses()
		_, err := open(t.Context(), a, "b")
		require.ErrorIs(t, err, ErrNotConnected, "after the first failure it does not wait for the next attempt")
		w.settle(time.Minute)
		failures := a.Stats().DialFailures
		require.Greater(t, failures, uint64(15), "it goes on trying")
		require.Less(t, failures, uint64(60), "but not without pauses")
		w.net.HealAll()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		require.NoError(t, a.Await(ctx, "b"), "soon after the way is open")
	})
}

func TestHigherIdDialsWhenTheLowerOneCannot(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.node("a")
		b := w.node("b")
		// Only b is given the member list, so a does not know about b.
		b.SetMembers(map[string]string{"a": "a:1", "b": "b:1"})
		out, err := open(t.Context(), b, "a")
		require.NoError(t, err)
		_, err = ask(out, "x")
		require.NoError(t, err)
		back, err := open(t.Context(), w.all["a"], "b")
		require.NoError(t, err, "the connection works in both directions, even for an unknown node")
		_, err = ask(back, "x")
		require.NoError(t, err)
	})
}

func TestMembershipChanges(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.node("a")
		w.node("b")
		_, err := open(t.Context(), a, "b")
		require.ErrorIs(t, err, ErrUnknownNode)
		w.shareAddresses()
		out, err := open(t.Context(), a, "b")
		require.NoError(t, err)
		_, err = ask(out, "x")
		require.NoError(t, err)
		a.SetMembers(map[string]string{"a": "a:1"})
		w.settle(time.Millisecond)
		_, err = out.Read()
		require.ErrorIs(t, err, transport.ErrClosed)
		_, err = open(t.Context(), a, "b")
		require.Error(t, err)
	})
}

func TestAnotherNodeAtTheAddress(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.node("a")
		w.node("c")
		a.SetMembers(map[string]string{"b": "c:1"})
		_, err := open(t.Context(), a, "b")
		require.ErrorIs(t, err, ErrWrongNode)
	})
}

func TestCloseEndsEverything(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.node("a")
		w.node("b")
		w.shareAddresses()
		out, err := open(t.Context(), a, "b")
		require.NoError(t, err)
		_, err = ask(out, "x")
		require.NoError(t, err)
		a.Close()
		_, err = out.Read()
		require.Error(t, err)
		_, err = open(t.Context(), a, "b")
		require.ErrorIs(t, err, ErrClosed)
		require.ErrorIs(t, a.Await(t.Context(), "b"), ErrClosed)
		a.SetMembers(map[string]string{"b": "b:1"})
		require.Zero(t, a.Stats().Connections)
	})
}

// A node that joins a restored cluster has no data at first. If it reported its default epoch, clients
// would treat their new sessions as stale.
func TestNodeWithoutDataReportsPeerEpoch(t *testing.T) {
	for _, name := range []string{"a", "c"} { // either of the two nodes may dial
		inWorld(t, func(t *testing.T, w *world) {
			empty := w.node(name)
			empty.deps.Epoch = func() uint64 { return 0 }
			w.node("b", func(c *Config) { c.Epoch = 9 })
			hello, err := transport.AppendMessage(nil, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: Version})
			require.NoError(t, err)
			early := w.dialRaw("client", simnet.AsClient("ci"), name)
			welcome, _, err := greetRaw(t, early, transport.PurposeOps, hello)
			require.NoError(t, err)
			require.EqualValues(t, 1, welcome.GetEpoch())

			w.shareAddresses()
			w.settle(5 * time.Second)
			assert.Error(t, early.Context().Err(), "it has to learn the epoch")
			welcome, _, err = greetRaw(t, w.dialRaw("later", simnet.AsClient("ci"), name), transport.PurposeOps, hello)
			require.NoError(t, err)
			assert.EqualValues(t, 9, welcome.GetEpoch())
		})
	}
}

// A node that missed a restore still has the old cluster ID. A client that saw the new epoch paired
// with that ID would permanently reject the new cluster.
func TestUnrestoredNodeReportsOldEpoch(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		old := w.node("a")
		old.deps.Epoch = func() uint64 { return 0 } // still waiting for the commit index
		w.ids["a"].cluster = "old"
		w.node("b", func(c *Config) { c.Epoch = 9 })
		w.shareAddresses()
		w.settle(5 * time.Second)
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
				&lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: Version, Epoch: c.epoch, ClusterId: c.id})
			require.NoError(t, err)
			welcome, _, err := greetRaw(t, w.dialRaw(name, simnet.AsClient("ci"), "a"), transport.PurposeOps, hello)
			require.NoError(t, err)
			assert.Equal(t, c.response, welcome.GetEpoch(), name)
			assert.Equal(t, c.response != max(c.epoch, 1), welcome.GetProblem() != nil, name)
		}
	})
}
