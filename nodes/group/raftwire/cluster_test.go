package raftwire_test

import (
	"context"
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
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/peers"
	"lockstep/nodes/peers/peerstest"
	"lockstep/transport"
	"lockstep/transport/clocks"
	"lockstep/transport/simnet"
)

// testCluster is a set of nodes on a simulated network, in virtual time. It checks that all nodes apply
// the same entry at each index.
type testCluster struct {
	t          *testing.T
	net        *simnet.Net
	nodes      map[string]*testNode
	tuneConfig func(*raftwire.Config)
}

// testNode is a cluster member. Its disk persists across restarts.
type testNode struct {
	name    string
	cluster *testCluster
	host    *simnet.Host
	// openStores opens the stores at each start, and returns the function that closes them.
	openStores func() (raftwire.Stores, func())

	raft        *raftwire.Raft
	peers       *peers.Manager
	machine     *recordingMachine
	shutdown    func()
	haltReasons chan string
}

// withCluster starts and bootstraps size nodes, then runs f.
func withCluster(t *testing.T, size int, f func(t *testing.T, c *testCluster)) {
	t.Helper()
	withTunedCluster(t, size, nil, f)
}

func withTunedCluster(t *testing.T, size int, tune func(*raftwire.Config), f func(t *testing.T, c *testCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, size)
		c.tuneConfig = tune
		defer c.stopAll()
		c.startAll()
		f(t, c)
	})
}

func newCluster(t *testing.T, size int) *testCluster {
	t.Helper()
	cfg := simnet.DefaultConfig()
	cfg.Latency = 200 * time.Microsecond
	c := &testCluster{t: t, net: simnet.New(clocks.AllMonotonic(), cfg), nodes: make(map[string]*testNode)}
	t.Cleanup(c.net.Close)
	for i := range size {
		c.addNode(fmt.Sprintf("n%d", i+1))
	}
	return c
}

func (c *testCluster) addNode(name string) *testNode {
	store := memstore.New()
	n := &testNode{name: name, cluster: c, host: c.net.AddHost(name, simnet.NodeIdentity(name)), openStores: func() (raftwire.Stores, func()) {
		return raftwire.Stores{Log: store, Stable: store, Snapshots: store}, func() {}
	}}
	c.nodes[name] = n
	return n
}

// members returns the initial configuration and the address map for the existing nodes.
func (c *testCluster) members() (servers []raftwire.Server, addresses map[string]string) {
	addresses = make(map[string]string)
	for name := range c.nodes {
		servers = append(servers, raftwire.Server{Node: name, Address: name + ":1", IsVoter: true})
		addresses[name] = name + ":1"
	}
	slices.SortFunc(servers, func(a, b raftwire.Server) int { return len(a.Node) - len(b.Node) })
	return servers, addresses
}

func (c *testCluster) startAll() {
	c.t.Helper()
	for _, n := range c.nodes {
		n.start()
	}
	servers, _ := c.members()
	for _, n := range c.nodes {
		if err := n.raft.Bootstrap(servers); err != nil {
			require.ErrorIs(c.t, err, raftwire.ErrAlreadyBootstrapped)
		}
	}
}

func (c *testCluster) stopAll() {
	for _, n := range c.nodes {
		n.stop()
	}
}

func (n *testNode) config() raftwire.Config {
	cfg := raftwire.DefaultConfig()
	cfg.Node, cfg.Address = n.name, n.name+":1"
	if n.cluster.tuneConfig != nil {
		n.cluster.tuneConfig(&cfg)
	}
	return cfg
}

// monoClock runs in virtual time inside a synctest bubble.
var monoClock = clockwork.NewRealClock()

// testClocks returns the machine's clocks, which are virtual inside a test.
func testClocks() clocks.Clocks { return clocks.AllMonotonic() }

