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

func TestHelloValidationRejectsStreams(t *testing.T) {
	good := func() *lockstepv1.Hello {
		return &lockstepv1.Hello{
			Kind: lockstepv1.Hello_KIND_PEER, Version: ProtocolVersion, Cluster: "c1", Epoch: 1, FromNode: "x", ToNode: "a",
		}
	}
	client := func() *lockstepv1.Hello {
		return &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: ProtocolVersion}
	}
	node, user := simnet.NodeIdentity("x"), simnet.ClientIdentity("operator")
	for name, c := range map[string]struct {
		who         simnet.Identity
		purpose     transport.StreamPurpose
		hello       *lockstepv1.Hello
		change      func(h *lockstepv1.Hello)
		code        lockstepv1.Code
		wantMessage string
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
			user, transport.PurposeOps, client(), func(h *lockstepv1.Hello) { h.Version = ProtocolVersion + 1 },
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
			withTestNetwork(t, func(t *testing.T, w *testNetwork) {
				a := w.startNode("a")
				if c.change != nil {
					c.change(c.hello)
				}
				first, err := transport.AppendMessage(nil, c.hello)
				require.NoError(t, err)
				conn := w.dialRaw("x", c.who, "a")
				if c.code == 0 && c.hello.GetKind() != lockstepv1.Hello_KIND_CLIENT {
					hello := good()
					hello.Handshake = &lockstepv1.PeerHandshake{DiskId: "disk of x", ProcessId: 9}
					encodedHello, err := transport.AppendMessage(nil, hello)
					require.NoError(t, err)
					_, _, err = sendRawHello(t, conn, transport.PurposeHeartbeat, encodedHello)
					require.NoError(t, err)
				}
				welcome, stream, err := sendRawHello(t, conn, c.purpose, first)
				require.NoError(t, err)
				require.Equal(t, c.code, welcome.GetProblem().GetCode(), "%s", welcome.GetProblem())
				require.Equal(t, "a", welcome.GetNode())
				require.Equal(t, "c1", welcome.GetCluster())
				if c.code == 0 {
					return
				}
				require.Contains(t, welcome.GetProblem().GetDetail(), c.wantMessage)
				require.Nil(t, welcome.GetHandshake())
				require.Equal(t, c.code == lockstepv1.Code_CODE_NOT_PERMITTED, welcome.GetLeader() == nil, "%s", welcome)
				_, err = stream.Read(make([]byte, 1))
				require.ErrorIs(t, err, io.EOF, "the stream is closed behind the problem")
				require.EqualValues(t, 1, a.Stats().RejectedStreams[c.code])
			})
		})
	}
}

func TestMalformedHellosAreRejected(t *testing.T) {
	big := transport.AppendFrame(nil, make([]byte, MaxHelloBytes+1))
	for name, c := range map[string]struct {
		first       []byte
		wantMessage string
	}{
		"not a Hello": {transport.AppendFrame(nil, []byte("\xff\xff\xff nonsense")), "not a Hello"},
		"too large":   {big, "larger than 8192"},
	} {
		t.Run(name, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, w *testNetwork) {
				w.startNode("a")
				conn := w.dialRaw("x", simnet.ClientIdentity("u"), "a")
				welcome, _, err := sendRawHello(t, conn, transport.PurposeOps, c.first)
				require.NoError(t, err)
				require.Equal(t, lockstepv1.Code_CODE_INVALID, welcome.GetProblem().GetCode())
				require.Contains(t, welcome.GetProblem().GetDetail(), c.wantMessage)
			})
		})
	}
	t.Run("too slow", func(t *testing.T) {
		withTestNetwork(t, func(t *testing.T, w *testNetwork) {
			w.startNode("a")
			conn := w.dialRaw("x", simnet.ClientIdentity("u"), "a")
			begun := monoClock.Now()
			_, _, err := sendRawHello(t, conn, transport.PurposeOps, []byte{0, 0})
			require.ErrorIs(t, err, transport.ErrStreamReset)
			require.Equal(t, helloTimeout, monoClock.Since(begun))
		})
	})
}

func TestOpenReturnsPeerRejection(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		a := w.startNode("a")
		w.startNode("b", func(c *Config) { c.Cluster = "c2" })
		w.setAllMembers()
		_, err := openRaftStream(t.Context(), a, "b")
		var rejected *RejectedError
		require.ErrorAs(t, err, &rejected)
		require.Equal(t, lockstepv1.Code_CODE_WRONG_CLUSTER, rejected.Problem.GetCode())
		require.Equal(t, "b", rejected.Node)
		require.True(t, strings.Contains(err.Error(), "node b rejected"))
	})
}

