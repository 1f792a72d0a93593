package nodestest

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/trace"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes"
	"lockstep/nodes/audit"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/group/replica"
	"lockstep/transport"
	"lockstep/transport/clocks"
	"lockstep/transport/simnet"
)

// Name and Epoch are the default name and epoch of a test cluster.
const (
	Name  = "test"
	Epoch = 1
)

const (
	// poll is how often a condition is checked.
	poll = 5 * time.Millisecond
	// awaitTimeout is how long to wait for a condition, on the cluster's clock.
	awaitTimeout = time.Minute
)

// Config configures a cluster. The zero Config describes a cluster of three nodes.
type Config struct {
	// Nodes is the number of nodes, which are called n1, n2, and so on. Zero means three.
	Nodes int
	// Name overrides the default cluster name. It also replaces "n" as the node name prefix.
	Name string
	// NodePrefix overrides the node name prefix, so that two clusters can have the same Name.
	NodePrefix string
	// Beside, if not nil, is another cluster to share the network and clocks with.
	Beside *Cluster
	// Tune, if not nil, changes the configuration of each node before each start.
	Tune func(*nodes.Config)
	// Latency is the one-way latency of the network.
	Latency time.Duration
	// Transport, if set, makes all hosts use TLS and listen on QUIC and TCP, as in production. The
	// default is TCP without TLS. It does not support Beside or Certify.
	Transport transport.Name
	// Seed seeds the nodes' random number generators.
	Seed uint64
	// SkipInit starts the nodes without creating the cluster.
	SkipInit bool
	// Halts allows nodes to halt without failing the test. Cluster.Halts returns the reasons.
	Halts bool
	// HostProblems, if not nil, returns simulated host problems for a node.
	HostProblems func(name string) health.Problems
	// Stores returns a node's stores. If it is nil, each node gets new in-memory stores.
	Stores func(name string) raftwire.Stores
	// WrapNetwork, if not nil, replaces a node's network before each start.
	WrapNetwork func(name string, network transport.Network) transport.Network
	// Clocks is shared by all nodes and the network. It defaults to the system clocks.
	Clocks clocks.Clocks
	// Applied, if not nil, receives every entry that any of the nodes applies. The nodes call it
	// concurrently.
	Applied replica.Sink
	// Observer, if not nil, returns the observer of a node.
	Observer func(name string) nodes.Observer
	// Audit, if not nil, is the audit log of all nodes. The nodes call it concurrently.
	Audit audit.Log
	// Tracing, if not nil, receives the spans of all nodes.
	Tracing trace.TracerProvider
}

// Cluster is a set of nodes and the network between them. Its methods must be called from the
// test's goroutine.
type Cluster struct {
	t       testing.TB
	cfg     Config
	clocks  clocks.Clocks
	net     *simnet.Net
	rand    *rand.Rand
	nodes   map[string]*member
	hosts   int
	secured secured

	mu    sync.Mutex
	halts []string
}

// member is a cluster node. Its host and disk persist across restarts.
type member struct {
	// name is the name of the host. id is the node ID that the process uses.
	name, id string
	// keepsAddress is Extra.KeepsAddress.
	keepsAddress bool
	// list names the hosts in the node's initial member list.
	list  []string
	host  *simnet.Host
	store *memstore.Store
	// certificate is nil until Certify is called.
	certificate atomic.Pointer[lockstepv1.Certificates]

	// These fields belong to the current process. They are nil while the node is not running.
	node    *nodes.Node
	running context.Context
	stop    context.CancelCauseFunc
	done    chan error
}

// Start starts a cluster. Inside testing/synctest, the test must call Stop before the bubble ends.
// Elsewhere the cluster stops when the test ends.
func Start(tb testing.TB, cfg Config) *Cluster {
	tb.Helper()
	cfg.Nodes = cmp.Or(cfg.Nodes, 3)
	network := simnet.DefaultConfig()
	network.Latency = cfg.Latency
	c := &Cluster{
		t: tb, cfg: cfg, clocks: clocks.Steady(), nodes: make(map[string]*member),
		rand: rand.New(rand.NewPCG(cfg.Seed, 0)),
	}
	if cfg.Clocks.Mono != nil {
		c.clocks = cfg.Clocks
	}
	c.net = simnet.New(c.clocks, network)
	if cfg.Beside != nil {
		c.net, c.clocks = cfg.Beside.net, cfg.Beside.clocks
	}
	if cfg.Transport != "" {
		c.secure()
	}
	for i := range cfg.Nodes {
		name := fmt.Sprintf("%s%d", cmp.Or(cfg.NodePrefix, cfg.Name, "n"), i+1)
		c.nodes[name] = &member{name: name, id: name, host: c.addHost(name, simnet.AsNode(name)), store: memstore.New()}
	}
	tb.Cleanup(c.Stop)
	for _, name := range c.Names() {
		c.nodes[name].list = c.Names()
		c.Restart(name)
	}
	if !cfg.SkipInit {
		c.StartInit(c.Names()[0])
	}
	return c
}

