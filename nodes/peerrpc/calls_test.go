package peerrpc_test

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/peerrpc"
	"lockstep/nodes/peers"
	"lockstep/nodes/peers/peerstest"
	"lockstep/transport"
	"lockstep/transport/clocks"
	"lockstep/transport/simnet"
)

type testNode struct {
	peers       *peers.Manager
	endpoint    *peerrpc.Endpoint
	term        uint64
	stateLoaded bool
	commitIndex uint64
	// If defersSearches is set, history searches are queued in deferredSearches.
	defersSearches   bool
	deferredSearches []func(*lockstepv1.History, *lockstepv1.Problem)
}

func (n *testNode) Term() (uint64, bool) { return n.term, n.stateLoaded }

func (n *testNode) SearchHistory(_ context.Context, q *lockstepv1.ListHistory, done func(*lockstepv1.History, *lockstepv1.Problem)) {
	if n.defersSearches {
		n.deferredSearches = append(n.deferredSearches, done)
		return
	}
	done(&lockstepv1.History{Records: [][]byte{[]byte(q.GetPrefix())}}, nil)
}

func (n *testNode) FindCredentials(*lockstepv1.RevokedCertificate) *lockstepv1.NodeCredentials {
	return nil
}

func (n *testNode) StatusForPeer() *lockstepv1.Status { return nil }

func (n *testNode) Capabilities() *lockstepv1.CapabilitiesReply { return nil }

func (n *testNode) LeaderView() *lockstepv1.LeaderProbeReply {
	if !n.stateLoaded {
		return nil
	}
	return &lockstepv1.LeaderProbeReply{Term: n.term}
}

func (n *testNode) ReadIndex(done func(*lockstepv1.ReadIndexReply, *lockstepv1.Problem)) {
	if n.commitIndex == 0 {
		done(nil, &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER})
		return
	}
	done(&lockstepv1.ReadIndexReply{Index: n.commitIndex}, nil)
}

// withNodePair runs f with two connected nodes in virtual time.
func withNodePair(t *testing.T, f func(t *testing.T, net *simnet.Net, a, b *testNode)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		net := simnet.New(clocks.AllMonotonic(), simnet.DefaultConfig())
		defer net.Close()
		ctx, cancel := context.WithCancel(context.Background())
		start := func(name string) *testNode {
			host := net.AddHost(name, simnet.NodeIdentity(name))
			cfg := peers.DefaultConfig()
			cfg.Node, cfg.Cluster, cfg.Epoch = name, "c", 1
			n := &testNode{term: 7, stateLoaded: true, commitIndex: 42}
			var err error
			n.peers, err = peers.New(cfg, peers.Deps{
				Network: host, Clocks: clocks.AllMonotonic(), Rand: rand.New(rand.NewPCG(1, 2)), Logger: slog.New(slog.DiscardHandler),
				NewWelcome: func() *lockstepv1.Welcome { return &lockstepv1.Welcome{} },
			})
			require.NoError(t, err)
			n.peers.SetIdentity(peerstest.AcceptAllIdentity(name))
			n.endpoint = peerrpc.New(ctx, n.peers, n, slog.New(slog.DiscardHandler))
			l, err := host.Listen(name + ":1")
			require.NoError(t, err)
			go n.peers.Serve(ctx, l)
			return n
		}
		a, b := start("a"), start("b")
		members := map[string]string{"a": "a:1", "b": "b:1"}
		a.peers.SetMembers(members)
		b.peers.SetMembers(members)
		require.NoError(t, a.peers.AwaitConnected(ctx, "b"))
		f(t, net, a, b)
		cancel()
		a.peers.Close()
		b.peers.Close()
	})
}

func newConfirmRequest(nonce uint64) *lockstepv1.PeerRequest {
	return &lockstepv1.PeerRequest{
		Body: &lockstepv1.PeerRequest_QuorumCheck{QuorumCheck: &lockstepv1.QuorumCheckRequest{Term: 7, Nonce: nonce}},
	}
}

func newHistoryRequest() *lockstepv1.PeerRequest {
	return &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_History{History: &lockstepv1.ListHistory{}}}
}

func sendRequest(a *testNode, to string, q *lockstepv1.PeerRequest) <-chan *lockstepv1.PeerReply {
	replies := make(chan *lockstepv1.PeerReply, 2)
	a.endpoint.SendRequest(to, q, func(r *lockstepv1.PeerReply) { replies <- r })
	return replies
}

