package world

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/chaos/fault"
	"lockstep/chaos/nemesis"
	"lockstep/chaos/plan"
	"lockstep/chaos/random"
	"lockstep/chaos/workload"
	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/linearizability/history"
	"lockstep/nodes/splitbrain"
	"lockstep/sim/clock"
	"lockstep/sim/disk"
	"lockstep/sim/monitors"
	"lockstep/sim/tunable"
)

// Deps are the dependencies of a World. All fields are required.
type Deps struct {
	// Record receives every event, timestamped with true time.
	Record history.Recorder
	// Clock is the simulation's reference clock.
	Clock *clock.Reference
	// Monitors checks the cluster's internal invariants.
	Monitors *monitors.Checker
	// Logger receives the logs of nodes and clients.
	Logger *slog.Logger
}

// common holds the state shared by all clusters in a run.
type common struct {
	plan plan.Plan
	net  network
	// clusters holds one World per cluster. Most runs have a single cluster.
	clusters []*World
	// record receives events that are not specific to a cluster. transports monitors every process's transport.
	record     history.Recorder
	transports *monitors.Checker
	// resources are the resources that the locks protect. They are outside the cluster.
	resources *workload.Guarded
	board     workload.Memory
	delays    delays
	nemesis   *nemesis.Nemesis
	// healed is closed when fault injection ends. core lists the machines that were healed, and is set
	// before healed is closed.
	healed chan struct{}
	core   nemesis.Core
	// settled is set once the recovery phase has finished.
	settled atomic.Bool
	// The leak check closes closeClients to make the idle clients disconnect, and then closes endClients
	// to let their processes exit.
	closeClients, endClients chan struct{}
	orphans                  orphans
	// standstills counts the calls of standstill.
	standstills atomic.Uint64
	// ops counts the operations of all clients.
	ops atomic.Uint64
	// serials generates unique process and connection IDs for the monitors.
	serials atomic.Uint64

	// mu guards the fields below and the machines. Lock order: a replica's lock comes before mu.
	//
	// The simulator must never wait for a lock that a paused process might hold. To inspect a process, use a
	// lock-free method (nodes.Node.RaftStatus), the applied entries, or a separate goroutine (World.ask).
	mu      sync.Mutex
	clients []*process
	// operator changes the members and the access control list.
	operator *operator
	// movers holds the machines that run range moves in a federation.
	movers []*machine
	// mutexDelays delays goroutines between critical sections.
	mutexDelays mutexDelays
	// cuts records which link directions are currently partitioned.
	cuts map[direction]bool
	// lastEpoch is when a federated cluster last derived its tokens from the wall clock.
	lastEpoch time.Duration
}

// World simulates one cluster and the machines that connect to it. It implements fault.Target and is
// safe for concurrent use.
type World struct {
	*common
	// index and name identify the cluster. deps.Monitors is replaced after data loss, while no node is running.
	index int
	name  string
	deps  Deps

	// mu guards the fields below.
	nodes []*node
	// intruders are nodes outside the cluster.
	intruders []*node
	// configuration is the latest membership seen by any running node.
	configuration map[string]bool // node -> voter
	// These fields are only used in federations. table is the last recorded routing table, backups holds
	// earlier states, and losses counts data loss events.
	table   history.RouteTable
	backups []backup
	losses  int
	// backup is the disk from which the current epoch was restored. saved is the backup's timestamp.
	backup disk.Contents
	saved  time.Time
	// newest is the latest term for which a leader's configuration was seen.
	newest uint64
	// listedAt maps each member in configuration to its address.
	listedAt map[string]string
	// entries is the highest recorded log index, and clusterVersion the version at that index.
	entries        uint64
	clusterVersion engine.ClusterVersion
	// explained lists the split-brain reports that injected faults may cause, without details.
	explained []splitbrain.Finding
}

var _ fault.Target = (*World)(nil)

