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
func (cluster *Cluster) createMachines() error {
	cluster.relay.RegisterProcess(operatorName, cluster.subnet.hostIP(hostKindOperator, 1))
	var members []string
	for _, n := range cluster.plan.Settings.Nodes() {
		members = append(members, n.Name)
	}
	files := &localcluster.Topology{Cluster: clusterName}
	for i, name := range slices.Concat(members, cluster.plan.IntruderMachines()) {
		created, err := cluster.newNodeMachine(name, i+1)
		if err != nil {
			return err
		}
		files.Members = append(files.Members,
			localcluster.Member{Node: name, Address: created.addrs.proxyAddr, AdminAddress: created.addrs.adminAddr})
		if i >= len(members) {
			cluster.intruders = append(cluster.intruders, created)
			continue
		}
		created.initialMembers = members
		created.lastNodeState = fault.NodeState{Name: name, IsMember: true, IsVoter: true}
		cluster.nodes = append(cluster.nodes, created)
	}
	for i, name := range cluster.plan.Clients() {
		ip := cluster.subnet.hostIP(hostKindClient, i+1)
		cluster.relay.RegisterProcess(name, ip)
		cluster.clients = append(cluster.clients,
			&clientMachine{machine: machine{name: name, cluster: cluster}, index: i, sourceAddr: ip.String() + ":0"})
	}
	return cluster.fileLayout.WriteFiles(files)
}

// newNodeMachine creates a node's machine. Numbers start at 1.
func (cluster *Cluster) newNodeMachine(name string, number int) (*nodeMachine, error) {
	n := &nodeMachine{
		machine: machine{name: name, cluster: cluster}, hostNumber: number, addrs: cluster.subnet.addrsForNode(number), nodeID: name,
	}
	cluster.relay.RegisterProcess(name, cluster.subnet.hostIP(hostKindNode, number))
	return n, errors.Join(cluster.relay.StartProxy(name, n.addrs.proxyAddr, n.addrs.listenAddr),
		cluster.relay.StartProxy(name, n.addrs.redisProxyAddr, n.addrs.redisListenAddr))
}

func (cluster *Cluster) pathInRunDir(parts ...string) string {
	return filepath.Join(append([]string{cluster.cfg.Dir}, parts...)...)
}

// addressesByNode returns the addresses at which clients reach the nodes.
func (cluster *Cluster) addressesByNode() map[string]string {
	byNode := make(map[string]string, len(cluster.nodes))
	for _, n := range cluster.nodes {
		byNode[n.name] = n.addrs.proxyAddr
	}
	return byNode
}

func (cluster *Cluster) redisAddressesByNode() map[string]string {
	byNode := make(map[string]string, len(cluster.nodes))
	for _, n := range cluster.nodes {
		byNode[n.name] = n.addrs.redisProxyAddr
	}
	return byNode
}

// Capabilities implements fault.Target.
func (cluster *Cluster) Capabilities() fault.Capabilities { return Capabilities }

// Now implements fault.ReferenceClock.
func (cluster *Cluster) Now() time.Duration { return system.SharedMonotonicTime() - cluster.startTime }

// WaitUntil implements fault.ReferenceClock.
func (cluster *Cluster) WaitUntil(ctx context.Context, until time.Duration) error {
	remaining := until - cluster.Now()
	if remaining <= 0 || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	select {
	case <-cluster.clock.After(remaining):
		return cluster.firstHarnessErr()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (cluster *Cluster) setHarnessErr(err error) { cluster.harnessErr.CompareAndSwap(nil, &err) }

func (cluster *Cluster) firstHarnessErr() error {
	return *cmp.Or(cluster.harnessErr.Load(), new(error))
}

func (cluster *Cluster) findNode(name string) (*nodeMachine, error) {
	for _, n := range slices.Concat(cluster.nodes, cluster.intruders) {
		if n.name == name {
			return n, nil
		}
	}
	return nil, fmt.Errorf("%w: %s", fault.ErrUnknownName, name)
}

// withNode calls do on the named node with mu held.
func (cluster *Cluster) withNode(name string, do func(n *nodeMachine) error) error {
	cluster.mu.Lock()
	defer cluster.mu.Unlock()
	n, err := cluster.findNode(name)
	if err != nil {
		return err
	}
	return do(n)
}

func (cluster *Cluster) findClient(name string) (*clientMachine, error) {
	i := slices.IndexFunc(cluster.clients, func(c *clientMachine) bool { return c.name == name })
	if i < 0 {
		return nil, fmt.Errorf("%w: %s", fault.ErrUnknownName, name)
	}
	return cluster.clients[i], nil
}

func (cluster *Cluster) findMachine(name string) (*machine, error) {
	if n, err := cluster.findNode(name); err == nil {
		return &n.machine, nil
	}
	c, err := cluster.findClient(name)
	if err != nil {
		return nil, err
	}
	return &c.machine, nil
}

// withMachine calls do on the named node or client machine with mu held.
func (cluster *Cluster) withMachine(name string, do func(m *machine)) error {
	cluster.mu.Lock()
	defer cluster.mu.Unlock()
	m, err := cluster.findMachine(name)
	if err == nil {
		do(m)
	}
	return err
}

// withLink calls do if both machines exist.
func (cluster *Cluster) withLink(from, to string, do func(from, to string)) error {
	_, fromErr := cluster.findMachine(from)
	_, toErr := cluster.findMachine(to)
	if fromErr == nil && toErr == nil {
		do(from, to)
	}
	return errors.Join(fromErr, toErr)
}

func (cluster *Cluster) recordProcessTransition(name string, transition history.ProcessTransition, reason string) {
	e := history.Process{Name: name, Transition: transition, Reason: reason}
	if fault.IsClient(name) {
		e.Principal = localcluster.ClientPrincipal
	}
	cluster.parentEvents.Record(e)
}

// Close kills all remaining processes and closes the relay.
func (cluster *Cluster) Close() {
	cluster.mu.Lock()
	for _, n := range slices.Concat(cluster.nodes, cluster.intruders) {
		n.killWithoutRecording()
	}
	for _, c := range cluster.clients {
		c.killWithoutRecording()
	}
	cluster.mu.Unlock()
	cluster.supervisorWG.Wait()
	cluster.relay.Close()
}
