//go:build unix

package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/chaos/process/relay"
	"lockstep/chaos/random"
	"lockstep/chaos/workload"
	"lockstep/internal/localcluster"
	"lockstep/linearizability/history"
	"lockstep/transport/clocks/system"
)

const clusterName = "chaos"

// Cluster is a fault.Target made of real processes. Its exported methods are safe for concurrent use,
// except for End.
type Cluster struct {
	unsupported
	cfg      Config
	plan     plan.Plan
	planText string
	// began is the start time of the run on the machine-wide monotonic clock.
	began  time.Duration
	clock  clockwork.Clock
	block  block
	relay  *relay.Relay
	layout localcluster.Layout
	// own holds the events recorded by the parent process.
	own *eventLog
	// board and resources are shared by all client processes.
	board     workload.Memory
	resources *workload.Guarded
	// beside tracks the supervisor goroutines.
	beside sync.WaitGroup

	// mu guards the fields below and the machines.
	mu    sync.Mutex
	nodes []*node
	// intruders are nodes outside the cluster.
	intruders []*node
	clients   []*clientProcess
	// healed is true after the safety phase.
	healed bool
	// sessions has one entry for each time a client was started, and applied has one for each time a
	// node was started.
	sessions []*session
	applied  []appliedBy
	// unexpected lists unexplained process exits.
	unexpected []string

	// broken is the first test harness error.
	broken atomic.Pointer[error]
}

// appliedBy identifies the file in which a node process records the entries it applies.
type appliedBy struct{ node, path string }

var _ fault.Target = (*Cluster)(nil)

// New sets up the machines for a plan and starts the relay. The plan must have been passed through Fit.
func New(p plan.Plan, cfg Config) (*Cluster, error) {
	if cfg.Lockstepd == "" || len(cfg.Agent) == 0 || cfg.Dir == "" || cfg.Progress == nil {
		return nil, ErrConfig
	}
	w := &Cluster{
		cfg: cfg, plan: p, planText: p.String(), began: system.Common(), clock: clockwork.NewRealClock(),
		layout: localcluster.Layout{Root: cfg.Dir, SmallTokens: true}, resources: workload.NewGuarded(),
	}
	w.own = &eventLog{now: w.Now}
	for _, dir := range []string{"logs", "applied"} {
		if err := os.MkdirAll(w.path(dir), 0o700); err != nil {
			return nil, fmt.Errorf("process: %w", err)
		}
	}
	var err error
	w.block, err = freeBlock()
	if err != nil {
		return nil, err
	}
	w.relay = relay.New(p.Settings.EffectiveLinkQuality(fault.LinkQuality{}), random.New(p.Seed, random.StreamNetwork, streamRelay))
	if err := w.createMachines(); err != nil {
		w.End()
		return nil, err
	}
	return w, nil
}

// createMachines creates the machines and the files they need. All client processes share one principal.
func (w *Cluster) createMachines() error {
	w.relay.Know(operator, w.block.ip(kindOperator, 1))
	var members []string
	for _, n := range w.plan.Settings.Nodes() {
		members = append(members, n.Name)
	}
	files := &localcluster.Plan{Cluster: clusterName}
	for i, name := range slices.Concat(members, w.plan.IntruderMachines()) {
		made, err := w.newNode(name, i+1)
		if err != nil {
			return err
		}
		files.Members = append(files.Members, localcluster.Member{Node: name, Address: made.place.front, Admin: made.place.admin})
		if i >= len(members) {
			w.intruders = append(w.intruders, made)
			continue
		}
		made.members = members
		made.last = fault.NodeState{Name: name, IsMember: true, IsVoter: true}
		w.nodes = append(w.nodes, made)
	}
	for i, name := range w.plan.Clients() {
		ip := w.block.ip(kindClient, i+1)
		w.relay.Know(name, ip)
		w.clients = append(w.clients, &clientProcess{machine: machine{name: name, world: w}, number: i, from: ip.String() + ":0"})
	}
	return w.layout.Write(files)
}