// New creates the machines for a plan and returns the first cluster's World. It does not start any processes.
func New(p plan.Plan, deps Deps) (*World, error) {
	lowerConstants(&p.Settings.Bounds)
	c := &common{
		plan: p, record: deps.Monitors.Recorder(deps.Record), transports: deps.Monitors,
		resources: workload.NewGuarded(), healed: make(chan struct{}), cuts: make(map[direction]bool),
		closeClients: make(chan struct{}), endClients: make(chan struct{}),
		delays: delays{
			chance: random.New(p.Seed, random.ForDelays, streamIODelays), share: p.Settings.DelayShare, limit: p.Settings.DelayMost,
		},
		mutexDelays: mutexDelays{chance: random.New(p.Seed, random.ForDelays, streamMutexDelays), next: map[uint32]time.Duration{}},
	}
	if p.Settings.Federated() {
		c.record = newDispatcher(c, deps.Record)
	}
	tunable.Tracker = c.orphans.add
	deps.Monitors.SetClock(deps.Clock.Now)
	if err := c.net.build(p); err != nil {
		return nil, err
	}
	var targets []fault.Target
	for i := range p.Settings.Clusters {
		if err := c.addCluster(deps); err != nil {
			return nil, err
		}
		targets = append(targets, c.clusters[i])
	}
	tunable.Delay = c.clusters[0].delayAtMutex
	tunable.CPUTime = c.clusters[0].cpuTime
	c.nemesis = nemesis.New(p, targets[0], c.record, targets[1:]...)
	testprobe.Listen(testprobe.ConfirmAsked, func() { c.nemesis.Happened(fault.EventQuorumCheck, "") })
	return c.clusters[0], c.clusters[0].addOthers()
}

// addCluster creates the nodes of the next cluster.
func (c *common) addCluster(deps Deps) error {
	w := &World{common: c, index: len(c.clusters), name: clusterName, deps: deps, configuration: make(map[string]bool)}
	w.deps.Record = c.record
	if c.plan.Settings.Federated() {
		w.name = plan.ClusterName(w.index)
		w.deps.Record = history.ClusterRecorder{Cluster: w.name, Next: c.record}
		w.deps.Monitors = deps.Monitors.Another()
	}
	c.clusters = append(c.clusters, w)
	var names []string
	for _, n := range c.plan.Settings.NodesOf(w.index) {
		made, err := w.newNode(n.Name, uint64(len(c.allNodes())))
		if err != nil {
			return err
		}
		w.nodes = append(w.nodes, made)
		names = append(names, n.Name)
		if n.Role == plan.Voter {
			w.configuration[n.Name] = true
			made.members = c.plan.ClusterAt(w.index).Voters
		}
	}
	w.deps.Monitors.SetNodes(names)
	return nil
}

// addOthers creates the machines outside the clusters. Each client is configured with one cluster's addresses.
func (w *World) addOthers() (err error) {
	for i, name := range w.plan.Intruders() {
		made, err := w.newNode(name, uint64(len(w.allNodes())+i))
		if err != nil {
			return err
		}
		made.intruder = true
		w.intruders = append(w.intruders, made)
	}
	for i, name := range w.plan.Clients() {
		made, err := w.clusters[i%len(w.clusters)].newClient(name, fault.PrincipalOf(name, w.plan.Settings.Principals), uint64(i))
		if err != nil {
			return err
		}
		w.clients = append(w.clients, made)
	}
	w.operator, err = w.newOperator()
	return errors.Join(err, w.addMovers())
}

// allNodes returns the nodes of all clusters.
func (c *common) allNodes() (all []*node) {
	for _, w := range c.clusters {
		all = append(all, w.nodes...)
	}
	return all
}

// Capabilities implements fault.Target. The simulator supports all faults, although some require a
// specific transport and intruders are not available in federations.
func (w *World) Capabilities() fault.Capabilities {
	can := w.plan.Settings.Transport.Can()
	if w.plan.Settings.Federated() {
		return can &^ fault.CanIntrude
	}
	return can &^ fault.CanFederate
}

// Now implements fault.Time.
func (w *World) Now() time.Duration { return w.deps.Clock.Now() }

// Wait implements fault.Time.
func (w *World) Wait(ctx context.Context, until time.Duration) error {
	left := until - w.Now()
	if left <= 0 {
		return context.Cause(ctx)
	}
	timer := clockwork.NewRealClock().NewTimer(left)
	defer timer.Stop()
	select {
	case <-timer.Chan():
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (w *World) node(name string) (*node, error) {
	for _, n := range slices.Concat(w.nodes, w.intruders) {
		if n.name == name {
			return n, nil
		}
	}
	return nil, fmt.Errorf("%w: %s", fault.ErrUnknownName, name)
}

func (w *World) client(name string) (*process, error) {
	i := slices.IndexFunc(w.clients, func(c *process) bool { return c.name == name })
	if i < 0 {
		return nil, fmt.Errorf("%w: %s", fault.ErrUnknownName, name)
	}
	return w.clients[i], nil
}

// hosts returns the names of all machines.
func (w *World) hosts() []string {
	var names []string
	for _, n := range slices.Concat(w.allNodes(), w.intruders) {
		names = append(names, n.name)
	}
	for _, c := range w.clients {
		names = append(names, c.name)
	}
	return names
}

// recordProcess records that a process started or ended.
func (w *World) recordProcess(name string, fate history.ProcessTransition, reason string) {
	w.deps.Record.Record(history.Process{Name: name, Transition: fate, Reason: reason})
}
