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

// raftwireCluster runs nodes/group/raftwire on a simulated network and disks. As with plainCluster, a
// rule function controls the delivery of each request.
type raftwireCluster struct {
	t          *testing.T
	net        *simnet.Net
	nodes      map[string]*raftwireNode
	tuneConfig func(*raftwire.Config)

	mu           sync.Mutex
	deliveryRule func(r raftwireRequest) <-chan struct{}
}

// raftwireRequest is a frame in flight. If the rule returns a channel, the frame and all frames behind it
// on the stream wait until the channel is closed.
type raftwireRequest struct {
	from, to                                    string
	kind                                        byte
	prevLogIndex, leaderCommitIndex, entryCount uint64
}

// Request types, numbered as in the nodes/group/raftwire wire format.
const (
	kindAppend     = 1
	kindVote       = 3
	kindPreVote    = 5
	kindTimeoutNow = 7
)

func (r raftwireRequest) isHeartbeat() bool {
	return r.kind == kindAppend && r.prevLogIndex == 0 && r.leaderCommitIndex == 0 && r.entryCount == 0
}

func (r raftwireRequest) isAppend() bool { return r.kind == kindAppend && !r.isHeartbeat() }

type raftwireNode struct {
	name    string
	cluster *raftwireCluster
	host    *simnet.Host
	disk    *disk.Disk

	diskHandle   *disk.ProcessHandle
	raft         *raftwire.Raft
	peers        *peers.Manager
	fsm          *raftwireFSM
	haltReasonCh chan string
	shutdown     func()
}

func newRaftwireCluster(t *testing.T, size int) *raftwireCluster {
	t.Helper()
	return newRaftwireClusterWithDisk(t, size, disk.Config{})
}

func newRaftwireClusterWithDisk(t *testing.T, size int, diskConfig disk.Config) *raftwireCluster {
	t.Helper()
	c := &raftwireCluster{t: t, net: simnet.New(clocks.AllMonotonic(), simnet.DefaultConfig()), nodes: make(map[string]*raftwireNode)}
	t.Cleanup(c.net.Close)
	for i := range size {
		name := fmt.Sprintf("n%d", i+1)
		d, err := disk.New(diskConfig, realClock, rand.New(rand.NewPCG(1, uint64(i))))
		require.NoError(t, err)
		c.nodes[name] = &raftwireNode{name: name, cluster: c, host: c.net.AddHost(name, simnet.NodeIdentity(name)), disk: d}
	}
	return c
}

// start starts all nodes and makes n1 the first leader.
func (c *raftwireCluster) start() {
	c.t.Helper()
	later := make(chan struct{})
	c.startWithRule(func(r raftwireRequest) <-chan struct{} {
		if r.from != "n1" && len(c.nodes) > 1 {
			return later
		}
		return nil
	})
	c.setRule(nil)
	close(later)
}

// startWithRule starts all nodes with the given delivery rule, which must allow n1 to become the leader.
func (c *raftwireCluster) startWithRule(rule func(r raftwireRequest) <-chan struct{}) {
	c.t.Helper()
	c.setRule(rule)
	for _, n := range c.sortedNodes() {
		n.start()
	}
	for _, n := range c.sortedNodes() {
		require.NoError(c.t, n.raft.Bootstrap(c.members()))
	}
	c.waitUntil("n1 leads", func() bool { return c.nodes["n1"].propose("first") == nil })
}

// waitForLeader waits for a leader that can commit.
func (c *raftwireCluster) waitForLeader() (found *raftwireNode) {
	c.t.Helper()
	c.waitUntil("a leader is elected", func() bool {
		for _, n := range c.sortedNodes() {
			if n.raft != nil && n.raft.IsLeader() && n.propose("lead") == nil {
				found = n
				return true
			}
		}
		return false
	})
	return found
}

func (c *raftwireCluster) members() []raftwire.Server {
	var all []raftwire.Server
	for _, n := range c.sortedNodes() {
		all = append(all, raftwire.Server{Node: n.name, Address: n.name + ":1", IsVoter: true})
	}
	return all
}

