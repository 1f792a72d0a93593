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

// mono is the system clock, which synctest virtualizes.
var mono = clockwork.NewRealClock()

// plain is a cluster that runs hashicorp/raft without our workarounds, using the stock NetworkTransport over
// pipes and simulated disks. A rule function controls the delivery of each request.
type plain struct {
	t       *testing.T
	nodes   map[string]*plainNode
	tune    func(*raft.Config)
	wrap    func(raft.Transport) raft.Transport
	stopped chan struct{}
	// latency is the duration of each request. Without it, virtual time would not advance while
	// Raft retries immediately.
	latency time.Duration

	mu        sync.Mutex
	rule      func(m message) deliveryRule
	listeners map[string]*pipes
	sent      map[string]int
	conns     []net.Conn
}

// message is a request in flight.
type message struct {
	from, to string
	request  any
}

func (m message) heartbeat() bool {
	a, ok := m.request.(*raft.AppendEntriesRequest)
	return ok && len(a.Entries) == 0 && a.PrevLogEntry == 0 && a.LeaderCommitIndex == 0
}

func (m message) append() bool {
	_, ok := m.request.(*raft.AppendEntriesRequest)
	return ok && !m.heartbeat()
}

// deliveryRule controls the delivery of a request. The zero value delivers it normally.
type deliveryRule struct {
	// lost drops the request.
	lost bool
	// held, if set, delays the request until the channel is closed, while the sender waits.
	held <-chan struct{}
	// late, if set, delays the request until the channel is closed, after the sender has given up.
	late <-chan struct{}
	// responseHeld, if set, delays the response until the channel is closed.
	responseHeld <-chan struct{}
	// then is called just before the response is delivered.
	then func()
}

// plainNode is one node; its disk outlives its process.
type plainNode struct {
	name string
	c    *plain
	disk *disk.Disk

	life  *disk.Life
	raft  *raft.Raft
	trans *raft.NetworkTransport
	fsm   *recorder
	log   raft.LogStore
}

func newPlain(t *testing.T, size int) *plain {
	t.Helper()
	c := &plain{
		t: t, nodes: make(map[string]*plainNode), stopped: make(chan struct{}),
		listeners: make(map[string]*pipes), sent: make(map[string]int),
		wrap: func(t raft.Transport) raft.Transport { return t },
	}
	for i := range size {
		name := fmt.Sprintf("n%d", i+1)
		d, err := disk.New(disk.Config{}, mono, rand.New(rand.NewPCG(1, uint64(i))))
		require.NoError(t, err)
		c.nodes[name] = &plainNode{name: name, c: c, disk: d}
	}
	return c
}

// start starts all nodes and makes n1 the first leader.
func (c *plain) start() {
	c.t.Helper()
	c.startUnder(func(m message) deliveryRule { return deliveryRule{lost: m.from != "n1" && len(c.nodes) > 1} })
	c.setRule(nil)
	require.NoError(c.t, c.nodes["n1"].raft.Barrier(0).Error())
}

// startUnder starts all nodes with the given delivery rule, which must allow n1 to become the leader.
func (c *plain) startUnder(rule func(m message) deliveryRule) {
	c.t.Helper()
	c.setRule(rule)
	for _, n := range c.all() {
		n.start()
	}
	var first raft.Configuration
	for _, n := range c.all() {
		first.Servers = append(first.Servers, raft.Server{ID: raft.ServerID(n.name), Address: raft.ServerAddress(n.name)})
	}
	require.NoError(c.t, c.nodes["n1"].raft.BootstrapCluster(first).Error())
	c.until("n1 leads", func() bool { return c.nodes["n1"].isLeader() })
}

// stop stops all nodes and discards delayed requests.
func (c *plain) stop() {
	close(c.stopped)
	for _, n := range c.all() {
		n.stop()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		conn.Close() // the transport does not close its connections
	}
}

func (c *plain) all() []*plainNode {
	var all []*plainNode
	for _, n := range c.nodes {
		all = append(all, n)
	}
	slices.SortFunc(all, func(a, b *plainNode) int { return int(a.name[1]) - int(b.name[1]) })
	return all
}

func (c *plain) setRule(rule func(m message) deliveryRule) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rule = rule
}

func (c *plain) count(kind string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sent[kind]
}

func (c *plain) until(what string, condition func() bool) {
	c.t.Helper()
	for range 12000 {
		if condition() {
			return
		}
		mono.Sleep(10 * time.Millisecond)
	}
	require.FailNow(c.t, "waited two minutes until "+what)
}

