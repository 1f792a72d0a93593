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
// except for Close.
type Cluster struct {
	unsupportedFaultStubs
	cfg      Config
	plan     plan.Plan
	planText string
	// startTime is the start time of the run on the machine-wide monotonic clock.
	startTime    time.Duration
	clock        clockwork.Clock
	subnet       loopbackSubnet
	relay        *relay.Relay
	fileLayout   localcluster.DirLayout
	parentEvents *eventLog
	// credentials and resources are shared by all client processes.
	credentials  workload.MemoryCredentialStore
	resources    *workload.GuardedResources
	supervisorWG sync.WaitGroup

	// mu guards the fields below and the machines.
	mu    sync.Mutex
	nodes []*nodeMachine
	// intruders are nodes outside the cluster.
	intruders []*nodeMachine
	clients   []*clientMachine
	// faultsHealed is true after the safety phase.
	faultsHealed bool
	// agentConns has one entry for each time a client was started, and appliedLogFiles has one for each
	// time a node was started.
	agentConns      []*agentConn
	appliedLogFiles []appliedLogFile
	unexpectedExits []string

	// Only the first error is kept.
	harnessErr atomic.Pointer[error]
}

type appliedLogFile struct{ node, path string }

var _ fault.Target = (*Cluster)(nil)

// New sets up the machines for a plan and starts the relay. The plan must have been passed through AdaptPlan.
func New(p plan.Plan, cfg Config) (*Cluster, error) {
	if cfg.LockstepdPath == "" || len(cfg.AgentCommand) == 0 || cfg.Dir == "" || cfg.ProgressWriter == nil {
		return nil, ErrIncompleteConfig
	}
	cluster := &Cluster{
		cfg: cfg, plan: p, planText: p.String(), startTime: system.SharedMonotonicTime(), clock: clockwork.NewRealClock(),
		fileLayout: localcluster.DirLayout{RootDir: cfg.Dir, StartTokensAtOne: true}, resources: workload.NewGuardedResources(),
	}
	cluster.parentEvents = &eventLog{now: cluster.Now}
	for _, dir := range []string{"logs", "applied"} {
		if err := os.MkdirAll(cluster.pathInRunDir(dir), 0o700); err != nil {
			return nil, fmt.Errorf("process: %w", err)
		}
	}
	var err error
	cluster.subnet, err = findFreeSubnet()
	if err != nil {
		return nil, err
	}
	cluster.relay = relay.New(p.Settings.EffectiveLinkQuality(fault.LinkQuality{}), random.New(p.Seed, random.StreamNetwork, rngRelay))
	if err := cluster.createMachines(); err != nil {
		cluster.Close()
		return nil, err
	}
	return cluster, nil
}

// createMachines creates the machines and the files they need. All client processes share one principal.
func (cl *Cluster) createMachines() error {
	cl.relay.RegisterProcess(operatorName, cl.subnet.hostIP(hostKindOperator, 1))
	var members []string
	for _, n := range cl.plan.Settings.Nodes() {
		members = append(members, n.Name)
	}
	files := &localcluster.Topology{Cluster: clusterName}
	for i, name := range slices.Concat(members, cl.plan.IntruderMachines()) {
		created, err := cl.newNodeMachine(name, i+1)
		if err != nil {
			return err
		}
		files.Members = append(files.Members,
			localcluster.Member{Node: name, Address: created.addrs.proxyAddr, AdminAddress: created.addrs.adminAddr})
		if i >= len(members) {
			cl.intruders = append(cl.intruders, created)
			continue
		}
		created.initialMembers = members
		created.lastNodeState = fault.NodeState{Name: name, IsMember: true, IsVoter: true}
		cl.nodes = append(cl.nodes, created)
	}
	for i, name := range cl.plan.Clients() {
		ip := cl.subnet.hostIP(hostKindClient, i+1)
		cl.relay.RegisterProcess(name, ip)
		cl.clients = append(cl.clients, &clientMachine{machine: machine{name: name, cluster: cl}, index: i, sourceAddr: ip.String() + ":0"})
	}
	return cl.fileLayout.WriteFiles(files)
}

