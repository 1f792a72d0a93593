package raftcaveats

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/peers"
	"lockstep/nodes/peers/peerstest"
	"lockstep/sim/disk"
	"lockstep/transport"
	"lockstep/transport/clocks"
	"lockstep/transport/simnet"
)

// wired is a cluster that runs nodes/group/raftwire on a simulated network and disks. As with plain, a
// rule function controls the delivery of each request.
type wired struct {
	t     *testing.T
	net   *simnet.Net
	nodes map[string]*wiredNode
	tune  func(*raftwire.Config)

	mu   sync.Mutex
	rule func(r request) <-chan struct{}
}

// request is a frame in flight. If the rule returns a channel, the frame and all frames behind it
// on the stream wait until the channel is closed.
type request struct {
	from, to string
	kind     byte
	// prev, commit and entries are fields of an AppendEntries request.
	prev, commit, entries uint64
}

// Request types, numbered as in the nodes/group/raftwire wire format.
const (
	kindAppend     = 1
	kindVote       = 3
	kindPreVote    = 5
	kindTimeoutNow = 7
)

func (r request) heartbeat() bool {
	return r.kind == kindAppend && r.prev == 0 && r.commit == 0 && r.entries == 0
}

func (r request) append() bool { return r.kind == kindAppend && !r.heartbeat() }

type wiredNode struct {
	name string
	c    *wired
	host *simnet.Host
	disk *disk.Disk

	life    *disk.Life
	raft    *raftwire.Raft
	peers   *peers.Manager
	machine *machine
	halted  chan string
	end     func()
}

func newWired(t *testing.T, size int) *wired {
	t.Helper()
	return newWiredOn(t, size, disk.Config{})
}

func newWiredOn(t *testing.T, size int, kind disk.Config) *wired {
	t.Helper()
	c := &wired{t: t, net: simnet.New(clocks.Steady(), simnet.DefaultConfig()), nodes: make(map[string]*wiredNode)}
	t.Cleanup(c.net.Close)
	for i := range size {
		name := fmt.Sprintf("n%d", i+1)
		d, err := disk.New(kind, mono, rand.New(rand.NewPCG(1, uint64(i))))
		require.NoError(t, err)
		c.nodes[name] = &wiredNode{name: name, c: c, host: c.net.Host(name, simnet.AsNode(name)), disk: d}
	}
	return c
}

// start starts all nodes and makes n1 the first leader.
func (c *wired) start() {
	c.t.Helper()
	later := make(chan struct{})
	c.startUnder(func(r request) <-chan struct{} {
		if r.from != "n1" && len(c.nodes) > 1 {
			return later
		}
		return nil
	})
	c.setRule(nil)
	close(later)
}

// startUnder starts all nodes with the given delivery rule, which must allow n1 to become the leader.
func (c *wired) startUnder(rule func(r request) <-chan struct{}) {
	c.t.Helper()
	c.setRule(rule)
	for _, n := range c.all() {
		n.start()
	}
	for _, n := range c.all() {
		require.NoError(c.t, n.raft.Bootstrap(c.members()))
	}
	c.until("n1 leads", func() bool { return c.nodes["n1"].propose("first") == nil })
}

// leader waits for a leader that can commit.
func (c *wired) leader() (found *wiredNode) {
	c.t.Helper()
	c.until("a leader is elected", func() bool {
		for _, n := range c.all() {
			if n.raft != nil && n.raft.IsLeader() && n.propose("lead") == nil {
				found = n
				return true
			}
		}
		return false
	})
	return found
}

func (c *wired) members() []raftwire.Server {
	var all []raftwire.Server
	for _, n := range c.all() {
		all = append(all, raftwire.Server{Node: n.name, Address: n.name + ":1", Voter: true})
	}
	return all
}

func (c *wired) stop() {
	for _, n := range c.all() {
		n.stop()
	}
}

