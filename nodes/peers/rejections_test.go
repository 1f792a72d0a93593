package peers

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

func TestStreamsThatAreRejected(t *testing.T) {
	good := func() *lockstepv1.Hello {
		return &lockstepv1.Hello{
			Kind: lockstepv1.Hello_KIND_PEER, Version: Version, Cluster: "c1", Epoch: 1, FromNode: "x", ToNode: "a",
		}
	}
	client := func() *lockstepv1.Hello {
		return &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: Version}
	}
	node, user := simnet.AsNode("x"), simnet.AsClient("operator")
	for name, c := range map[string]struct {
		who     simnet.Identity
		purpose transport.Purpose
		hello   *lockstepv1.Hello
		change  func(h *lockstepv1.Hello)
		code    lockstepv1.Code
		words   string
	}{
		"peer":                   {node, transport.PurposeRaft, good(), nil, 0, ""},
		"relay":                  {node, transport.PurposeOps, good(), func(h *lockstepv1.Hello) { h.Kind = lockstepv1.Hello_KIND_RELAY }, 0, ""},
		"client":                 {user, transport.PurposeOps, client(), nil, 0, ""},
		"client of this cluster": {user, transport.PurposeOps, client(), func(h *lockstepv1.Hello) { h.Cluster, h.Epoch = "c1", 1 }, 0, ""},
		"node as a client":       {node, transport.PurposeOps, client(), nil, lockstepv1.Code_CODE_NOT_PERMITTED, "use a client certificate"},
		"client certificate claiming to be a node": {
			user, transport.PurposeRaft, good(), nil,
			lockstepv1.Code_CODE_NOT_PERMITTED, `"operator" does not have a node certificate`,
		},
		"client certificate claiming to relay": {
			user, transport.PurposeOps, good(), func(h *lockstepv1.Hello) { h.Kind = lockstepv1.Hello_KIND_RELAY },
			lockstepv1.Code_CODE_NOT_PERMITTED, "only nodes may send",
		},
		"client that introduces itself": {
			user, transport.PurposeHeartbeat, client(), func(h *lockstepv1.Hello) { h.Handshake = new(lockstepv1.PeerHandshake) },
			lockstepv1.Code_CODE_NOT_PERMITTED, "only nodes may send an introduction",
		},
		"node claiming to be another": {
			node, transport.PurposeRaft, good(), func(h *lockstepv1.Hello) { h.FromNode = "y" },
			lockstepv1.Code_CODE_NOT_PERMITTED, `is for node x, but the Hello is from node "y"`,
		},
		"meant for another node": {
			node, transport.PurposeRaft, good(), func(h *lockstepv1.Hello) { h.ToNode = "b" },
			lockstepv1.Code_CODE_INVALID, "this is node a",
		},
		"older version": {
			node, transport.PurposeRaft, good(), func(h *lockstepv1.Hello) { h.Version = 0 },
			lockstepv1.Code_CODE_INCOMPATIBLE_VERSION, "upgrade",
		},
		"newer version": {
			user, transport.PurposeOps, client(), func(h *lockstepv1.Hello) { h.Version = Version + 1 },
			lockstepv1.Code_CODE_INCOMPATIBLE_VERSION, "not 10",
		},
		"node of another cluster": {
			node, transport.PurposeRaft, good(), func(h *lockstepv1.Hello) { h.Cluster = "c2" },
			lockstepv1.Code_CODE_WRONG_CLUSTER, `"c1", not "c2"`,
		},
		"node without a cluster": {
			node, transport.PurposeRaft, good(), func(h *lockstepv1.Hello) { h.Cluster = "" },
			lockstepv1.Code_CODE_WRONG_CLUSTER, "",
		},
		"client of another cluster": {
			user, transport.PurposeOps, client(), func(h *lockstepv1.Hello) { h.Cluster = "c2" },
			lockstepv1.Code_CODE_WRONG_CLUSTER, "check the endpoints",
		},
		"client of another cluster of the same name": {
			user, transport.PurposeOps, client(), func(h *lockstepv1.Hello) { h.ClusterId = "another id" },
			lockstepv1.Code_CODE_WRONG_CLUSTER, "ID id, expected another id",
		},
		"client of another epoch": {
			user, transport.PurposeOps, client(), func(h *lockstepv1.Hello) { h.Epoch = 9 },
			lockstepv1.Code_CODE_WRONG_EPOCH, "open a new session",
		},
		"no kind": {
			user, transport.PurposeOps, client(), func(h *lockstepv1.Hello) { h.Kind = 0 },
			lockstepv1.Code_CODE_INVALID, "no kind",
		},
		"unknown kind": {
			user, transport.PurposeOps, client(), func(h *lockstepv1.Hello) { h.Kind = 77 },
			lockstepv1.Code_CODE_INVALID, "77",
		},
		"purpose that is not served": {
			user, transport.PurposeWatch, client(), nil,
			lockstepv1.Code_CODE_INVALID, "unsupported stream purpose",
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				a := w.node("a")
				if c.change != nil {
					c.change(c.hello)
				}
				first, err := transport.AppendMessage(nil, c.hello)
				require.NoError(t, err)
				conn := w.dialRaw("x", c.who, "a")
				if c.code == 0 && c.hello.GetKind() != lockstepv1.Hello_KIND_CLIENT {
					hello := good()
					hello.Handshake = &lockstepv1.PeerHandshake{DiskId: "disk of x", ProcessId: 9}
					introduction, err := transport.AppendMessage(nil, hello)
					require.NoError(t, err)
					_, _, err = greetRaw(t, conn, transport.PurposeHeartbeat, introduction)
					require.NoError(t, err)
				}
				welcome, stream, err := greetRaw(t, conn, c.purpose, first)
				require.NoError(t, err)
				require.Equal(t, c.code, welcome.GetProblem().GetCode(), "%s", welcome.GetProblem())
				require.Equal(t, "a", welcome.GetNode())
				require.Equal(t, "c1", welcome.GetCluster())
				if c.code == 0 {
					return
				}
				require.Contains(t, welcome.GetProblem().GetDetail(), c.words)
				require.Nil(t, welcome.GetHandshake())
				require.Equal(t, c.code == lockstepv1.Code_CODE_NOT_PERMITTED, welcome.GetLeader() == nil, "%s", welcome)
				_, err = stream.Read(make([]byte, 1))
				require.ErrorIs(t, err, io.EOF, "the stream is closed behind the problem")
				require.EqualValues(t, 1, a.Stats().Rejected[c.code])
			})
		})
	}
}

