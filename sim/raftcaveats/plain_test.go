package raftcaveats

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
	"lockstep/sim/disk"
)

// realClock is the system clock, which synctest virtualizes.
var realClock = clockwork.NewRealClock()

// plainCluster is a cluster that runs hashicorp/raft without our workarounds, using the stock
// NetworkTransport over pipes and simulated disks. A rule function controls the delivery of each
// request.
type plainCluster struct {
	t             *testing.T
	nodes         map[string]*plainNode
	tuneConfig    func(*raft.Config)
	wrapTransport func(raft.Transport) raft.Transport
	stoppedCh     chan struct{}
	// latency is the duration of each request. Without it, virtual time would not advance while
	// Raft retries immediately.
	latency time.Duration

	mu              sync.Mutex
	deliveryRule    func(m plainRequest) deliveryAction
	listeners       map[string]*pipeStreamLayer
	sentCountByType map[string]int
	conns           []net.Conn
}

type plainRequest struct {
	from, to string
	request  any
}

func (r plainRequest) isHeartbeat() bool {
	a, ok := r.request.(*raft.AppendEntriesRequest)
	return ok && len(a.Entries) == 0 && a.PrevLogEntry == 0 && a.LeaderCommitIndex == 0
}

func (r plainRequest) isAppend() bool {
	_, ok := r.request.(*raft.AppendEntriesRequest)
	return ok && !r.isHeartbeat()
}

// deliveryAction controls the delivery of a request. The zero value delivers it normally.
type deliveryAction struct {
	drop bool
	// holdUntil, if set, delays the request until the channel is closed, while the sender waits.
	holdUntil <-chan struct{}
	// deliverLateAfter, if set, delays the request until the channel is closed, after the sender has given up.
	deliverLateAfter <-chan struct{}
	// holdResponseUntil, if set, delays the response until the channel is closed.
	holdResponseUntil <-chan struct{}
	// beforeResponse is called just before the response is delivered.
	beforeResponse func()
}

// plainNode is one node; its disk outlives its process.
type plainNode struct {
	name    string
	cluster *plainCluster
	disk    *disk.Disk

	diskHandle *disk.ProcessHandle
	raft       *raft.Raft
	transport  *raft.NetworkTransport
	fsm        *recordingFSM
	log        raft.LogStore
}

func newPlainCluster(t *testing.T, size int) *plainCluster {
	t.Helper()
	c := &plainCluster{
		t: t, nodes: make(map[string]*plainNode), stoppedCh: make(chan struct{}),
		listeners: make(map[string]*pipeStreamLayer), sentCountByType: make(map[string]int),
		wrapTransport: func(t raft.Transport) raft.Transport { return t },
	}
	for i := range size {
		name := fmt.Sprintf("n%d", i+1)
		d, err := disk.New(disk.Config{}, realClock, rand.New(rand.NewPCG(1, uint64(i))))
		require.NoError(t, err)
		c.nodes[name] = &plainNode{name: name, cluster: c, disk: d}
	}
	return c
}

// start starts all nodes and makes n1 the first leader.
func (c *plainCluster) start() {
	c.t.Helper()
	c.startWithRule(func(m plainRequest) deliveryAction { return deliveryAction{drop: m.from != "n1" && len(c.nodes) > 1} })
	c.setRule(nil)
	require.NoError(c.t, c.nodes["n1"].raft.Barrier(0).Error())
}

// startWithRule starts all nodes with the given delivery rule, which must allow n1 to become the leader.
func (c *plainCluster) startWithRule(rule func(m plainRequest) deliveryAction) {
	c.t.Helper()
	c.setRule(rule)
	for _, n := range c.sortedNodes() {
		n.start()
	}
	var first raft.Configuration
	for _, n := range c.sortedNodes() {
		first.Servers = append(first.Servers, raft.Server{ID: raft.ServerID(n.name), Address: raft.ServerAddress(n.name)})
	}
	require.NoError(c.t, c.nodes["n1"].raft.BootstrapCluster(first).Error())
	c.waitUntil("n1 leads", func() bool { return c.nodes["n1"].isLeader() })
}

