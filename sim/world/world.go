package world

import (
	"context"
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
	"lockstep/internal/probe"
	"lockstep/linearizability/history"
	"lockstep/nodes/splitbrain"
	"lockstep/sim/clock"
	"lockstep/sim/disk"
	"lockstep/sim/inside"
	"lockstep/sim/tunable"
)

// Deps are the dependencies of a World. All fields are required.
type Deps struct {
	// Record records every event, with world time.
	Record history.Recorder
	// Clock is the world's time.
	Clock *clock.True
	// Inside checks what only the inside of the cluster shows.
	Inside *inside.Checker
	// Logger receives the logs of nodes and clients.
	Logger *slog.Logger
}

// World holds the machines of one run. Its exported methods implement fault.Target, and may be
// called from any goroutine.
type World struct {
	plan plan.Plan
	deps Deps
	net  network
	// resources are the resources that the locks protect. They are outside the cluster.
	resources *workload.Guarded
	board     workload.Memory
	delays    delays
	nemesis   *nemesis.Nemesis
	// healed is closed at the end of the safety phase. core is set before that.
	healed chan struct{}
	core   nemesis.Core
	// closeClients and then endClients are closed when the census has seen the idle client processes.
	closeClients, endClients chan struct{}
	orphans                  orphans
	// standstills counts the calls of standstill.
	standstills atomic.Uint64
	// ops counts the operations of all clients.
	ops atomic.Uint64
	// serials numbers processes and connections for the monitors.
	serials atomic.Uint64

	// mu guards the fields below and the machines. It may be acquired while a replica's lock is
	// held, but not the other way round. With or without mu, the world never waits for a lock that
	// a paused process may hold. It reads a process's state without locks (nodes.Node.RaftStatus), gets
	// it from the applied entries, or asks on a goroutine that may never return (World.ask).
	mu    sync.Mutex
	nodes []*node
	// intruders are nodes outside the cluster.
	intruders []*node
	clients   []*process
	// operator changes the members and the access control list.
	operator *operator
	// configuration is the latest one that any running node knew.
	configuration map[string]bool // node -> voter
	// cuts are the one-way links that are cut.
	cuts map[direction]bool
	// backup is the disk with the state from which the last epoch began, and saved when that state was saved.
	backup disk.Contents
	saved  time.Time
	// newest is the latest term for which a leader's configuration was seen.
	newest uint64
	// listedAt has the address of each member of configuration.
	listedAt map[string]string
	// entries is the highest recorded log index, and clusterVersion the version at that index.
	entries        uint64
	clusterVersion engine.ClusterVersion
	// explained holds the reports of split brains that a fault may have caused, without their details.
	explained []splitbrain.Finding
}

var _ fault.Target = (*World)(nil)

// New creates the machines of a plan. It starts no process.
func New(p plan.Plan, deps Deps) (*World, error) {
	lowerConstants(&p.Settings.Bounds)
	w := &World{
		plan: p, deps: deps,
		resources: workload.NewGuarded(), healed: make(chan struct{}),
		closeClients: make(chan struct{}), endClients: make(chan struct{}),
		delays:        delays{chance: random.New(p.Seed, random.ForDelays, 0), share: p.Settings.DelayShare, limit: p.Settings.DelayMost},
		configuration: make(map[string]bool), cuts: make(map[direction]bool),
	}
	tunable.Tracker = w.orphans.add
	w.nemesis = nemesis.New(p, w, deps.Record)
	probe.Listen(probe.ConfirmAsked, func() { w.nemesis.Happened(fault.EventQuorumCheck, "") })
	err := w.net.build(p)
	if err != nil {
		return nil, err
	}
	var names []string
	for i, n := range p.Settings.Nodes() {
		made, err := w.newNode(n.Name, uint64(i))
		if err != nil {
			return nil, err
		}
		w.nodes = append(w.nodes, made)
		names = append(names, n.Name)
		if n.Role == plan.Voter {
			w.configuration[n.Name] = true
			made.members = p.Cluster().Voters
		}
	}
	deps.Inside.SetNodes(names)
	deps.Inside.SetClock(w.Now)
	for i, name := range p.Intruders() {
		made, err := w.newNode(name, uint64(len(w.nodes)+i))
		if err != nil {
			return nil, err
		}
		made.intruder = true
		w.intruders = append(w.intruders, made)
	}
	for i, name := range p.Clients() {
		made, err := w.newClient(name, fault.PrincipalOf(name, p.Settings.Principals), uint64(i))
		if err != nil {
			return nil, err
		}
		w.clients = append(w.clients, made)
	}
	w.operator, err = w.newOperator()
	return w, err
}

// Capabilities implements fault.Target. A simulated world supports every fault, except that some
// depend on its transport.
func (w *World) Capabilities() fault.Capabilities { return w.plan.Settings.Transport.Can() }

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
	for _, n := range slices.Concat(w.nodes, w.intruders) {
		names = append(names, n.name)
	}
	for _, c := range w.clients {
		names = append(names, c.name)
	}
	return names
}

// recordProcess records that a process started or ended.
func (w *World) recordProcess(name string, fate history.ProcessFate, reason string) {
	w.deps.Record.Record(history.Process{Name: name, Fate: fate, Reason: reason})
}