func TestStreamsPerConnectionAreLimited(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		a := w.startNode("a", func(c *Config) { c.MaxStreams = 2 })
		conn := w.dialRaw("x", simnet.ClientIdentity("u"), "a")
		hello, err := transport.AppendMessage(nil, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: ProtocolVersion})
		require.NoError(t, err)
		var streams []transport.Stream
		for range 3 {
			s, err := conn.OpenStream(t.Context(), transport.PurposeOps)
			require.NoError(t, err)
			_, err = s.Write(hello)
			require.NoError(t, err)
			streams = append(streams, s)
		}
		w.advanceTime(time.Second)
		require.EqualValues(t, 2, a.Stats().Streams, "the third waits")
		require.NoError(t, streams[0].CloseWrite())
		w.advanceTime(time.Second)
		welcome := new(lockstepv1.Welcome)
		require.NoError(t, transport.ReadMessage(transport.NewFrameReader(streams[2], 1<<10), welcome), "and then gets its turn")
		require.Equal(t, "a", welcome.GetNode())
	})
}

// Long-lived streams are not rate-limited, but a client that keeps opening and closing streams is throttled.
func TestShortStreamsAreThrottled(t *testing.T) {
	for _, keeps := range []bool{true, false} {
		withTestNetwork(t, func(t *testing.T, w *testNetwork) {
			w.startNode("a")
			conn := w.dialRaw("x", simnet.ClientIdentity("u"), "a")
			hello, err := transport.AppendMessage(nil, &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: ProtocolVersion})
			require.NoError(t, err)
			startedAt := monoClock.Now()
			for range int(shortLivedStreamRateLimit.Burst) + 100 {
				s, err := conn.OpenStream(t.Context(), transport.PurposeOps)
				require.NoError(t, err)
				_, err = s.Write(hello)
				require.NoError(t, err)
				require.NoError(t, transport.ReadMessage(transport.NewFrameReader(s, 1<<10), new(lockstepv1.Welcome)))
				if !keeps {
					s.Reset()
				}
				w.advanceTime(time.Millisecond) // let the node notice
			}
			if took := monoClock.Since(startedAt); keeps {
				require.Less(t, took, 2*time.Second)
			} else {
				require.Greater(t, took, 90*shortLivedStreamRateLimit.RefillTime(1))
			}
		})
	}
}

func TestConnectionsAreLimited(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		w.startNode("a", func(c *Config) { c.FairShareLimits[fairshare.ResourceConnections] = 1 })
		w.dialRaw("x", simnet.ClientIdentity("u"), "a")
		w.advanceTime(time.Second)
		second := w.dialRaw("y", simnet.ClientIdentity("u"), "a")
		<-second.Context().Done()
		require.ErrorContains(t, context.Cause(second.Context()), "limit for connections on this node")
	})
}

func TestClientFrameSizeIsLimited(t *testing.T) {
	require.Equal(t, MaxClientFrameBytes, maxFrameBytes(lockstepv1.Hello_KIND_CLIENT, transport.PurposeBulk))
	require.Equal(t, MaxClientFrameBytes, maxFrameBytes(lockstepv1.Hello_KIND_RELAY, transport.PurposeRaft))
	require.Equal(t, transport.MaxFrameSize, maxFrameBytes(lockstepv1.Hello_KIND_PEER, transport.PurposeRaft))
}

func TestDuplicateHandlerPanics(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, w *testNetwork) {
		a := w.startNode("a")
		require.Panics(t, func() { a.RegisterHandler(lockstepv1.Hello_KIND_PEER, transport.PurposeRaft, echoHandler) })
	})
}

func TestInvalidConfigIsRejected(t *testing.T) {
	require.ErrorContains(t, DefaultConfig().Validate(), "Node is empty")
	for name, change := range map[string]func(*Config){
		"no cluster":  func(c *Config) { c.Cluster = "" },
		"no epoch":    func(c *Config) { c.Epoch = 0 },
		"dial grace":  func(c *Config) { c.HigherIDDialDelay = -1 },
		"streams":     func(c *Config) { c.MaxStreams = 0 },
		"connections": func(c *Config) { c.FairShareLimits[fairshare.ResourceConnections] = 0 },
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