// stop stops all nodes and discards delayed requests.
func (c *plainCluster) stop() {
	close(c.stoppedCh)
	for _, n := range c.sortedNodes() {
		n.stop()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		conn.Close() // the transport does not close its connections
	}
}

func (c *plainCluster) sortedNodes() []*plainNode {
	var all []*plainNode
	for _, n := range c.nodes {
		all = append(all, n)
	}
	slices.SortFunc(all, func(a, b *plainNode) int { return int(a.name[1]) - int(b.name[1]) })
	return all
}

func (c *plainCluster) setRule(rule func(m plainRequest) deliveryAction) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deliveryRule = rule
}

func (c *plainCluster) sentCount(kind string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sentCountByType[kind]
}

func (c *plainCluster) waitUntil(what string, condition func() bool) {
	c.t.Helper()
	for range 12000 {
		if condition() {
			return
		}
		realClock.Sleep(10 * time.Millisecond)
	}
	require.FailNow(c.t, "waited two minutes until "+what)
}

// newRaftLogger prints Raft's log if EDGES_LOG is set.
func newRaftLogger(name string) hclog.Logger {
	if os.Getenv("EDGES_LOG") == "" {
		return hclog.NewNullLogger()
	}
	return hclog.New(&hclog.LoggerOptions{Name: name, Level: hclog.Debug, Output: os.Stderr})
}

func (n *plainNode) start() {
	t := n.cluster.t
	t.Helper()
	var err error
	n.diskHandle, err = n.disk.Open(disk.ProcessHooks{})
	require.NoError(t, err)
	n.startWithStores(n.diskHandle.Stores())
}

// startWithLogWrapper starts the node. If wrapLog is set, the log store is wrapped so that it only
// implements raft.LogStore.
func (n *plainNode) startWithLogWrapper(wrapLog bool) {
	t := n.cluster.t
	t.Helper()
	var err error
	n.diskHandle, err = n.disk.Open(disk.ProcessHooks{})
	require.NoError(t, err)
	stores := n.diskHandle.Stores()
	if wrapLog {
		stores.Log = struct{ raft.LogStore }{stores.Log}
	}
	n.startWithStores(stores)
}

func (n *plainNode) restart() {
	n.cluster.t.Helper()
	n.stop()
	n.start()
}

func (n *plainNode) startWithStores(stores raftwire.Stores) {
	t := n.cluster.t
	t.Helper()
	cfg := raft.DefaultConfig()
	cfg.LocalID = raft.ServerID(n.name)
	cfg.Logger = newRaftLogger(n.name)
	cfg.TrailingLogs = 5
	if n.cluster.tuneConfig != nil {
		n.cluster.tuneConfig(cfg)
	}
	n.log = stores.Log
	n.fsm = new(recordingFSM)
	n.transport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: n.cluster.listen(n.name), MaxPool: 3, MaxRPCsInFlight: 1, Timeout: 10 * time.Second, Logger: newRaftLogger(n.name),
	})
	var err error
	n.raft, err = raft.NewRaft(cfg, n.fsm, stores.Log, stores.Stable, stores.Snapshots,
		n.cluster.wrapTransport(&faultyTransport{n.transport, n.cluster, n.name}))
	require.NoError(t, err)
}

func (n *plainNode) stop() {
	if n.raft == nil {
		return
	}
	n.raft.Shutdown().Error() //nolint:errcheck // the test is over
	n.transport.Close()
	n.diskHandle.Close()
	n.raft = nil
}

func (n *plainNode) isLeader() bool { return n.raft.State() == raft.Leader }

// waitForLeaderAmong waits until one of the nodes is a leader that can commit.
func (c *plainCluster) waitForLeaderAmong(nodes ...*plainNode) (found *plainNode) {
	c.t.Helper()
	c.waitUntil("a leader is elected", func() bool {
		for _, n := range nodes {
			if n.isLeader() && n.apply("lead") == nil {
				found = n
				return true
			}
		}
		return false
	})
	return found
}