// StartInit asks a node to create the cluster, like `lockstep init`. It retries in the background until
// the node accepts or rejects the request, or its process stops.
func (c *Cluster) StartInit(name string) {
	node, running := c.nodes[name].node, c.nodes[name].running
	go func() {
		for running.Err() == nil {
			if problem := node.InitCluster(running); problem == nil || problem.GetCode() == lockstepv1.Code_CODE_MEMBERSHIP_REJECTED {
				return
			}
			select {
			case <-running.Done():
			case <-c.clocks.Mono.After(poll):
			}
		}
	}()
}

// Name returns the name of the cluster.
func (c *Cluster) Name() string { return cmp.Or(c.cfg.Name, Name) }

// Net returns the network, for injecting faults.
func (c *Cluster) Net() *simnet.Net { return c.net }

// Clocks returns the clocks of all nodes. Clients should use them too.
func (c *Cluster) Clocks() clocks.Clocks { return c.clocks }

// Names returns the sorted IDs of all nodes.
func (c *Cluster) Names() []string { return slices.Sorted(maps.Keys(c.nodes)) }

// Address returns the address on which a node listens.
func (c *Cluster) Address(name string) string {
	if host := c.secured.hosts[name]; host != nil {
		return host.Address(1)
	}
	return name + ":1"
}

// Addresses returns the addresses on which the nodes listen.
func (c *Cluster) Addresses() []string {
	var addresses []string
	for _, name := range c.Names() {
		addresses = append(addresses, c.Address(name))
	}
	return addresses
}

// Node returns a node's current process, or nil if the node is not running.
func (c *Cluster) Node(name string) *nodes.Node { return c.nodes[name].node }

// Store returns a node's disk.
func (c *Cluster) Store(name string) *memstore.Store { return c.nodes[name].store }

// Client creates a host for a client with the given principal, and returns its network and host name.
func (c *Cluster) Client(principal string) (network transport.Network, host string) {
	c.hosts++
	host = fmt.Sprintf("client-%s%d", cmp.Or(c.cfg.NodePrefix, c.cfg.Name), c.hosts)
	who := simnet.AsClient(principal)
	return c.network(c.addHost(host, who), who), host
}

// Halts returns the reason for each node halt so far.
func (c *Cluster) Halts() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.halts)
}

// Restart starts a stopped node from its existing disk.
func (c *Cluster) Restart(name string) {
	c.t.Helper()
	m := c.nodes[name]
	require.Nil(c.t, m.node, "node %s is still running", name)
	node, err := nodes.New(c.config(name), c.deps(m))
	require.NoError(c.t, err)
	ctx, stop := context.WithCancelCause(context.Background())
	m.node = node
	m.running, m.stop = ctx, stop
	m.done = make(chan error, 1)
	go func() { m.done <- node.Run(ctx) }()
}

// Extra describes a node added after Start.
type Extra struct {
	// Host is the host name. Node is the node ID, which defaults to Host.
	Host, Node string
	// KeepsAddress makes the node advertise the address of the host named Node, as an unedited clone does.
	KeepsAddress bool
	// Disk is the node's disk. nil means an empty one.
	Disk *memstore.Store
	// Members is the initial member list, including this node's host. If it is empty, the node waits to
	// be added to a cluster.
	Members []string
}

// Has reports whether a node of this name exists, running or not.
func (c *Cluster) Has(name string) bool { return c.nodes[name] != nil }

// Prepare adds a node, or reconfigures one that is not running. Restart then starts it.
func (c *Cluster) Prepare(e Extra) {
	e.Node, e.Disk = cmp.Or(e.Node, e.Host), cmp.Or(e.Disk, memstore.New())
	m := c.nodes[e.Host]
	if m == nil {
		m = &member{name: e.Host, id: e.Node, host: c.addHost(e.Host, simnet.AsNode(e.Node))}
		c.nodes[e.Host] = m
	}
	m.store, m.list, m.keepsAddress = e.Disk, e.Members, e.KeepsAddress
}

// Certify gives a node a new certificate, which it uses for new connections.
func (c *Cluster) Certify(name, serial string) {
	m, who := c.nodes[name], simnet.AsNode(name)
	who.Serial, who.Issued = serial, c.clocks.Wall()
	m.host.Become(who)
	m.certificate.Store(&lockstepv1.Certificates{Serial: serial, IssuedS: who.Issued.Unix()})
}

// Exchange replaces the disk of a node that is not running, and returns the old one. A nil disk
// means an empty one.
func (c *Cluster) Exchange(name string, disk *memstore.Store) *memstore.Store {
	c.t.Helper()
	m := c.nodes[name]
	require.Nil(c.t, m.node, "node %s is still running", name)
	disk, m.store = m.store, cmp.Or(disk, memstore.New())
	return disk
}

func (c *Cluster) config(name string) nodes.Config {
	m := c.nodes[name]
	cfg := nodes.DefaultConfig()
	cfg.Node = m.id
	cfg.Cluster = c.Name()
	cfg.Epoch = Epoch
	cfg.Version = "test"
	cfg.Listen, cfg.Address = c.Address(name), c.Address(name)
	cfg.Members = make(map[string]string)
	for _, host := range m.list {
		cfg.Members[c.nodes[host].id] = c.Address(host)
	}
	if m.keepsAddress {
		cfg.Address = c.Address(m.id)
		cfg.Members[m.id] = cfg.Address
	}
	if c.cfg.Tune != nil {
		c.cfg.Tune(&cfg)
	}
	return cfg
}

