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
	// Recorder receives every event, timestamped with true time.
	Recorder history.Recorder
	// Clock is the simulation's reference clock.
	Clock *clock.TrueClock
	// Monitors checks the cluster's internal invariants.
	Monitors *monitors.Checker
	// Logger receives the logs of nodes and clients.
	Logger *slog.Logger
}

type sharedState struct {
	plan plan.Plan
	net  simNetwork
	// clusters holds one World per cluster. Most runs have a single cluster.
	clusters []*World
	// recorder receives events that are not specific to a cluster. transportChecker monitors every
	// process's transport.
	recorder         history.Recorder
	transportChecker *monitors.Checker
	// guardedResources are the resources that the locks protect. They are outside the cluster.
	guardedResources    *workload.GuardedResources
	workloadCredentials workload.MemoryCredentialStore
	ioDelays            ioDelayInjector
	nemesis             *nemesis.Nemesis
	// faultsHealedCh is closed when fault injection ends. healedMachines is set before that.
	faultsHealedCh chan struct{}
	healedMachines nemesis.HealedSet
	recoveryDone   atomic.Bool
	// The leak check closes closeClientsCh to make the idle clients disconnect, and then closes exitClientsCh
	// to let their processes exit.
	closeClientsCh, exitClientsCh chan struct{}
	trackedObjects                trackedObjectSet
	// allBlockedPollCount counts the polls in waitUntilAllBlocked.
	allBlockedPollCount atomic.Uint64
	lastOpID            atomic.Uint64
	// lastProcessOrConnID generates unique process and connection IDs for the monitors.
	lastProcessOrConnID atomic.Uint64

	// mu guards the fields below and the machines. Lock order: a replica's lock comes before mu.
	//
	// The simulator must never wait for a lock that a paused process might hold. To inspect a process, use a
	// lock-free method (nodes.Node.RaftStatus), the applied entries, or a separate goroutine (World.callOnNode).
	mu      sync.Mutex
	clients []*clientMachine
	// operator changes the members and the access control list.
	operator           *operatorMachine
	rangeMoverMachines []*machine
	// mutexDelays delays goroutines between critical sections.
	mutexDelays mutexDelayState
	cutLinks    map[directedLink]bool
	// lastTokenEpochAt is when a federated cluster last derived its tokens from the wall clock.
	lastTokenEpochAt time.Duration
	// isACLChangePending is set while the operator's latest ACL may have reached only some clusters.
	isACLChangePending bool
	// pendingRevocations lists the certificates whose revocation may have reached only some clusters.
	pendingRevocations []string
}

// World simulates one cluster and the machines that connect to it. It implements fault.Target and is
// safe for concurrent use.
type World struct {
	*sharedState
	// deps.Monitors is replaced after data loss, while no node is running.
	clusterIndex int
	clusterName  string
	deps         Deps

	// mu guards the fields below.
	nodes     []*nodeMachine
	intruders []*nodeMachine
	// isVoterByMember is the latest membership seen by any running node.
	isVoterByMember map[string]bool // includes non-voters
	// restoredEpoch is the epoch that the last restore started, or 0 if there was none or the cluster started empty.
	restoredEpoch uint64
	// These fields are only used in federations. routeTable is the last one recorded, and backups holds
	// earlier states.
	routeTable    history.RouteTable
	backups       []stateBackup
	dataLossCount int
	adminSettings adminSettingsTracker
	// restoreSourceDisk is the disk from which the current epoch was restored. restoreSourceTime is the
	// backup's timestamp.
	restoreSourceDisk disk.Contents
	restoreSourceTime time.Time
	// membershipTerm is the latest term for which a leader's configuration was seen.
	membershipTerm  uint64
	addressByMember map[string]string
	// lastRecordedLogIndex is the highest recorded log index, and clusterVersion the version at that index.
	lastRecordedLogIndex uint64
	clusterVersion       engine.ClusterVersion
	// expectedSplitBrains lists the split-brain reports that injected faults may cause, without details.
	expectedSplitBrains []splitbrain.Finding
}

var _ fault.Target = (*World)(nil)