func TestResponsesMatchCalls(t *testing.T) {
	withNodePair(t, func(t *testing.T, _ *simnet.Net, a, b *testNode) {
		b.term = 9
		var open []<-chan *lockstepv1.PeerReply
		for nonce := range uint64(20) {
			open = append(open, sendRequest(a, "b", newConfirmRequest(nonce)))
		}
		for nonce, replies := range open {
			response := (<-replies).GetQuorumCheck()
			assert.EqualValues(t, nonce, response.GetNonce())
			assert.EqualValues(t, 9, response.GetTerm(), "the responding node's term")
		}
		index := sendRequest(a, "b", &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_ReadIndex{ReadIndex: &lockstepv1.ReadIndexRequest{}}})
		assert.EqualValues(t, 42, (<-index).GetReadIndex().GetIndex())
		view := sendRequest(a, "b", &lockstepv1.PeerRequest{
			Body: &lockstepv1.PeerRequest_LeaderProbe{LeaderProbe: &lockstepv1.LeaderProbeRequest{}},
		})
		assert.EqualValues(t, 9, (<-view).GetLeaderProbe().GetTerm())
		b.commitIndex = 0
		index = sendRequest(a, "b", &lockstepv1.PeerRequest{Body: &lockstepv1.PeerRequest_ReadIndex{ReadIndex: &lockstepv1.ReadIndexRequest{}}})
		assert.Equal(t, lockstepv1.Code_CODE_NO_LEADER, (<-index).GetProblem().GetCode())
	})
}

func TestCallBeforeStateIsLoadedGetsNilReply(t *testing.T) {
	withNodePair(t, func(t *testing.T, _ *simnet.Net, a, b *testNode) {
		b.stateLoaded = false
		replies := sendRequest(a, "b", newConfirmRequest(1))
		clocks.AllMonotonic().Mono.Sleep(time.Second)
		require.Len(t, replies, 1, "the request does not stay open")
		assert.Nil(t, <-replies)
		b.stateLoaded = true
		assert.EqualValues(t, 2, (<-sendRequest(a, "b", newConfirmRequest(2))).GetQuorumCheck().GetNonce())
		assert.Empty(t, replies, "no late response either")
	})
}

func TestBrokenStreamIsReopened(t *testing.T) {
	withNodePair(t, func(t *testing.T, net *simnet.Net, a, b *testNode) {
		b.defersSearches = true
		open := sendRequest(a, "b", newHistoryRequest())
		synctest.Wait()
		net.CutConnections("a", "b")
		assert.Nil(t, <-open)
		require.Eventually(t, func() bool { return (<-sendRequest(a, "b", newConfirmRequest(2))).GetQuorumCheck().GetNonce() == 2 },
			time.Minute, 10*time.Millisecond)
		assert.Nil(t, <-sendRequest(a, "nobody", newConfirmRequest(3)), "unknown nodes cannot be asked")
		synctest.Wait()
		assert.Empty(t, open, "told once")
	})
}

func TestFullReplyQueueResetsStream(t *testing.T) {
	withNodePair(t, func(t *testing.T, _ *simnet.Net, a, b *testNode) {
		b.defersSearches = true
		var open []<-chan *lockstepv1.PeerReply
		for range 20 {
			open = append(open, sendRequest(a, "b", newHistoryRequest()))
		}
		clocks.AllMonotonic().Mono.Sleep(time.Second)
		synctest.Wait()
		reading := make(chan struct{})
		a.endpoint.SendRequest("b", newConfirmRequest(1), func(*lockstepv1.PeerReply) { <-reading })
		clocks.AllMonotonic().Mono.Sleep(time.Second)
		require.Len(t, b.deferredSearches, len(open))
		for _, done := range b.deferredSearches {
			done(nil, &lockstepv1.Problem{Detail: strings.Repeat("x", 200<<10)})
		}
		close(reading)
		clocks.AllMonotonic().Mono.Sleep(time.Second)
		for _, replies := range open {
			assert.Len(t, replies, 1)
		}
	})
}

func TestUnknownCallClosesStream(t *testing.T) {
	withNodePair(t, func(t *testing.T, _ *simnet.Net, a, _ *testNode) {
		assert.Nil(t, <-sendRequest(a, "b", &lockstepv1.PeerRequest{}))
		out, err := a.peers.OpenStream(t.Context(), "b", lockstepv1.Hello_KIND_PEER, transport.PurposeHeartbeat, nil)
		require.NoError(t, err)
		_, err = out.Stream.Write(transport.AppendFrame(nil, []byte{0xff, 0xff}))
		require.NoError(t, err)
		_, err = out.Read()
		require.Error(t, err)
	})
}