func isolateNode(node string) func(m plainRequest) deliveryAction {
	return func(m plainRequest) deliveryAction { return deliveryAction{drop: m.from == node || m.to == node} }
}

func (n *plainNode) apply(data string) error { return n.raft.Apply([]byte(data), 0).Error() }

// faultyTransport is the sending side of the network.
type faultyTransport struct {
	*raft.NetworkTransport
	cluster *plainCluster
	sender  string
}

var (
	_ raft.WithPreVote = (*faultyTransport)(nil)
	_ raft.WithClose   = (*faultyTransport)(nil)
)

var errMessageLost = errors.New("lost on the way")

// deliver sends a request by invoking call, unless the delivery rule drops or delays it.
func (f *faultyTransport) deliver(m plainRequest, call func() error) error {
	f.cluster.mu.Lock()
	action := deliveryAction{}
	if f.cluster.deliveryRule != nil {
		action = f.cluster.deliveryRule(m)
	}
	f.cluster.sentCountByType[fmt.Sprintf("%T", m.request)]++
	f.cluster.mu.Unlock()
	switch {
	case action.drop:
		realClock.Sleep(20 * time.Millisecond)
		return errMessageLost
	case action.deliverLateAfter != nil:
		go func() {
			if f.waitOrStop(action.deliverLateAfter) == nil {
				call() //nolint:errcheck // the sender has given up
			}
		}()
		realClock.Sleep(20 * time.Millisecond)
		return errMessageLost
	case action.holdUntil != nil:
		if err := f.waitOrStop(action.holdUntil); err != nil {
			return err
		}
	}
	realClock.Sleep(f.cluster.latency)
	err := call()
	if action.beforeResponse != nil {
		action.beforeResponse()
	}
	if action.holdResponseUntil != nil {
		if err := f.waitOrStop(action.holdResponseUntil); err != nil {
			return err
		}
	}
	return err
}

func (f *faultyTransport) waitOrStop(until <-chan struct{}) error {
	select {
	case <-until:
		return nil
	case <-f.cluster.stoppedCh:
		return errMessageLost
	}
}

// deliverCopy copies the request and response, because Raft reuses them.
func deliverCopy[Q, A any](w *faultyTransport, id raft.ServerID, request *Q, response *A, call func(request *Q, response *A) error) error {
	sent, received := *request, new(A)
	err := w.deliver(plainRequest{w.sender, string(id), &sent}, func() error { return call(&sent, received) })
	if err == nil {
		*response = *received
	}
	return err
}

func (f *faultyTransport) AppendEntries(
	id raft.ServerID, addr raft.ServerAddress, q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse,
) error {
	return deliverCopy(f, id, q, a, func(q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) error {
		return f.NetworkTransport.AppendEntries(id, addr, q, a)
	})
}

func (f *faultyTransport) RequestVote(
	id raft.ServerID, addr raft.ServerAddress, q *raft.RequestVoteRequest, a *raft.RequestVoteResponse,
) error {
	return deliverCopy(f, id, q, a, func(q *raft.RequestVoteRequest, a *raft.RequestVoteResponse) error {
		return f.NetworkTransport.RequestVote(id, addr, q, a)
	})
}

func (f *faultyTransport) RequestPreVote(
	id raft.ServerID, addr raft.ServerAddress, q *raft.RequestPreVoteRequest, a *raft.RequestPreVoteResponse,
) error {
	return deliverCopy(f, id, q, a, func(q *raft.RequestPreVoteRequest, a *raft.RequestPreVoteResponse) error {
		return f.NetworkTransport.RequestPreVote(id, addr, q, a)
	})
}

