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
	"lockstep/engine"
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
	DefaultClusterName = "test"
	DefaultEpoch       = 1
)

const (
	pollInterval = 5 * time.Millisecond
	// awaitTimeout is how long to wait for a condition, on the cluster's clock.
	awaitTimeout = time.Minute
)

// Config configures a cluster. The zero Config describes a cluster of three nodes.
type Config struct {
	// NodeCount is the number of nodes, which are called n1, n2, and so on. Zero means three.
	NodeCount int
	// Name overrides the default cluster name. It also replaces "n" as the node name prefix.
	Name string
	// NodePrefix overrides the node name prefix, so that two clusters can have the same Name.
	NodePrefix string
	// ShareNetworkWith, if not nil, is another cluster to share the network and clocks with.
	ShareNetworkWith *Cluster
	// ConfigureNode, if not nil, changes the configuration of each node before each start.
	ConfigureNode func(*nodes.Config)
	// Latency is the one-way latency of the network.
	Latency time.Duration
	// Transport, if set, makes all hosts use TLS and listen on QUIC and TCP, as in production. The
	// default is TCP without TLS. It does not support ShareNetworkWith or RotateCertificate.
	Transport transport.Name
	// Seed seeds the nodes' random number generators.
	Seed uint64
	// SkipInit starts the nodes without creating the cluster.
	SkipInit bool
	// AllowHalts allows nodes to halt without failing the test. Cluster.HaltReasons returns the reasons.
	AllowHalts bool
	// HostProblems, if not nil, returns simulated host problems for a node.
	HostProblems func(name string) health.Problems
	// NewStores returns a node's stores. If it is nil, each node gets new in-memory stores.
	NewStores func(name string) raftwire.Stores
	// WrapNetwork, if not nil, replaces a node's network before each start.
	WrapNetwork func(name string, network transport.Network) transport.Network
	// Clocks is shared by all nodes and the network. It defaults to the system clocks.
	Clocks clocks.Clocks
	// ApplySink, if not nil, receives every entry that any of the nodes applies. The nodes call it
	// concurrently.
	ApplySink replica.ApplySink
	// NewObserver, if not nil, returns the observer of a node.
	NewObserver func(name string) nodes.MetricsObserver
	// AuditLog, if not nil, is the audit log of all nodes. The nodes call it concurrently.
	AuditLog audit.Log
	// TracerProvider, if not nil, receives the spans of all nodes.
	TracerProvider trace.TracerProvider
}

// Cluster is a set of nodes and the network between them. Its methods must be called from the
// test's goroutine.
type Cluster struct {
	t               testing.TB
	cfg             Config
	clocks          clocks.Clocks
	net             *simnet.Net
	rand            *rand.Rand
	nodes           map[string]*testNode
	clientHostCount int
	tlsNet          tlsNetworkState

	mu          sync.Mutex
	haltReasons []string
}

// testNode is a cluster node. Its host and disk persist across restarts.
type testNode struct {
	hostName, nodeID    string
	usesOriginalAddress bool
	initialMemberHosts  []string
	host                *simnet.Host
	store               *memstore.Store
	// maxClusterVersion is nil until SetMaxClusterVersion is called.
	maxClusterVersion *engine.ClusterVersion
	// certificate is nil until RotateCertificate is called.
	certificate atomic.Pointer[lockstepv1.Certificates]

	// These fields belong to the current process. They are nil while the node is not running.
	node      *nodes.Node
	runCtx    context.Context
	cancelRun context.CancelCauseFunc
	exitErrCh chan error
}