func (c *raftwireCluster) stop() {
	for _, n := range c.sortedNodes() {
		n.stop()
	}
}

func (c *raftwireCluster) sortedNodes() []*raftwireNode {
	var all []*raftwireNode
	for _, n := range c.nodes {
		all = append(all, n)
	}
	slices.SortFunc(all, func(a, b *raftwireNode) int { return int(a.name[1]) - int(b.name[1]) })
	return all
}

func (c *raftwireCluster) setRule(rule func(r raftwireRequest) <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deliveryRule = rule
}

func (c *raftwireCluster) waitUntil(what string, condition func() bool) {
	c.t.Helper()
	for range 12000 {
		if condition() {
			return
		}
		realClock.Sleep(10 * time.Millisecond)
	}
	require.FailNow(c.t, "waited two minutes until "+what)
}

// requireAllApplied waits until all running nodes have applied data, and checks that they applied
// the same entries.
func (c *raftwireCluster) requireAllApplied(data string) {
	c.t.Helper()
	var first *raftwireNode
	for _, n := range c.sortedNodes() {
		if n.raft == nil {
			continue
		}
		c.waitUntil(n.name+" has applied "+data, func() bool { return n.fsm.hasApplied(data) })
		if first == nil {
			first = n
		}
		require.Equal(c.t, first.fsm.appliedUpTo(data), n.fsm.appliedUpTo(data))
	}
}