func TestBadHellos(t *testing.T) {
	big := transport.AppendFrame(nil, make([]byte, MaxHello+1))
	for name, c := range map[string]struct {
		first []byte
		words string
	}{
		"not a Hello": {transport.AppendFrame(nil, []byte("\xff\xff\xff nonsense")), "not a Hello"},
		"too large":   {big, "larger than 8192"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.node("a")
				conn := w.dialRaw("x", simnet.AsClient("u"), "a")
				welcome, _, err := greetRaw(t, conn, transport.PurposeOps, c.first)
				require.NoError(t, err)
				require.Equal(t, lockstepv1.Code_CODE_INVALID, welcome.GetProblem().GetCode())
				require.Contains(t, welcome.GetProblem().GetDetail(), c.words)
			})
		})
	}
	t.Run("too slow", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			w.node("a")
			conn := w.dialRaw("x", simnet.AsClient("u"), "a")
			begun := mono.Now()
			_, _, err := greetRaw(t, conn, transport.PurposeOps, []byte{0, 0})
			require.ErrorIs(t, err, transport.ErrReset)
			require.Equal(t, helloTimeout, mono.Since(begun))
		})
	})
}

func TestRejectionReachesTheOpener(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.node("a")
		w.node("b", func(c *Config) { c.Cluster = "c2" })
		w.shareAddresses()
		_, err := open(t.Context(), a, "b")
		var rejected *RejectedError
		require.ErrorAs(t, err, &rejected)
		require.Equal(t, lockstepv1.Code_CODE_WRONG_CLUSTER, rejected.Problem.GetCode())
		require.Equal(t, "b", rejected.Node)
		require.True(t, strings.Contains(err.Error(), "node b rejected"))
	})
}