func (c *Cluster) deps(m *member) nodes.Deps {
	stores := storesOf(m.store)
	if c.cfg.Stores != nil {
		stores = c.cfg.Stores(m.name)
	}
	var observer nodes.Observer
	if c.cfg.Observer != nil {
		observer = c.cfg.Observer(m.name)
	}
	var hostProblems func() health.Problems
	if c.cfg.HostProblems != nil {
		hostProblems = func() health.Problems { return c.cfg.HostProblems(m.name) }
	}
	network := c.network(m.host, simnet.AsNode(m.id))
	if c.cfg.WrapNetwork != nil {
		network = c.cfg.WrapNetwork(m.name, network)
	}
	return nodes.Deps{
		Network: network,
		Stores:  stores,
		Clocks:  c.clocks,
		Rand:    rand.New(rand.NewPCG(c.rand.Uint64(), c.rand.Uint64())),
		Logger:  logger().With("node", m.name),
		Applied: c.cfg.Applied, Observer: observer, Audit: c.cfg.Audit, Tracing: c.cfg.Tracing, Certificates: m.certificate.Load,
		HostProblems: hostProblems,
		Report: func(w io.Writer) error {
			_, err := io.WriteString(w, m.name)
			return err
		},
		Bug: func(what string) { c.t.Errorf("node %s panicked while handling a request: %s", m.name, what) },
		Halt: func(reason error) {
			c.mu.Lock()
			c.halts = append(c.halts, m.name+": "+reason.Error())
			c.mu.Unlock()
			if !c.cfg.Halts {
				c.t.Errorf("node %s halted: %s", m.name, reason)
			}
			runtime.Goexit()
		},
	}
}

// logger writes to standard error if NODES_TEST_LOG is set.
func logger() *slog.Logger {
	if os.Getenv("NODES_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// Crash kills a node without transferring leadership and drops its outgoing traffic. Its disk is preserved.
func (c *Cluster) Crash(name string) {
	c.t.Helper()
	c.net.Crash(name)
	if c.cfg.Transport != "" {
		c.UDP().Crash(name)
	}
	c.end(name, nodes.ErrAborted)
}

// Shutdown stops a node cleanly.
func (c *Cluster) Shutdown(name string) {
	c.t.Helper()
	c.end(name, context.Canceled)
}

// AwaitExit waits until a node stops by itself, and returns its error.
func (c *Cluster) AwaitExit(name string) error {
	c.t.Helper()
	m := c.nodes[name]
	c.Await(name+" to exit", func() bool { return len(m.done) > 0 })
	m.stop(nil)
	m.node = nil
	return <-m.done
}

func (c *Cluster) end(name string, cause error) {
	c.t.Helper()
	m := c.nodes[name]
	if m.node == nil {
		return
	}
	m.stop(cause)
	if err := <-m.done; err != nil && len(c.Halts()) == 0 {
		c.t.Errorf("node %s: %v", name, err)
	}
	m.node, m.running, m.stop, m.done = nil, nil, nil, nil
}

// Stop stops all running nodes and closes the connections of all clients.
func (c *Cluster) Stop() {
	c.net.Close()
	for _, name := range c.Names() {
		c.Crash(name)
	}
	for _, network := range c.secured.networks {
		_ = network.Close() // the sockets are already gone
	}
}

// Isolate disconnects a node from all other nodes. Clients can still reach it.
func (c *Cluster) Isolate(name string) {
	for _, other := range c.Names() {
		if other != name {
			c.net.Partition(name, other)
		}
	}
}

// Leader waits until a node is serving as the leader, and returns its name.
func (c *Cluster) Leader() string {
	c.t.Helper()
	var leader string
	c.Await("a leader", func() bool {
		leader = c.Leading()
		return leader != ""
	})
	return leader
}

// Leading returns the leader in the latest term, or "" if no node is leader.
func (c *Cluster) Leading() string {
	var leader string
	var term uint64
	for _, name := range c.Names() {
		node := c.Node(name)
		if node == nil {
			continue
		}
		if stats := node.Stats(); stats.Serving && stats.Raft.Term > term {
			leader, term = name, stats.Raft.Term
		}
	}
	return leader
}

// Followers returns the running nodes except the leader.
func (c *Cluster) Followers() []string {
	leader := c.Leader()
	return slices.DeleteFunc(c.Names(), func(name string) bool { return name == leader || c.Node(name) == nil })
}

// Await waits until a condition holds, on the cluster's clock.
func (c *Cluster) Await(what string, condition func() bool) {
	c.t.Helper()
	give := c.clocks.Mono.Now().Add(awaitTimeout)
	for !condition() {
		require.True(c.t, c.clocks.Mono.Now().Before(give), "timed out waiting for %s", what)
		<-c.clocks.Mono.After(poll)
	}
}