func newRaftwireLogger(name string) *slog.Logger {
	if os.Getenv("EDGES_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("self", name)
}

func (n *raftwireNode) start() {
	n.cluster.t.Helper()
	require.NoError(n.cluster.t, n.tryStart())
}

func (n *raftwireNode) tryStart() error {
	t := n.cluster.t
	t.Helper()
	steady := clocks.AllMonotonic()
	pcfg := peers.DefaultConfig()
	pcfg.Node, pcfg.Cluster, pcfg.Epoch = n.name, "c1", 1
	m, err := peers.New(pcfg, peers.Deps{
		Network: n.host, Clocks: steady, Rand: rand.New(rand.NewPCG(1, uint64(n.name[1]))), Logger: newRaftwireLogger(n.name),
		NewWelcome: func() *lockstepv1.Welcome { return nil },
	})
	require.NoError(t, err)
	m.SetIdentity(peerstest.AcceptAllIdentity(n.name))
	n.diskHandle, err = n.disk.Open(disk.ProcessHooks{})
	if err != nil {
		return err
	}
	cfg := raftwire.DefaultConfig()
	cfg.Node, cfg.Address, cfg.TrailingLogs = n.name, n.name+":1", 5
	if n.cluster.tuneConfig != nil {
		n.cluster.tuneConfig(&cfg)
	}
	n.fsm, n.haltReasonCh, n.peers = new(raftwireFSM), make(chan string, 8), m
	halted := n.haltReasonCh
	n.raft, err = raftwire.Open(cfg, raftwire.Deps{
		Peers: &delayingPeers{m, n}, Stores: n.diskHandle.Stores(), StateMachine: n.fsm, Clocks: steady, Logger: newRaftwireLogger(n.name),
		Halt: func(reason error) {
			halted <- reason.Error()
			runtime.Goexit()
		},
	})
	if err != nil {
		n.diskHandle.Close()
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
	for _, s := range n.cluster.members() {
		addresses[s.Node] = s.Address
	}
	m.SetMembers(addresses)
	r, life := n.raft, n.diskHandle
	n.shutdown = func() {
		r.Shutdown(context.Background()) //nolint:errcheck // it waits forever
		m.Close()
		<-served
		life.Close()
	}
	return nil
}

// startCorrupted starts a node with a corrupted disk, and reports whether it fails to start or halts soon
// afterward.
func (n *raftwireNode) startCorrupted() (halts bool) {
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
	realClock.Sleep(10 * time.Second)
	return len(n.haltReasonCh) > 0
}

// stop shuts the node down cleanly. It may be called twice.
func (n *raftwireNode) stop() {
	if n.shutdown != nil {
		n.shutdown()
		n.shutdown, n.raft = nil, nil
	}
}

// crash kills the node and discards its unsynced writes.
func (n *raftwireNode) crash() {
	n.cluster.net.Crash(n.name)
	n.disk.Crash()
	n.stop()
}

func (n *raftwireNode) propose(data string) error {
	_, _, err := n.raft.Propose([]byte(data)).Wait()
	return err
}

type delayingPeers struct {
	raftwire.Peers
	node *raftwireNode
}

func (p *delayingPeers) OpenStream(
	ctx context.Context, node string, kind lockstepv1.Hello_Kind, purpose transport.StreamPurpose, hello *lockstepv1.Hello,
) (*peers.OutboundStream, error) {
	out, err := p.Peers.OpenStream(ctx, node, kind, purpose, hello)
	if err == nil && purpose == transport.PurposeRaft {
		out.Stream = &delayingStream{Stream: out.Stream, cluster: p.node.cluster, from: p.node.name, to: node}
	}
	return out, err
}

// delayingStream delays frames according to the rule, preserving their order.
type delayingStream struct {
	transport.Stream
	cluster  *raftwireCluster
	from, to string

	mu              sync.Mutex
	prevWriteDoneCh <-chan struct{}
}

// Write must be called with exactly one complete frame.
func (s *delayingStream) Write(p []byte) (int, error) {
	s.cluster.mu.Lock()
	var held <-chan struct{}
	if s.cluster.deliveryRule != nil {
		held = s.cluster.deliveryRule(s.parseFrame(p))
	}
	s.cluster.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if held == nil && s.prevWriteDoneCh == nil {
		return s.Stream.Write(p)
	}
	before, done, data := s.prevWriteDoneCh, make(chan struct{}), slices.Clone(p)
	s.prevWriteDoneCh = done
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

func (s *delayingStream) parseFrame(frame []byte) raftwireRequest {
	r := raftwireRequest{from: s.from, to: s.to}
	body := frame[transport.FrameHeaderSize:]
	r.kind = body[0]
	body = body[1:]
	next := func() uint64 {
		v, n := binary.Uvarint(body)
		body = body[n:]
		return v
	}
	if r.kind == kindAppend {
		_, r.prevLogIndex, _, r.leaderCommitIndex, r.entryCount = next(), next(), next(), next(), next()
	}
	return r
}

type raftwireFSM struct {
	mu    sync.Mutex
	state fsmState
}

type fsmState struct {
	Last    uint64
	Applied []appliedEntry
}

func (f *raftwireFSM) Apply(index, term uint64, data []byte) any {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advanceIndex(index)
	f.state.Applied = append(f.state.Applied, appliedEntry{index, term, string(data)})
	return nil
}

func (f *raftwireFSM) ApplyConfiguration(index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advanceIndex(index)
}

func (f *raftwireFSM) advanceIndex(index uint64) {
	if index <= f.state.Last {
		panic(fmt.Sprintf("index %d after %d", index, f.state.Last))
	}
	f.state.Last = index
}

func (f *raftwireFSM) Snapshot() (raftwire.SnapshotImage, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return fsmImage(f.state), nil
}

func (f *raftwireFSM) Restore(index, _ uint64, r io.Reader) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if index < f.state.Last {
		panic(fmt.Sprintf("moved back from %d to %d", f.state.Last, index))
	}
	return json.NewDecoder(r).Decode(&f.state)
}

func (f *raftwireFSM) appliedEntries() []appliedEntry {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.state.Applied)
}

func (f *raftwireFSM) hasApplied(data string) bool {
	return slices.ContainsFunc(f.appliedEntries(), func(a appliedEntry) bool { return a.Data == data })
}

func (f *raftwireFSM) appliedUpTo(data string) []appliedEntry {
	all := f.appliedEntries()
	return all[:1+slices.IndexFunc(all, func(a appliedEntry) bool { return a.Data == data })]
}

type fsmImage fsmState

func (i fsmImage) WriteSnapshot(w io.Writer) error { return json.NewEncoder(w).Encode(i) }