// Start starts a cluster. Inside testing/synctest, the test must call Stop before the bubble ends.
// Elsewhere the cluster stops when the test ends.
func Start(tb testing.TB, cfg Config) *Cluster {
	tb.Helper()
	cfg.NodeCount = cmp.Or(cfg.NodeCount, 3)
	network := simnet.DefaultConfig()
	network.Latency = cfg.Latency
	c := &Cluster{
		t: tb, cfg: cfg, clocks: clocks.AllMonotonic(), nodes: make(map[string]*testNode),
		rand: rand.New(rand.NewPCG(cfg.Seed, 0)),
	}
	if cfg.Clocks.Mono != nil {
		c.clocks = cfg.Clocks
	}
	c.net = simnet.New(c.clocks, network)
	if cfg.ShareNetworkWith != nil {
		c.net, c.clocks = cfg.ShareNetworkWith.net, cfg.ShareNetworkWith.clocks
	}
	if cfg.Transport != "" {
		c.setUpTLSNetwork()
	}
	for i := range cfg.NodeCount {
		name := fmt.Sprintf("%s%d", cmp.Or(cfg.NodePrefix, cfg.Name, "n"), i+1)
		c.nodes[name] = &testNode{hostName: name, nodeID: name, host: c.addHost(name, simnet.NodeIdentity(name)), store: memstore.New()}
	}
	tb.Cleanup(c.Stop)
	for _, name := range c.Names() {
		c.nodes[name].initialMemberHosts = c.Names()
		c.StartNode(name)
	}
	if !cfg.SkipInit {
		c.InitClusterAsync(c.Names()[0])
	}
	return c
}

// InitClusterAsync asks a node to create the cluster, like `lockstep init`. It retries in the background until
// the node accepts or rejects the request, or its process stops.
func (c *Cluster) InitClusterAsync(name string) {
	node, running := c.nodes[name].node, c.nodes[name].runCtx
	go func() {
		for running.Err() == nil {
			if problem := node.InitCluster(running); problem == nil || problem.GetCode() == lockstepv1.Code_CODE_MEMBERSHIP_REJECTED {
				return
			}
			select {
			case <-running.Done():
			case <-c.clocks.Mono.After(pollInterval):
			}
		}
	}()
}

// Name returns the name of the cluster.
func (c *Cluster) Name() string { return cmp.Or(c.cfg.Name, DefaultClusterName) }

// Net returns the network, for injecting faults.
func (c *Cluster) Net() *simnet.Net { return c.net }

// Clocks returns the clocks of all nodes. Clients should use them too.
func (c *Cluster) Clocks() clocks.Clocks { return c.clocks }

// Names returns the sorted IDs of all nodes.
func (c *Cluster) Names() []string { return slices.Sorted(maps.Keys(c.nodes)) }

// Address returns the address on which a node listens.
func (c *Cluster) Address(name string) string {
	if host := c.tlsNet.udpHosts[name]; host != nil {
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

// NewClientHost creates a host for a client with the given principal, and returns its network and host name.
func (c *Cluster) NewClientHost(principal string) (network transport.Network, host string) {
	c.clientHostCount++
	host = fmt.Sprintf("client-%s%d", cmp.Or(c.cfg.NodePrefix, c.cfg.Name), c.clientHostCount)
	id := simnet.ClientIdentity(principal)
	return c.newHostNetwork(c.addHost(host, id), id), host
}

// HaltReasons returns the reason for each node halt so far.
func (c *Cluster) HaltReasons() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.haltReasons)
}

// StartNode starts a stopped node from its existing disk.
func (c *Cluster) StartNode(name string) {
	c.t.Helper()
	m := c.nodes[name]
	require.Nil(c.t, m.node, "node %s is still running", name)
	node, err := nodes.New(c.nodeConfig(name), c.nodeDeps(m))
	require.NoError(c.t, err)
	if m.maxClusterVersion != nil {
		node.SetMaxClusterVersion(*m.maxClusterVersion)
	}
	ctx, stop := context.WithCancelCause(context.Background())
	m.node = node
	m.runCtx, m.cancelRun = ctx, stop
	m.exitErrCh = make(chan error, 1)
	go func() { m.exitErrCh <- node.Run(ctx) }()
}

// SetMaxClusterVersion makes a node act like an older release from its next start, before it can raise the cluster version.
func (c *Cluster) SetMaxClusterVersion(name string, v engine.ClusterVersion) {
	c.nodes[name].maxClusterVersion = &v
}