// newNodeMachine creates a node's machine. Numbers start at 1.
func (cl *Cluster) newNodeMachine(name string, number int) (*nodeMachine, error) {
	n := &nodeMachine{machine: machine{name: name, cluster: cl}, hostNumber: number, addrs: cl.subnet.addrsForNode(number), nodeID: name}
	cl.relay.RegisterProcess(name, cl.subnet.hostIP(hostKindNode, number))
	return n, errors.Join(cl.relay.StartProxy(name, n.addrs.proxyAddr, n.addrs.listenAddr),
		cl.relay.StartProxy(name, n.addrs.redisProxyAddr, n.addrs.redisListenAddr))
}

func (cl *Cluster) pathInRunDir(parts ...string) string {
	return filepath.Join(append([]string{cl.cfg.Dir}, parts...)...)
}

// addressesByNode returns the addresses at which clients reach the nodes.
func (cl *Cluster) addressesByNode() map[string]string {
	byNode := make(map[string]string, len(cl.nodes))
	for _, n := range cl.nodes {
		byNode[n.name] = n.addrs.proxyAddr
	}
	return byNode
}

func (cl *Cluster) redisAddressesByNode() map[string]string {
	byNode := make(map[string]string, len(cl.nodes))
	for _, n := range cl.nodes {
		byNode[n.name] = n.addrs.redisProxyAddr
	}
	return byNode
}

// Capabilities implements fault.Target.
func (cl *Cluster) Capabilities() fault.Capabilities { return Capabilities }

// Now implements fault.ReferenceClock.
func (cl *Cluster) Now() time.Duration { return system.SharedMonotonicTime() - cl.startTime }

// WaitUntil implements fault.ReferenceClock.
func (cl *Cluster) WaitUntil(ctx context.Context, until time.Duration) error {
	remaining := until - cl.Now()
	if remaining <= 0 || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	select {
	case <-cl.clock.After(remaining):
		return cl.firstHarnessErr()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (cl *Cluster) setHarnessErr(err error) { cl.harnessErr.CompareAndSwap(nil, &err) }

func (cl *Cluster) firstHarnessErr() error { return *cmp.Or(cl.harnessErr.Load(), new(error)) }

func (cl *Cluster) findNode(name string) (*nodeMachine, error) {
	for _, n := range slices.Concat(cl.nodes, cl.intruders) {
		if n.name == name {
			return n, nil
		}
	}
	return nil, fmt.Errorf("%w: %s", fault.ErrUnknownName, name)
}

// withNode calls do on the named node with mu held.
func (cl *Cluster) withNode(name string, do func(n *nodeMachine) error) error {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	n, err := cl.findNode(name)
	if err != nil {
		return err
	}
	return do(n)
}

func (cl *Cluster) findClient(name string) (*clientMachine, error) {
	i := slices.IndexFunc(cl.clients, func(c *clientMachine) bool { return c.name == name })
	if i < 0 {
		return nil, fmt.Errorf("%w: %s", fault.ErrUnknownName, name)
	}
	return cl.clients[i], nil
}

func (cl *Cluster) findMachine(name string) (*machine, error) {
	if n, err := cl.findNode(name); err == nil {
		return &n.machine, nil
	}
	c, err := cl.findClient(name)
	if err != nil {
		return nil, err
	}
	return &c.machine, nil
}

// withMachine calls do on the named node or client machine with mu held.
func (cl *Cluster) withMachine(name string, do func(m *machine)) error {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	m, err := cl.findMachine(name)
	if err == nil {
		do(m)
	}
	return err
}

// withLink calls do if both machines exist.
func (cl *Cluster) withLink(from, to string, do func(from, to string)) error {
	_, fromErr := cl.findMachine(from)
	_, toErr := cl.findMachine(to)
	if fromErr == nil && toErr == nil {
		do(from, to)
	}
	return errors.Join(fromErr, toErr)
}

func (cl *Cluster) recordProcessTransition(name string, transition history.ProcessTransition, reason string) {
	e := history.Process{Name: name, Transition: transition, Reason: reason}
	if fault.IsClient(name) {
		e.Principal = localcluster.ClientPrincipal
	}
	cl.parentEvents.Record(e)
}

// Close kills all remaining processes and closes the relay.
func (cl *Cluster) Close() {
	cl.mu.Lock()
	for _, n := range slices.Concat(cl.nodes, cl.intruders) {
		n.killWithoutRecording()
	}
	for _, c := range cl.clients {
		c.killWithoutRecording()
	}
	cl.mu.Unlock()
	cl.supervisorWG.Wait()
	cl.relay.Close()
}