// logger prints Raft's log if EDGES_LOG is set.
func logger(name string) hclog.Logger {
	if os.Getenv("EDGES_LOG") == "" {
		return hclog.NewNullLogger()
	}
	return hclog.New(&hclog.LoggerOptions{Name: name, Level: hclog.Debug, Output: os.Stderr})
}

func (n *plainNode) start() {
	t := n.c.t
	t.Helper()
	var err error
	n.life, err = n.disk.Open(disk.Process{})
	require.NoError(t, err)
	n.startOn(n.life.Stores())
}

// startHidden starts the node. If hidden is set, the log store is wrapped so that it only implements
// raft.LogStore.
func (n *plainNode) startHidden(hidden bool) {
	t := n.c.t
	t.Helper()
	var err error
	n.life, err = n.disk.Open(disk.Process{})
	require.NoError(t, err)
	stores := n.life.Stores()
	if hidden {
		stores.Log = struct{ raft.LogStore }{stores.Log}
	}
	n.startOn(stores)
}

// restart starts the node again on the same disk.
func (n *plainNode) restart() {
	n.c.t.Helper()
	n.stop()
	n.start()
}

func (n *plainNode) startOn(stores raftwire.Stores) {
	t := n.c.t
	t.Helper()
	cfg := raft.DefaultConfig()
	cfg.LocalID = raft.ServerID(n.name)
	cfg.Logger = logger(n.name)
	cfg.TrailingLogs = 5
	if n.c.tune != nil {
		n.c.tune(cfg)
	}
	n.log = stores.Log
	n.fsm = new(recorder)
	n.trans = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: n.c.listen(n.name), MaxPool: 3, MaxRPCsInFlight: 1, Timeout: 10 * time.Second, Logger: logger(n.name),
	})
	var err error
	n.raft, err = raft.NewRaft(cfg, n.fsm, stores.Log, stores.Stable, stores.Snapshots, n.c.wrap(&wire{n.trans, n.c, n.name}))
	require.NoError(t, err)
}

func (n *plainNode) stop() {
	if n.raft == nil {
		return
	}
	n.raft.Shutdown().Error() //nolint:errcheck // the test is over
	n.trans.Close()
	n.life.Close()
	n.raft = nil
}

func (n *plainNode) isLeader() bool { return n.raft.State() == raft.Leader }