// NodeSpec describes a node added after Start.
type NodeSpec struct {
	// Host is the host name. Node is the node ID, which defaults to Host.
	Host, Node string
	// UsesOriginalAddress makes the node advertise the address of the host named Node, as an unedited clone does.
	UsesOriginalAddress bool
	// Disk is the node's disk. nil means an empty one.
	Disk *memstore.Store
	// InitialMembers is the initial member list, including this node's host. If it is empty, the node waits to
	// be added to a cluster.
	InitialMembers []string
}

// HasNode reports whether a node of this name exists, running or not.
func (c *Cluster) HasNode(name string) bool { return c.nodes[name] != nil }

// PrepareNode adds a node, or reconfigures one that is not running. StartNode then starts it.
func (c *Cluster) PrepareNode(spec NodeSpec) {
	spec.Node, spec.Disk = cmp.Or(spec.Node, spec.Host), cmp.Or(spec.Disk, memstore.New())
	m := c.nodes[spec.Host]
	if m == nil {
		m = &testNode{hostName: spec.Host, nodeID: spec.Node, host: c.addHost(spec.Host, simnet.NodeIdentity(spec.Node))}
		c.nodes[spec.Host] = m
	}
	m.store, m.initialMemberHosts, m.usesOriginalAddress = spec.Disk, spec.InitialMembers, spec.UsesOriginalAddress
}

// RotateCertificate gives a node a new certificate, which it uses for new connections.
func (c *Cluster) RotateCertificate(name, serial string) {
	m, id := c.nodes[name], simnet.NodeIdentity(name)
	id.CertSerial, id.IssuedAt = serial, c.clocks.Wall()
	m.host.SetIdentity(id)
	m.certificate.Store(&lockstepv1.Certificates{Serial: serial, IssuedS: id.IssuedAt.Unix()})
}

// SwapDisk replaces the disk of a node that is not running, and returns the old one. A nil disk
// means an empty one.
func (c *Cluster) SwapDisk(name string, disk *memstore.Store) *memstore.Store {
	c.t.Helper()
	m := c.nodes[name]
	require.Nil(c.t, m.node, "node %s is still running", name)
	disk, m.store = m.store, cmp.Or(disk, memstore.New())
	return disk
}

func (c *Cluster) nodeConfig(name string) nodes.Config {
	m := c.nodes[name]
	cfg := nodes.DefaultConfig()
	cfg.Node = m.nodeID
	cfg.Cluster = c.Name()
	cfg.Epoch = DefaultEpoch
	cfg.Version = "test"
	cfg.ListenAddress, cfg.Address = c.Address(name), c.Address(name)
	cfg.InitialMembers = make(map[string]string)
	for _, host := range m.initialMemberHosts {
		cfg.InitialMembers[c.nodes[host].nodeID] = c.Address(host)
	}
	if m.usesOriginalAddress {
		cfg.Address = c.Address(m.nodeID)
		cfg.InitialMembers[m.nodeID] = cfg.Address
	}
	if c.cfg.ConfigureNode != nil {
		c.cfg.ConfigureNode(&cfg)
	}
	return cfg
}