func newTestLogger() *slog.Logger {
	if os.Getenv("RAFTWIRE_TEST_LOG") != "" {
		return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	return slog.New(slog.DiscardHandler)
}

func (n *testNode) start() {
	t := n.cluster.t
	t.Helper()
	clocks := testClocks()
	log := newTestLogger().With("self", n.name)
	pcfg := peers.DefaultConfig()
	pcfg.Node, pcfg.Cluster, pcfg.Epoch = n.name, "c1", 1
	m, err := peers.New(pcfg, peers.Deps{
		Network: n.host, Clocks: clocks, Rand: rand.New(rand.NewPCG(1, uint64(len(n.name)))), Logger: log,
		NewWelcome: func() *lockstepv1.Welcome { return nil },
	})
	require.NoError(t, err)
	m.SetIdentity(peerstest.AcceptAllIdentity(n.name))
	stores, closeStores := n.openStores()
	halted := make(chan string, 64)
	machine := new(recordingMachine)
	r, err := raftwire.Open(n.config(), raftwire.Deps{
		Peers: m, Stores: stores, StateMachine: machine, Clocks: clocks, Logger: log,
		Halt: func(reason error) {
			halted <- reason.Error()
			runtime.Goexit()
		},
	})
	require.NoError(t, err)
	l, err := n.host.Listen(n.name + ":1")
	require.NoError(t, err)
	served := make(chan struct{})
	go func() {
		defer close(served)
		m.Serve(context.Background(), l)
	}()
	_, addresses := n.cluster.members()
	m.SetMembers(addresses)
	n.raft, n.peers, n.machine, n.haltReasons = r, m, machine, halted
	n.shutdown = func() {
		r.Shutdown(context.Background())
		m.Close()
		<-served
		closeStores()
	}
}

// stop stops the node cleanly. A second call does nothing.
func (n *testNode) stop() {
	if n.shutdown != nil {
		n.shutdown()
		n.shutdown, n.raft = nil, nil
	}
}

// crash kills the process without notifying the other nodes.
func (n *testNode) crash() {
	n.cluster.net.Crash(n.name)
	n.stop()
}

func (c *testCluster) runningNodes() []*testNode {
	var up []*testNode
	for _, n := range c.nodes {
		if n.raft != nil {
			up = append(up, n)
		}
	}
	slices.SortFunc(up, func(a, b *testNode) int { return len(a.name)*1000 + int(a.name[1]) - len(b.name)*1000 - int(b.name[1]) })
	return up
}

// waitUntil waits for a condition, for at most two minutes of virtual time.
func (c *testCluster) waitUntil(what string, condition func() bool) {
	c.t.Helper()
	for range 12000 {
		if condition() {
			return
		}
		sleep(10 * time.Millisecond)
	}
	require.FailNow(c.t, "waited two minutes until "+what)
}

// sleep advances virtual time by d.
func sleep(d time.Duration) { <-monoClock.After(d) }

// waitForLeader waits for a leader that a majority follows and that commits entries.
func (c *testCluster) waitForLeader() *testNode {
	c.t.Helper()
	var found *testNode
	c.waitUntil("there is a leader", func() bool {
		for _, n := range c.runningNodes() {
			if !n.raft.IsLeader() {
				continue
			}
			if _, _, err := n.raft.Propose([]byte("lead")).Wait(); err == nil {
				found = n
				return true
			}
		}
		return false
	})
	return found
}

func (c *testCluster) anyFollower() *testNode {
	c.t.Helper()
	leader := c.waitForLeader()
	for _, n := range c.runningNodes() {
		if n != leader {
			return n
		}
	}
	require.FailNow(c.t, "no follower")
	return nil
}

// propose commits data through the current leader.
func (c *testCluster) propose(data string) uint64 {
	c.t.Helper()
	for range 100 {
		if _, index, err := c.waitForLeader().raft.Propose([]byte(data)).Wait(); err == nil {
			return index
		}
	}
	require.FailNow(c.t, "could not propose")
	return 0
}

// requireConverged waits until all running nodes have applied index, then compares their state machines.
func (c *testCluster) requireConverged(index uint64) {
	c.t.Helper()
	for _, n := range c.runningNodes() {
		c.waitUntil(fmt.Sprintf("%s has applied %d", n.name, index), func() bool { return n.machine.lastIndex() >= index })
	}
	seen := make(map[uint64]appliedEntry)
	for _, n := range c.runningNodes() {
		for _, e := range n.machine.state().Entries {
			if other, ok := seen[e.Index]; ok {
				require.Equal(c.t, other, e, "%s applied something else at %d", n.name, e.Index)
			}
			seen[e.Index] = e
		}
	}
}

func (c *testCluster) isolate(isolated *testNode) {
	for name := range c.nodes {
		if name != isolated.name {
			c.net.Partition(isolated.name, name)
		}
	}
}

type recordingMachine struct {
	mu           sync.Mutex
	current      machineState
	restoreCount int
	// unblockApplyCh is closed by the test to unblock Apply.
	unblockApplyCh chan struct{}
	nextProposedAt int64
}

type machineState struct {
	LastIndex   uint64
	Entries     []appliedEntry
	ConfigCount int
}

type appliedEntry struct {
	Index, Term uint64
	Data        string
	// ProposedAt is the proposal time in Unix nanoseconds, or 0 if it was not recorded.
	ProposedAt int64
}

const (
	// haltingEntry is an entry that simulates a crash during Apply.
	haltingEntry = "halting"
	// blockingEntry is an entry whose Apply blocks until recordingMachine.unblockApplyCh is closed.
	blockingEntry = "holding"
)

func (m *recordingMachine) SetProposalInfo(wall time.Time, _ []byte) {
	m.nextProposedAt = 0
	if !wall.IsZero() {
		m.nextProposedAt = wall.UnixNano()
	}
}

func (m *recordingMachine) Apply(index, term uint64, data []byte) any {
	switch string(data) {
	case haltingEntry:
		runtime.Goexit()
	case blockingEntry:
		<-m.unblockApplyCh
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceIndex(index)
	m.current.Entries = append(m.current.Entries, appliedEntry{index, term, string(data), m.nextProposedAt})
	return "applied " + string(data)
}

func (m *recordingMachine) ApplyConfiguration(index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceIndex(index)
	m.current.ConfigCount++
}

func (m *recordingMachine) advanceIndex(index uint64) {
	if index <= m.current.LastIndex {
		panic(fmt.Sprintf("index %d after %d", index, m.current.LastIndex))
	}
	m.current.LastIndex = index
}

func (m *recordingMachine) Snapshot() (raftwire.SnapshotImage, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	// Entries are only appended, so the contents of this slice never change.
	return machineImage(m.current), nil
}

func (m *recordingMachine) Restore(index, _ uint64, r io.Reader) error {
	var restored machineState
	if err := json.NewDecoder(r).Decode(&restored); err != nil {
		return err
	}
	if restored.LastIndex > index {
		return fmt.Errorf("image of %d in a snapshot of %d", restored.LastIndex, index)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if index < m.current.LastIndex {
		panic(fmt.Sprintf("moved back from %d to %d", m.current.LastIndex, index))
	}
	m.current = restored
	m.restoreCount++
	return nil
}

func (m *recordingMachine) state() machineState {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.current
}

func (m *recordingMachine) lastIndex() uint64 { return m.state().LastIndex }

func (m *recordingMachine) hasApplied(data string) bool {
	return slices.ContainsFunc(m.state().Entries, func(e appliedEntry) bool { return e.Data == data })
}

type machineImage machineState

func (i machineImage) WriteSnapshot(w io.Writer) error { return json.NewEncoder(w).Encode(i) }

var _ raftwire.Peers = (*peers.Manager)(nil)

// sendFrames opens a raft stream from one node to another and sends frames on it.
func (n *testNode) sendFrames(to string, purpose transport.StreamPurpose, frames ...[]byte) *peers.OutboundStream {
	t := n.cluster.t
	t.Helper()
	out, err := n.peers.OpenStream(t.Context(), to, lockstepv1.Hello_KIND_PEER, purpose, nil)
	require.NoError(t, err)
	for _, frame := range frames {
		_, err := out.Stream.Write(transport.AppendFrame(nil, frame))
		require.NoError(t, err)
	}
	return out
}