func (f *faultyTransport) TimeoutNow(
	id raft.ServerID, addr raft.ServerAddress, q *raft.TimeoutNowRequest, a *raft.TimeoutNowResponse,
) error {
	return deliverCopy(f, id, q, a, func(q *raft.TimeoutNowRequest, a *raft.TimeoutNowResponse) error {
		return f.NetworkTransport.TimeoutNow(id, addr, q, a)
	})
}

func (f *faultyTransport) InstallSnapshot(
	id raft.ServerID, addr raft.ServerAddress, q *raft.InstallSnapshotRequest, a *raft.InstallSnapshotResponse, data io.Reader,
) error {
	all, err := io.ReadAll(data)
	if err != nil {
		return err
	}
	return deliverCopy(f, id, q, a, func(q *raft.InstallSnapshotRequest, a *raft.InstallSnapshotResponse) error {
		return f.NetworkTransport.InstallSnapshot(id, addr, q, a, bytes.NewReader(all))
	})
}

// pipeStreamLayer is a raft.StreamLayer whose connections are pipes.
type pipeStreamLayer struct {
	cluster   *plainCluster
	name      string
	acceptCh  chan net.Conn
	closedCh  chan struct{}
	closeOnce sync.Once
}

func (c *plainCluster) listen(name string) *pipeStreamLayer {
	l := &pipeStreamLayer{cluster: c, name: name, acceptCh: make(chan net.Conn), closedCh: make(chan struct{})}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listeners[name] = l
	return l
}

func (l *pipeStreamLayer) Accept() (net.Conn, error) {
	select {
	case conn := <-l.acceptCh:
		return conn, nil
	case <-l.closedCh:
		return nil, net.ErrClosed
	}
}

func (l *pipeStreamLayer) Close() error {
	l.closeOnce.Do(func() { close(l.closedCh) })
	return nil
}

func (l *pipeStreamLayer) Addr() net.Addr { return pipeAddr(l.name) }

func (l *pipeStreamLayer) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	l.cluster.mu.Lock()
	to := l.cluster.listeners[string(addr)]
	l.cluster.mu.Unlock()
	if to == nil {
		return nil, errMessageLost
	}
	mine, theirs := net.Pipe()
	select {
	case to.acceptCh <- theirs:
		l.cluster.mu.Lock()
		l.cluster.conns = append(l.cluster.conns, mine, theirs)
		l.cluster.mu.Unlock()
		return mine, nil
	case <-to.closedCh:
	case <-realClock.After(timeout):
	}
	mine.Close()
	theirs.Close()
	return nil, errMessageLost
}

type pipeAddr string

func (a pipeAddr) Network() string { return "pipe" }
func (a pipeAddr) String() string  { return string(a) }

type recordingFSM struct {
	mu           sync.Mutex
	applied      []appliedEntry
	restoreCount int
}

type appliedEntry struct {
	Index, Term uint64
	Data        string
}

func (r *recordingFSM) Apply(e *raft.Log) any {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied = append(r.applied, appliedEntry{e.Index, e.Term, string(e.Data)})
	return nil
}

func (r *recordingFSM) Snapshot() (raft.FSMSnapshot, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return recordedSnapshot(slices.Clone(r.applied)), nil
}

func (r *recordingFSM) Restore(from io.ReadCloser) error {
	defer from.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.restoreCount++
	return json.NewDecoder(from).Decode(&r.applied)
}

func (r *recordingFSM) appliedEntries() []appliedEntry {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.applied)
}

func (r *recordingFSM) countRestores() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.restoreCount
}

func (r *recordingFSM) hasApplied(data string) bool {
	return slices.ContainsFunc(r.appliedEntries(), func(a appliedEntry) bool { return a.Data == data })
}

type recordedSnapshot []appliedEntry

func (s recordedSnapshot) Persist(to raft.SnapshotSink) error {
	if err := json.NewEncoder(to).Encode([]appliedEntry(s)); err != nil {
		to.Cancel() //nolint:errcheck // keep the original error
		return err
	}
	return to.Close()
}

func (recordedSnapshot) Release() {}