// newNode creates a node's machine. Numbers start at 1.
func (w *Cluster) newNode(name string, number int) (*node, error) {
	n := &node{machine: machine{name: name, world: w}, number: number, place: w.block.place(number), id: name}
	w.relay.Know(name, w.block.ip(kindNode, number))
	return n, errors.Join(w.relay.Serve(name, n.place.front, n.place.behind), w.relay.Serve(name, n.place.redisFront, n.place.redisBehind))
}

// path returns a path below the run's directory.
func (w *Cluster) path(parts ...string) string {
	return filepath.Join(append([]string{w.cfg.Dir}, parts...)...)
}

// addresses returns the addresses at which clients reach the nodes.
func (w *Cluster) addresses() map[string]string {
	all := make(map[string]string, len(w.nodes))
	for _, n := range w.nodes {
		all[n.name] = n.place.front
	}
	return all
}

// redisAddresses returns the nodes' Redis addresses.
func (w *Cluster) redisAddresses() map[string]string {
	all := make(map[string]string, len(w.nodes))
	for _, n := range w.nodes {
		all[n.name] = n.place.redisFront
	}
	return all
}

// Capabilities implements fault.Target.
func (w *Cluster) Capabilities() fault.Capabilities { return Can }

// Now implements fault.ReferenceClock.
func (w *Cluster) Now() time.Duration { return system.Common() - w.began }

// WaitUntil implements fault.ReferenceClock.
func (w *Cluster) WaitUntil(ctx context.Context, until time.Duration) error {
	left := until - w.Now()
	if left <= 0 || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	select {
	case <-w.clock.After(left):
		return w.isBroken()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// broke records a test harness error.
func (w *Cluster) broke(err error) { w.broken.CompareAndSwap(nil, &err) }

func (w *Cluster) isBroken() error { return *cmp.Or(w.broken.Load(), new(error)) }

func (w *Cluster) node(name string) (*node, error) {
	for _, n := range slices.Concat(w.nodes, w.intruders) {
		if n.name == name {
			return n, nil
		}
	}
	return nil, fmt.Errorf("%w: %s", fault.ErrUnknownName, name)
}

// onNode calls do on the named node with mu held.
func (w *Cluster) onNode(name string, do func(n *node) error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, err := w.node(name)
	if err != nil {
		return err
	}
	return do(n)
}

func (w *Cluster) client(name string) (*clientProcess, error) {
	i := slices.IndexFunc(w.clients, func(c *clientProcess) bool { return c.name == name })
	if i < 0 {
		return nil, fmt.Errorf("%w: %s", fault.ErrUnknownName, name)
	}
	return w.clients[i], nil
}

func (w *Cluster) machine(name string) (*machine, error) {
	if n, err := w.node(name); err == nil {
		return &n.machine, nil
	}
	c, err := w.client(name)
	if err != nil {
		return nil, err
	}
	return &c.machine, nil
}

// onMachine calls do on the named node or client machine with mu held.
func (w *Cluster) onMachine(name string, do func(m *machine)) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	m, err := w.machine(name)
	if err == nil {
		do(m)
	}
	return err
}

// onLink calls do if both machines exist.
func (w *Cluster) onLink(from, to string, do func(from, to string)) error {
	_, noFrom := w.machine(from)
	_, noTo := w.machine(to)
	if noFrom == nil && noTo == nil {
		do(from, to)
	}
	return errors.Join(noFrom, noTo)
}

// recordLifecycle records a process lifecycle event.
func (w *Cluster) recordLifecycle(name string, fate history.ProcessTransition, reason string) {
	e := history.Process{Name: name, Transition: fate, Reason: reason}
	if fault.IsClient(name) {
		e.Principal = localcluster.Principal
	}
	w.own.Record(e)
}

// End kills all remaining processes and closes the relay.
func (w *Cluster) End() {
	w.mu.Lock()
	for _, n := range slices.Concat(w.nodes, w.intruders) {
		n.end()
	}
	for _, c := range w.clients {
		c.end()
	}
	w.mu.Unlock()
	w.beside.Wait()
	w.relay.Close()
}
