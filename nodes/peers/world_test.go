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

// mono runs in virtual time inside a synctest bubble.
var mono = clockwork.NewRealClock()

// world is a set of Managers on a simulated network.
type world struct {
	t    *testing.T
	net  *simnet.Net
	all  map[string]*Manager
	ids  map[string]*identity
	ends []func()
	log  slog.Handler
}

// inWorld runs f in virtual time: the clock jumps ahead when all goroutines wait.
func inWorld(t *testing.T, f func(t *testing.T, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t: t, net: simnet.New(clocks.Steady(), simnet.DefaultConfig()),
			all: make(map[string]*Manager), ids: make(map[string]*identity), log: slog.DiscardHandler,
		}
		defer w.net.Close()
		defer func() {
			for _, end := range w.ends {
				end()
			}
		}()
		f(t, w)
	})
}

// node starts a manager that echoes the data of peer and client streams.
func (w *world) node(name string, change ...func(*Config)) *Manager {
	w.t.Helper()
	cfg := DefaultConfig()
	cfg.Node, cfg.Cluster, cfg.Epoch, cfg.Agent = name, "c1", 1, "test"
	for _, f := range change {
		f(&cfg)
	}
	host := w.net.Host(name, simnet.AsNode(name))
	m, err := New(cfg, Deps{
		Network: host, Clocks: clocks.Steady(), Rand: rand.New(rand.NewPCG(1, 2)),
		Logger: slog.New(w.log).With("node", name),
		Welcome: func() *lockstepv1.Welcome {
			return &lockstepv1.Welcome{Leader: &lockstepv1.Member{Node: "n1"}}
		},
	})
	require.NoError(w.t, err)
	id := &identity{cluster: "id", node: name, process: uint64(len(w.all) + 1)}
	m.Identify(id)
	w.ids[name] = id
	m.Handle(lockstepv1.Hello_KIND_PEER, transport.PurposeHeartbeat, echo)
	m.Handle(lockstepv1.Hello_KIND_PEER, transport.PurposeRaft, echo)
	m.Handle(lockstepv1.Hello_KIND_CLIENT, transport.PurposeOps, echo)
	m.Handle(lockstepv1.Hello_KIND_RELAY, transport.PurposeOps, echo)
	l, err := host.Listen(name + ":1")
	require.NoError(w.t, err)
	served := make(chan error, 1)
	go func() { served <- m.Serve(w.t.Context(), l) }()
	w.ends = append(w.ends, func() {
		m.Close()
		if err := <-served; err != nil {
			w.t.Errorf("Serve of %s: %v", name, err)
		}
	})
	w.all[name] = m
	return m
}

// identity accepts every node unless a test sets a rejection.
type identity struct {
	peerstest.AcceptAll
	cluster, node string
	process       uint64

	mu       sync.Mutex
	rejects  string
	rejected []string
	// heard lists the nodes that reached this one while dialing a different node.
	heard []string
}

func (i *identity) ClusterID() string { return i.cluster }

func (*identity) NonMember(node string) bool { return node == "former" }

func (i *identity) Introduce(string) *lockstepv1.PeerHandshake {
	return &lockstepv1.PeerHandshake{DiskId: "disk of " + i.node, ClusterId: i.cluster, ProcessId: i.process}
}

func (i *identity) Admit(node string, intro *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.rejects == node || intro.GetDiskId() != "disk of "+node {
		return problem(lockstepv1.Code_CODE_NOT_JOINED, "%s does not want %s", i.node, node)
	}
	return nil
}

func (i *identity) Overhear(node string, _ *lockstepv1.PeerHandshake) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.heard = append(i.heard, node)
}

func (i *identity) Rejected(why *lockstepv1.Problem) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.rejected = append(i.rejected, why.GetDetail())
}

// shareAddresses gives each manager the addresses of all others.
func (w *world) shareAddresses() {
	members := make(map[string]string)
	for name := range w.all {
		members[name] = name + ":1"
	}
	for _, m := range w.all {
		m.SetMembers(members)
	}
}

// settle advances virtual time by d.
func (w *world) settle(d time.Duration) {
	<-mono.After(d)
	synctest.Wait()
}

func echo(_ context.Context, in *Inbound) {
	for {
		frame, err := in.Frames.Read()
		if err != nil {
			in.Stream.CloseWrite()
			return
		}
		if _, err := in.Stream.Write(transport.AppendFrame(nil, frame)); err != nil {
			return
		}
	}
}

// ask sends text and returns the response.
func ask(out *Outbound, text string) (string, error) {
	if _, err := out.Stream.Write(transport.AppendFrame(nil, []byte(text))); err != nil {
		return "", err
	}
	frame, err := out.Read()
	return string(frame), err
}

func open(ctx context.Context, m *Manager, to string) (*Outbound, error) {
	return m.Open(ctx, to, lockstepv1.Hello_KIND_PEER, transport.PurposeRaft, nil)
}

// dialRaw connects to a node using the given identity, without going through a Manager.
func (w *world) dialRaw(name string, who simnet.Identity, to string) transport.Conn {
	w.t.Helper()
	conn, err := w.net.Host(name, who).Dial(w.t.Context(), to+":1")
	require.NoError(w.t, err)
	return conn
}

// greetRaw opens a stream and sends the given bytes as its first frame.
func greetRaw(t *testing.T, conn transport.Conn, purpose transport.Purpose, first []byte) (*lockstepv1.Welcome, transport.Stream, error) {
	t.Helper()
	stream, err := conn.OpenStream(t.Context(), purpose)
	require.NoError(t, err)
	_, err = stream.Write(first)
	require.NoError(t, err)
	welcome := new(lockstepv1.Welcome)
	err = transport.ReadMessage(transport.NewFrameReader(stream, MaxClientFrame), welcome)
	return welcome, stream, err
}