// leaderOf waits until one of the nodes is a leader that can commit.
func (c *plain) leaderOf(nodes ...*plainNode) (found *plainNode) {
	c.t.Helper()
	c.until("a leader is elected", func() bool {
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

// without returns a rule that isolates a node.
func without(node string) func(m message) deliveryRule {
	return func(m message) deliveryRule { return deliveryRule{lost: m.from == node || m.to == node} }
}

// apply proposes data at the node.
func (n *plainNode) apply(data string) error { return n.raft.Apply([]byte(data), 0).Error() }

// wire is the sending side of the network.
type wire struct {
	*raft.NetworkTransport
	c    *plain
	from string
}

var (
	_ raft.WithPreVote = (*wire)(nil)
	_ raft.WithClose   = (*wire)(nil)
)

var errLost = errors.New("lost on the way")

// pass sends a request by invoking call, unless the delivery rule drops or delays it.
func (w *wire) pass(m message, call func() error) error {
	w.c.mu.Lock()
	f := deliveryRule{}
	if w.c.rule != nil {
		f = w.c.rule(m)
	}
	w.c.sent[fmt.Sprintf("%T", m.request)]++
	w.c.mu.Unlock()
	switch {
	case f.lost:
		mono.Sleep(20 * time.Millisecond)
		return errLost
	case f.late != nil:
		go func() {
			if w.wait(f.late) == nil {
				call() //nolint:errcheck // the sender has given up
			}
		}()
		mono.Sleep(20 * time.Millisecond)
		return errLost
	case f.held != nil:
		if err := w.wait(f.held); err != nil {
			return err
		}
	}
	mono.Sleep(w.c.latency)
	err := call()
	if f.then != nil {
		f.then()
	}
	if f.responseHeld != nil {
		if err := w.wait(f.responseHeld); err != nil {
			return err
		}
	}
	return err
}

func (w *wire) wait(until <-chan struct{}) error {
	select {
	case <-until:
		return nil
	case <-w.c.stopped:
		return errLost
	}
}

// exchange copies the request and response, because Raft reuses them.
func exchange[Q, A any](w *wire, id raft.ServerID, request *Q, response *A, call func(request *Q, response *A) error) error {
	sent, received := *request, new(A)
	err := w.pass(message{w.from, string(id), &sent}, func() error { return call(&sent, received) })
	if err == nil {
		*response = *received
	}
	return err
}

func (w *wire) AppendEntries(id raft.ServerID, at raft.ServerAddress, q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) error {
	return exchange(w, id, q, a, func(q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) error {
		return w.NetworkTransport.AppendEntries(id, at, q, a)
	})
}

func (w *wire) RequestVote(id raft.ServerID, at raft.ServerAddress, q *raft.RequestVoteRequest, a *raft.RequestVoteResponse) error {
	return exchange(w, id, q, a, func(q *raft.RequestVoteRequest, a *raft.RequestVoteResponse) error {
		return w.NetworkTransport.RequestVote(id, at, q, a)
	})
}

func (w *wire) RequestPreVote(
	id raft.ServerID, at raft.ServerAddress, q *raft.RequestPreVoteRequest, a *raft.RequestPreVoteResponse,
) error {
	return exchange(w, id, q, a, func(q *raft.RequestPreVoteRequest, a *raft.RequestPreVoteResponse) error {
		return w.NetworkTransport.RequestPreVote(id, at, q, a)
	})
}

func (w *wire) TimeoutNow(id raft.ServerID, at raft.ServerAddress, q *raft.TimeoutNowRequest, a *raft.TimeoutNowResponse) error {
	return exchange(w, id, q, a, func(q *raft.TimeoutNowRequest, a *raft.TimeoutNowResponse) error {
		return w.NetworkTransport.TimeoutNow(id, at, q, a)
	})
}

func (w *wire) InstallSnapshot(
	id raft.ServerID, at raft.ServerAddress, q *raft.InstallSnapshotRequest, a *raft.InstallSnapshotResponse, data io.Reader,
) error {
	all, err := io.ReadAll(data)
	if err != nil {
		return err
	}
	return exchange(w, id, q, a, func(q *raft.InstallSnapshotRequest, a *raft.InstallSnapshotResponse) error {
		return w.NetworkTransport.InstallSnapshot(id, at, q, a, bytes.NewReader(all))
	})
}

// pipes is a raft.StreamLayer whose connections are pipes.
type pipes struct {
	c        *plain
	name     string
	incoming chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

func (c *plain) listen(name string) *pipes {
	l := &pipes{c: c, name: name, incoming: make(chan net.Conn), closed: make(chan struct{})}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listeners[name] = l
	return l
}

func (l *pipes) Accept() (net.Conn, error) {
	select {
	case conn := <-l.incoming:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipes) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipes) Addr() net.Addr { return pipeAddr(l.name) }

func (l *pipes) Dial(at raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	l.c.mu.Lock()
	to := l.c.listeners[string(at)]
	l.c.mu.Unlock()
	if to == nil {
		return nil, errLost
	}
	mine, theirs := net.Pipe()
	select {
	case to.incoming <- theirs:
		l.c.mu.Lock()
		l.c.conns = append(l.c.conns, mine, theirs)
		l.c.mu.Unlock()
		return mine, nil
	case <-to.closed:
	case <-mono.After(timeout):
	}
	mine.Close()
	theirs.Close()
	return nil, errLost
}

type pipeAddr string

func (a pipeAddr) Network() string { return "pipe" }
func (a pipeAddr) String() string  { return string(a) }

// recorder is a state machine that records the applied entries.
type recorder struct {
	mu       sync.Mutex
	applied  []applied
	restores int
}

type applied struct {
	Index, Term uint64
	Data        string
}

func (r *recorder) Apply(e *raft.Log) any {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied = append(r.applied, applied{e.Index, e.Term, string(e.Data)})
	return nil
}

func (r *recorder) Snapshot() (raft.FSMSnapshot, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return recorded(slices.Clone(r.applied)), nil
}

func (r *recorder) Restore(from io.ReadCloser) error {
	defer from.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.restores++
	return json.NewDecoder(from).Decode(&r.applied)
}

func (r *recorder) all() []applied {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.applied)
}

func (r *recorder) restored() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.restores
}

func (r *recorder) has(data string) bool {
	return slices.ContainsFunc(r.all(), func(a applied) bool { return a.Data == data })
}

type recorded []applied

func (s recorded) Persist(to raft.SnapshotSink) error {
	if err := json.NewEncoder(to).Encode([]applied(s)); err != nil {
		to.Cancel() //nolint:errcheck // keep the original error
		return err
	}
	return to.Close()
}

func (recorded) Release() {}