// New creates the machines for a plan and returns the first cluster's World. It does not start any processes.
func New(p plan.Plan, deps Deps) (*World, error) {
	applyLimitOverrides(&p.Settings.TinyLimits)
	c := &sharedState{
		plan: p, recorder: deps.Monitors.WrapRecorder(deps.Recorder), transportChecker: deps.Monitors,
		guardedResources: workload.NewGuardedResources(), faultsHealedCh: make(chan struct{}), cutLinks: make(map[directedLink]bool),
		closeClientsCh: make(chan struct{}), exitClientsCh: make(chan struct{}),
		ioDelays: ioDelayInjector{
			rng: random.New(p.Seed, random.StreamIODelays, rngIODelays), probabilityPPM: p.Settings.IODelayPPM, maxDelay: p.Settings.MaxIODelay,
		},
		mutexDelays: mutexDelayState{
			rng: random.New(p.Seed, random.StreamIODelays, rngMutexDelays), cooldownEndByCallSite: map[uint32]time.Duration{},
		},
	}
	if p.Settings.Federated() {
		c.recorder = newEventDispatcher(c, deps.Recorder)
	}
	tunable.LeakCheckHook = c.trackedObjects.add
	deps.Monitors.SetClock(deps.Clock.Now)
	if err := c.net.init(p); err != nil {
		return nil, err
	}
	var targets []fault.Target
	for i := range p.Settings.Clusters {
		if err := c.addCluster(deps); err != nil {
			return nil, err
		}
		targets = append(targets, c.clusters[i])
	}
	tunable.MutexDelayHook = c.clusters[0].delayAtMutex
	tunable.CPUTimeHook = c.clusters[0].chargedCPUTime
	c.nemesis = nemesis.New(p, targets[0], c.recorder, targets[1:]...)
	testprobe.OnReached(testprobe.QuorumCheckRequestSent, func() { c.nemesis.ReportEvent(fault.EventQuorumCheck, "") })
	return c.clusters[0], c.clusters[0].addExternalMachines()
}

func (s *sharedState) addCluster(deps Deps) error {
	w := &World{sharedState: s, clusterIndex: len(s.clusters), clusterName: clusterName, deps: deps, isVoterByMember: make(map[string]bool)}
	w.deps.Recorder = s.recorder
	if s.plan.Settings.Federated() {
		w.clusterName = plan.ClusterName(w.clusterIndex)
		w.deps.Recorder = history.ClusterRecorder{Cluster: w.clusterName, Next: s.recorder}
		w.deps.Monitors = deps.Monitors.NewChild()
	}
	s.clusters = append(s.clusters, w)
	var names []string
	for _, n := range s.plan.Settings.ClusterNodes(w.clusterIndex) {
		created, err := w.newNode(n.Name, uint64(len(s.allNodes())))
		if err != nil {
			return err
		}
		w.nodes = append(w.nodes, created)
		names = append(names, n.Name)
		if n.Role == plan.RoleVoter {
			w.isVoterByMember[n.Name] = true
			created.initialMembers = s.plan.ClusterSpecAt(w.clusterIndex).Voters
		}
	}
	w.deps.Monitors.SetClusterNodes(names)
	return nil
}

// addExternalMachines creates the machines outside the clusters. Each client is configured with one
// cluster's addresses.
func (w *World) addExternalMachines() (err error) {
	for i, name := range w.plan.IntruderMachines() {
		created, err := w.newNode(name, uint64(len(w.allNodes())+i))
		if err != nil {
			return err
		}
		created.isIntruder = true
		w.intruders = append(w.intruders, created)
	}
	for i, name := range w.plan.Clients() {
		created, err := w.clusters[i%len(w.clusters)].newClient(name, fault.PrincipalOf(name, w.plan.Settings.PrincipalCount), uint64(i))
		if err != nil {
			return err
		}
		w.clients = append(w.clients, created)
	}
	w.operator, err = w.newOperator()
	return errors.Join(err, w.addRangeMoverMachines())
}

func (s *sharedState) allNodes() (all []*nodeMachine) {
	for _, w := range s.clusters {
		all = append(all, w.nodes...)
	}
	return all
}

// Capabilities implements fault.Target. The simulator supports all faults, although some require a
// specific transport and intruders are not available in federations.
func (w *World) Capabilities() fault.Capabilities {
	capabilities := w.plan.Settings.Transport.Capabilities()
	if w.plan.Settings.Federated() {
		return capabilities &^ fault.CanStartIntruders
	}
	return capabilities &^ fault.CanFederate
}

// Now implements fault.ReferenceClock.
func (w *World) Now() time.Duration { return w.deps.Clock.Now() }

// WaitUntil implements fault.ReferenceClock.
func (w *World) WaitUntil(ctx context.Context, until time.Duration) error {
	remaining := until - w.Now()
	if remaining <= 0 {
		return context.Cause(ctx)
	}
	timer := clockwork.NewRealClock().NewTimer(remaining)
	defer timer.Stop()
	select {
	case <-timer.Chan():
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (w *World) findNode(name string) (*nodeMachine, error) {
	for _, n := range slices.Concat(w.nodes, w.intruders) {
		if n.name == name {
			return n, nil
		}
	}
	return nil, fmt.Errorf("%w: %s", fault.ErrUnknownName, name)
}

func (w *World) findClient(name string) (*clientMachine, error) {
	i := slices.IndexFunc(w.clients, func(c *clientMachine) bool { return c.name == name })
	if i < 0 {
		return nil, fmt.Errorf("%w: %s", fault.ErrUnknownName, name)
	}
	return w.clients[i], nil
}

func (w *World) machineNames() []string {
	var names []string
	for _, n := range slices.Concat(w.allNodes(), w.intruders) {
		names = append(names, n.name)
	}
	for _, c := range w.clients {
		names = append(names, c.name)
	}
	return names
}

func (w *World) recordProcessEvent(name string, fate history.ProcessTransition, reason string) {
	w.deps.Recorder.Record(history.Process{Name: name, Transition: fate, Reason: reason})
}