func (c *wired) all() []*wiredNode {
	var all []*wiredNode
	for _, n := range c.nodes {
		all = append(all, n)
	}
	slices.SortFunc(all, func(a, b *wiredNode) int { return int(a.name[1]) - int(b.name[1]) })
	return all
}

func (c *wired) setRule(rule func(r request) <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rule = rule
}

func (c *wired) until(what string, condition func() bool) {
	c.t.Helper()
	for range 12000 {
		if condition() {
			return
		}
		mono.Sleep(10 * time.Millisecond)
	}
	require.FailNow(c.t, "waited two minutes until "+what)
}

// agreed waits until all running nodes have applied data, and checks that they applied the same entries.
func (c *wired) agreed(data string) {
	c.t.Helper()
	var first *wiredNode
	for _, n := range c.all() {
		if n.raft == nil {
			continue
		}
		c.until(n.name+" has applied "+data, func() bool { return n.machine.has(data) })
		if first == nil {
			first = n
		}
		require.Equal(c.t, first.machine.upTo(data), n.machine.upTo(data))
	}
}

func quietLogger(name string) *slog.Logger {
	if os.Getenv("EDGES_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("self", name)
}

func (n *wiredNode) start() {
	n.c.t.Helper()
	require.NoError(n.c.t, n.tryStart())
}

func (n *wiredNode) tryStart() error {
	t := n.c.t
	t.Helper()
	steady := clocks.Steady()
	pcfg := peers.DefaultConfig()
	pcfg.Node, pcfg.Cluster, pcfg.Epoch = n.name, "c1", 1
	m, err := peers.New(pcfg, peers.Deps{
		Network: n.host, Clocks: steady, Rand: rand.New(rand.NewPCG(1, uint64(n.name[1]))), Logger: quietLogger(n.name),
		NewWelcome: func() *lockstepv1.Welcome { return nil },
	})
	require.NoError(t, err)
	m.SetIdentity(peerstest.AcceptAllIdentity(n.name))
	n.life, err = n.disk.Open(disk.Process{})
	if err != nil {
		return err
	}
	cfg := raftwire.DefaultConfig()
	cfg.Node, cfg.Address, cfg.TrailingLogs = n.name, n.name+":1", 5
	if n.c.tune != nil {
		n.c.tune(&cfg)
	}
	n.machine, n.halted, n.peers = new(machine), make(chan string, 8), m
	halted := n.halted
	n.raft, err = raftwire.Open(cfg, raftwire.Deps{
		Peers: &holdingPeers{m, n}, Stores: n.life.Stores(), StateMachine: n.machine, Clocks: steady, Logger: quietLogger(n.name),
		Halt: func(reason error) {
			halted <- reason.Error()
			runtime.Goexit()
		},
	})
	if err != nil {
		n.life.Close()
		return err
	}
	l, err := n.host.Listen(n.name + ":1")
	require.NoError(t, err)
	served := make(chan struct{})
	go func() {
		defer close(served)
		m.Serve(context.Background(), l) //nolint:errcheck // it ends with the manager
	}()
	addresses := make(map[string]string)
	for _, s := range n.c.members() {
		addresses[s.Node] = s.Address
	}
	m.SetMembers(addresses)
	r, life := n.raft, n.life
	n.end = func() {
		r.Shutdown(context.Background()) //nolint:errcheck // it waits forever
		m.Close()
		<-served
		life.Close()
	}
	return nil
}

// startRotten starts a node with a corrupted disk, and reports whether it fails to start or halts soon
// afterward.
func (n *wiredNode) startRotten() (halts bool) {
	ended := make(chan bool, 1)
	go func() {
		rejected := true // remains true if Halt terminates the goroutine
		defer func() { ended <- rejected }()
		if err := n.tryStart(); err == nil {
			rejected = false
		}
	}()
	if <-ended {
		n.disk.Crash()
		return true
	}
	mono.Sleep(10 * time.Second)
	return len(n.halted) > 0
}

// stop shuts the node down cleanly. It may be called twice.
func (n *wiredNode) stop() {
	if n.end != nil {
		n.end()
		n.end, n.raft = nil, nil
	}
}

// crash kills the node and discards its unsynced writes.
func (n *wiredNode) crash() {
	n.c.net.Crash(n.name)
	n.disk.Crash()
	n.stop()
}

func (n *wiredNode) propose(data string) error {
	_, _, err := n.raft.Propose([]byte(data)).Wait()
	return err
}

// holdingPeers wraps each stream in a holdingStream.
type holdingPeers struct {
	raftwire.Peers
	node *wiredNode
}

func (p *holdingPeers) OpenStream(
	ctx context.Context, node string, kind lockstepv1.Hello_Kind, purpose transport.Purpose, hello *lockstepv1.Hello,
) (*peers.OutboundStream, error) {
	out, err := p.Peers.OpenStream(ctx, node, kind, purpose, hello)
	if err == nil && purpose == transport.PurposeRaft {
		out.Stream = &holdingStream{Stream: out.Stream, c: p.node.c, from: p.node.name, to: node}
	}
	return out, err
}

// holdingStream delays frames according to the rule, preserving their order.
type holdingStream struct {
	transport.Stream
	c        *wired
	from, to string

	mu     sync.Mutex
	behind <-chan struct{}
}

// Write must be called with exactly one complete frame.
func (s *holdingStream) Write(p []byte) (int, error) {
	s.c.mu.Lock()
	var held <-chan struct{}
	if s.c.rule != nil {
		held = s.c.rule(s.parse(p))
	}
	s.c.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if held == nil && s.behind == nil {
		return s.Stream.Write(p)
	}
	before, done, data := s.behind, make(chan struct{}), slices.Clone(p)
	s.behind = done
	go func() {
		defer close(done)
		for _, wait := range []<-chan struct{}{before, held} {
			if wait != nil {
				<-wait
			}
		}
		s.Stream.Write(data) //nolint:errcheck // the stream may have been reset
	}()
	return len(p), nil
}

func (s *holdingStream) parse(frame []byte) request {
	r := request{from: s.from, to: s.to}
	body := frame[transport.FrameHeader:]
	r.kind = body[0]
	body = body[1:]
	next := func() uint64 {
		v, n := binary.Uvarint(body)
		body = body[n:]
		return v
	}
	if r.kind == kindAppend {
		_, r.prev, _, r.commit, r.entries = next(), next(), next(), next(), next()
	}
	return r
}

// machine is a state machine that records the applied entries.
type machine struct {
	mu  sync.Mutex
	now state
}

type state struct {
	Last    uint64
	Applied []applied
}

func (m *machine) Apply(index, term uint64, data []byte) any {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(index)
	m.now.Applied = append(m.now.Applied, applied{index, term, string(data)})
	return nil
}

func (m *machine) ApplyConfiguration(index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(index)
}

func (m *machine) advance(index uint64) {
	if index <= m.now.Last {
		panic(fmt.Sprintf("index %d after %d", index, m.now.Last))
	}
	m.now.Last = index
}

func (m *machine) Snapshot() (raftwire.SnapshotImage, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return image(m.now), nil
}

func (m *machine) Restore(index, _ uint64, r io.Reader) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if index < m.now.Last {
		panic(fmt.Sprintf("moved back from %d to %d", m.now.Last, index))
	}
	return json.NewDecoder(r).Decode(&m.now)
}

func (m *machine) all() []applied {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.now.Applied)
}

func (m *machine) has(data string) bool {
	return slices.ContainsFunc(m.all(), func(a applied) bool { return a.Data == data })
}

// upTo returns the applied entries up to the entry that contains data.
func (m *machine) upTo(data string) []applied {
	all := m.all()
	return all[:1+slices.IndexFunc(all, func(a applied) bool { return a.Data == data })]
}

type image state

func (i image) WriteSnapshot(w io.Writer) error { return json.NewEncoder(w).Encode(i) }