func TestStreamsOfOneConnectionAreLimited(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.node("a", func(c *Config) { c.MaxStreams = 2 })
		conn := w.dialRaw("x", simnet.AsClient("u"), "a")
		hello, err := transport.AppendMessage(nil, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: Version})
		require.NoError(t, err)
		var streams []transport.Stream
		for range 3 {
			s, err := conn.OpenStream(t.Context(), transport.PurposeOps)
			require.NoError(t, err)
			_, err = s.Write(hello)
			require.NoError(t, err)
			streams = append(streams, s)
		}
		w.settle(time.Second)
		require.EqualValues(t, 2, a.Stats().Streams, "the third waits")
		require.NoError(t, streams[0].CloseWrite())
		w.settle(time.Second)
		welcome := new(lockstepv1.Welcome)
		require.NoError(t, transport.ReadMessage(transport.NewFrameReader(streams[2], 1<<10), welcome), "and then gets its turn")
		require.Equal(t, "a", welcome.GetNode())
	})
}

// Long-lived streams are not rate-limited, but a client that keeps opening and closing streams is throttled.
func TestShortStreamsAreThrottled(t *testing.T) {
	for _, keeps := range []bool{true, false} {
		inWorld(t, func(t *testing.T, w *world) {
			w.node("a")
			conn := w.dialRaw("x", simnet.AsClient("u"), "a")
			hello, err := transport.AppendMessage(nil, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: Version})
			require.NoError(t, err)
			began := mono.Now()
			for range int(shortStreamLimit.Burst) + 100 {
				s, err := conn.OpenStream(t.Context(), transport.PurposeOps)
				require.NoError(t, err)
				_, err = s.Write(hello)
				require.NoError(t, err)
				require.NoError(t, transport.ReadMessage(transport.NewFrameReader(s, 1<<10), new(lockstepv1.Welcome)))
				if !keeps {
					s.Reset()
				}
				w.settle(time.Millisecond) // let the node notice
			}
			if took := mono.Since(began); keeps {
				require.Less(t, took, 2*time.Second)
			} else {
				require.Greater(t, took, 90*shortStreamLimit.TimeFor(1))
			}
		})
	}
}

func TestConnectionsAreLimited(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.node("a", func(c *Config) { c.Shares[fairshare.Connections] = 1 })
		w.dialRaw("x", simnet.AsClient("u"), "a")
		w.settle(time.Second)
		second := w.dialRaw("y", simnet.AsClient("u"), "a")
		<-second.Context().Done()
		require.ErrorContains(t, context.Cause(second.Context()), "limit for connections on this node")
	})
}

func TestFramesOfClientsAreBounded(t *testing.T) {
	require.Equal(t, MaxClientFrame, maxFrame(lockstepv1.Hello_KIND_CLIENT, transport.PurposeBulk))
	require.Equal(t, MaxClientFrame, maxFrame(lockstepv1.Hello_KIND_RELAY, transport.PurposeRaft))
	require.Equal(t, transport.MaxFrame, maxFrame(lockstepv1.Hello_KIND_PEER, transport.PurposeRaft))
}

func TestDuplicateHandlerPanics(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.node("a")
		require.Panics(t, func() { a.Handle(lockstepv1.Hello_KIND_PEER, transport.PurposeRaft, echo) })
	})
}

func TestConfigIsChecked(t *testing.T) {
	require.ErrorContains(t, DefaultConfig().Validate(), "Node is empty")
	for name, change := range map[string]func(*Config){
		"no cluster":  func(c *Config) { c.Cluster = "" },
		"no epoch":    func(c *Config) { c.Epoch = 0 },
		"dial grace":  func(c *Config) { c.DialGrace = -1 },
		"streams":     func(c *Config) { c.MaxStreams = 0 },
		"connections": func(c *Config) { c.Shares[fairshare.Connections] = 0 },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := DefaultConfig()
			cfg.Node, cfg.Cluster, cfg.Epoch = "a", "c", 1
			require.NoError(t, cfg.Validate())
			change(&cfg)
			require.Error(t, cfg.Validate())
			_, err := New(cfg, Deps{})
			require.Error(t, err)
		})
	}
	cfg := DefaultConfig()
	cfg.Node, cfg.Cluster, cfg.Epoch = "a", "c", 1
	_, err := New(cfg, Deps{})
	require.ErrorContains(t, err, "dependency is missing")
	require.False(t, errors.Is(err, ErrClosed))
}