func (c *Cluster) nodeDeps(m *testNode) nodes.Deps {
	stores := raftStoresOf(m.store)
	if c.cfg.NewStores != nil {
		stores = c.cfg.NewStores(m.hostName)
	}
	var observer nodes.MetricsObserver
	if c.cfg.NewObserver != nil {
		observer = c.cfg.NewObserver(m.hostName)
	}
	var hostProblems func() health.Problems
	if c.cfg.HostProblems != nil {
		hostProblems = func() health.Problems { return c.cfg.HostProblems(m.hostName) }
	}
	network := c.newHostNetwork(m.host, simnet.NodeIdentity(m.nodeID))
	if c.cfg.WrapNetwork != nil {
		network = c.cfg.WrapNetwork(m.hostName, network)
	}
	return nodes.Deps{
		Network:   network,
		Stores:    stores,
		Clocks:    c.clocks,
		Rand:      rand.New(rand.NewPCG(c.rand.Uint64(), c.rand.Uint64())),
		Logger:    newLogger().With("node", m.hostName),
		ApplySink: c.cfg.ApplySink, Observer: observer, AuditLog: c.cfg.AuditLog, TracerProvider: c.cfg.TracerProvider,
		Certificates: m.certificate.Load,
		HostProblems: hostProblems,
		WriteBugReport: func(w io.Writer) error {
			_, err := io.WriteString(w, m.hostName)
			return err
		},
		OnPanic: func(what string) { c.t.Errorf("node %s panicked while handling a request: %s", m.hostName, what) },
		Halt: func(reason error) {
			c.mu.Lock()
			c.haltReasons = append(c.haltReasons, m.hostName+": "+reason.Error())
			c.mu.Unlock()
			if !c.cfg.AllowHalts {
				c.t.Errorf("node %s halted: %s", m.hostName, reason)
			}
			runtime.Goexit()
		},
	}
}

// newLogger writes to standard error if NODES_TEST_LOG is set.
func newLogger() *slog.Logger {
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
		c.UDPNet().Crash(name)
	}
	c.stopNode(name, nodes.ErrSimulatedCrash)
}

// Shutdown stops a node cleanly.
func (c *Cluster) Shutdown(name string) {
	c.t.Helper()
	c.stopNode(name, context.Canceled)
}

// AwaitExit waits until a node stops by itself, and returns its error.
func (c *Cluster) AwaitExit(name string) error {
	c.t.Helper()
	m := c.nodes[name]
	c.Await(name+" to exit", func() bool { return len(m.exitErrCh) > 0 })
	m.cancelRun(nil)
	m.node = nil
	return <-m.exitErrCh
}

func (c *Cluster) stopNode(name string, cause error) {
	c.t.Helper()
	m := c.nodes[name]
	if m.node == nil {
		return
	}
	m.cancelRun(cause)
	if err := <-m.exitErrCh; err != nil && len(c.HaltReasons()) == 0 {
		c.t.Errorf("node %s: %v", name, err)
	}
	m.node, m.runCtx, m.cancelRun, m.exitErrCh = nil, nil, nil, nil
}

// Stop stops all running nodes and closes the connections of all clients.
func (c *Cluster) Stop() {
	c.net.Close()
	for _, name := range c.Names() {
		c.Crash(name)
	}
	for _, network := range c.tlsNet.networks {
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

// AwaitLeader waits until a node is serving as the leader, and returns its name.
func (c *Cluster) AwaitLeader() string {
	c.t.Helper()
	var leader string
	c.Await("a leader", func() bool {
		leader = c.CurrentLeader()
		return leader != ""
	})
	return leader
}

// CurrentLeader returns the leader in the latest term, or "" if no node is leader.
func (c *Cluster) CurrentLeader() string {
	var leader string
	var term uint64
	for _, name := range c.Names() {
		node := c.Node(name)
		if node == nil {
			continue
		}
		if stats := node.Stats(); stats.IsServingAsLeader && stats.Raft.Term > term {
			leader, term = name, stats.Raft.Term
		}
	}
	return leader
}

// Followers returns the running nodes except the leader.
func (c *Cluster) Followers() []string {
	leader := c.AwaitLeader()
	return slices.DeleteFunc(c.Names(), func(name string) bool { return name == leader || c.Node(name) == nil })
}

// Await waits until a condition holds, on the cluster's clock.
func (c *Cluster) Await(what string, condition func() bool) {
	c.t.Helper()
	deadline := c.clocks.Mono.Now().Add(awaitTimeout)
	for !condition() {
		require.True(c.t, c.clocks.Mono.Now().Before(deadline), "timed out waiting for %s", what)
		<-c.clocks.Mono.After(pollInterval)
	}
}
