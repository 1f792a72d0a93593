package peers

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/peers/peerstest"
	"lockstep/transport"
	"lockstep/transport/clocks"
	"lockstep/transport/simnet"
)

// monoClock runs in virtual time inside a synctest bubble.
var monoClock = clockwork.NewRealClock()

type testNetwork struct {
	t          *testing.T
	net        *simnet.Net
	managers   map[string]*Manager
	identities map[string]*fakeIdentity
	cleanups   []func()
	logHandler slog.Handler
}

// withTestNetwork runs f in virtual time: the clock jumps ahead when all goroutines wait.
func withTestNetwork(t *testing.T, f func(t *testing.T, w *testNetwork)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &testNetwork{
			t: t, net: simnet.New(clocks.AllMonotonic(), simnet.DefaultConfig()),
			managers: make(map[string]*Manager), identities: make(map[string]*fakeIdentity), logHandler: slog.DiscardHandler,
		}
		defer w.net.Close()
		defer func() {
			for _, end := range w.cleanups {
				end()
			}
		}()
		f(t, w)
	})
}

// startNode starts a manager that echoes the data of peer and client streams.
func (n *testNetwork) startNode(name string, change ...func(*Config)) *Manager {
	n.t.Helper()
	cfg := DefaultConfig()
	cfg.Node, cfg.Cluster, cfg.Epoch, cfg.UserAgent = name, "c1", 1, "test"
	for _, f := range change {
		f(&cfg)
	}
	host := n.net.AddHost(name, simnet.NodeIdentity(name))
	m, err := New(cfg, Deps{
		Network: host, Clocks: clocks.AllMonotonic(), Rand: rand.New(rand.NewPCG(1, 2)),
		Logger: slog.New(n.logHandler).With("node", name),
		NewWelcome: func() *lockstepv1.Welcome {
			return &lockstepv1.Welcome{Leader: &lockstepv1.Member{Node: "n1"}}
		},
	})
	require.NoError(n.t, err)
	id := &fakeIdentity{clusterID: "id", node: name, processID: uint64(len(n.managers) + 1)}
	m.SetIdentity(id)
	n.identities[name] = id
	m.RegisterHandler(lockstepv1.Hello_KIND_PEER, transport.PurposeHeartbeat, echoHandler)
	m.RegisterHandler(lockstepv1.Hello_KIND_PEER, transport.PurposeRaft, echoHandler)
	m.RegisterHandler(lockstepv1.Hello_KIND_CLIENT, transport.PurposeOps, echoHandler)
	m.RegisterHandler(lockstepv1.Hello_KIND_RELAY, transport.PurposeOps, echoHandler)
	l, err := host.Listen(name + ":1")
	require.NoError(n.t, err)
	served := make(chan error, 1)
	go func() { served <- m.Serve(n.t.Context(), l) }()
	n.cleanups = append(n.cleanups, func() {
		m.Close()
		if err := <-served; err != nil {
			n.t.Errorf("Serve of %s: %v", name, err)
		}
	})
	n.managers[name] = m
	return m
}

// fakeIdentity accepts every node unless a test sets a rejection.
type fakeIdentity struct {
	peerstest.AcceptAllIdentity
	clusterID, node string
	processID       uint64

	mu                 sync.Mutex
	nodeToReject       string
	receivedRejections []string
	// misdirectedNodes lists the nodes that reached this one while dialing a different node.
	misdirectedNodes []string
}

func (i *fakeIdentity) ClusterID() string { return i.clusterID }

func (*fakeIdentity) IsNonMember(node string) bool { return node == "former" }

func (i *fakeIdentity) NewHandshake(string) *lockstepv1.PeerHandshake {
	return &lockstepv1.PeerHandshake{DiskId: "disk of " + i.node, ClusterId: i.clusterID, ProcessId: i.processID}
}

func (i *fakeIdentity) AdmitPeer(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.nodeToReject == node || hs.GetDiskId() != "disk of "+node {
		return newProblem(lockstepv1.Code_CODE_NOT_JOINED, "%s does not want %s", i.node, node)
	}
	return nil
}

func (i *fakeIdentity) RecordMisdirectedHandshake(node string, _ *lockstepv1.PeerHandshake) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.misdirectedNodes = append(i.misdirectedNodes, node)
}

func (i *fakeIdentity) RecordRejectionByPeer(reason *lockstepv1.Problem) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.receivedRejections = append(i.receivedRejections, reason.GetDetail())
}

func (n *testNetwork) setAllMembers() {
	members := make(map[string]string)
	for name := range n.managers {
		members[name] = name + ":1"
	}
	for _, m := range n.managers {
		m.SetMembers(members)
	}
}

func (n *testNetwork) advanceTime(d time.Duration) {
	<-monoClock.After(d)
	synctest.Wait()
}

func echoHandler(_ context.Context, in *InboundStream) {
	for {
		frame, err := in.FrameReader.Read()
		if err != nil {
			in.Stream.CloseWrite()
			return
		}
		if _, err := in.Stream.Write(transport.AppendFrame(nil, frame)); err != nil {
			return
		}
	}
}

func roundTrip(out *OutboundStream, text string) (string, error) {
	if _, err := out.Stream.Write(transport.AppendFrame(nil, []byte(text))); err != nil {
		return "", err
	}
	frame, err := out.Read()
	return string(frame), err
}

func openRaftStream(ctx context.Context, m *Manager, to string) (*OutboundStream, error) {
	return m.OpenStream(ctx, to, lockstepv1.Hello_KIND_PEER, transport.PurposeRaft, nil)
}

// dialRaw connects to a node using the given identity, without going through a Manager.
func (n *testNetwork) dialRaw(name string, who simnet.Identity, to string) transport.Conn {
	n.t.Helper()
	conn, err := n.net.AddHost(name, who).Dial(n.t.Context(), to+":1")
	require.NoError(n.t, err)
	return conn
}

// sendRawHello opens a stream and sends the given bytes as its first frame.
func sendRawHello(t *testing.T, conn transport.Conn, purpose transport.StreamPurpose, first []byte) (*lockstepv1.Welcome,
	transport.Stream, error,
) {
	t.Helper()
	stream, err := conn.OpenStream(t.Context(), purpose)
	require.NoError(t, err)
	_, err = stream.Write(first)
	require.NoError(t, err)
	welcome := new(lockstepv1.Welcome)
	err = transport.ReadMessage(transport.NewFrameReader(stream, MaxClientFrameBytes), welcome)
	return welcome, stream, err
}
