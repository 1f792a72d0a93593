package world

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/nodes"
	"lockstep/nodes/group/raftwire"
	"lockstep/sim/disk"
	"lockstep/sim/leakcheck"
	"lockstep/sim/monitors"
	"lockstep/sim/monitors/serving"
	"lockstep/sim/sandbox"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

// node is a simulated server machine.
type node struct {
	machine
	disk *disk.Disk
	// id is the node ID, and members is the initial cluster membership.
	id      string
	members []string
	// advertise overrides the advertised address once the operator has corrected it. It is guarded by world.mu.
	advertise string
	// site is fault.Intruder.Site.
	site map[string]string
	// needsInit is set while the operator is asking this node to create a cluster. It is guarded by world.mu.
	needsInit bool
	// intruder is set for nodes outside the cluster. stolenKey is set if an attacker is using the node's key.
	intruder, stolenKey bool
	// number is the node's index, which is used to seed its random number generators.
	number uint64
	// lag is the delay added to each applied entry.
	lag atomic.Int64

	// Guarded by world.mu. own holds the original contents after a disk swap. copied holds the result of CopyDisk.
	own    *disk.Contents
	copied disk.Contents
	// foreign is set after a disk swap, until a process starts on the new disk. Guarded by world.mu.
	foreign bool
	// Guarded by world.mu. old is set if the last process ran an older version. upgraded is set if
	// future processes will run the current one.
	audited       auditFile
	old, upgraded bool
	// These flags record the active faults. They are guarded by world.mu.
	badDisk, slowDisk, failingDisk, oldCopy, preempted bool
	// Guarded by world.mu. hadFailingDisk is true if the disk has failed since the process started.
	// lateTimersUntil is like delayedUntil, but only covers preemption.
	hadFailingDisk  bool
	lateTimersUntil time.Duration
	// replaced is true once the node's replacement has become a voter. It is guarded by world.mu.
	replaced bool

	// These fields describe the current process and are nil if the node is down. They are guarded by world.mu.
	process  *nodes.Node
	life     *disk.Handle
	stop     context.CancelCauseFunc
	stopping *cleanStop
	// applied is the current process's last applied index. left counts the sessions, locks and waiters
	// at that index.
	applied uint64
	// hasJoined is set once the current process applies an entry, which implies that a leader has contacted it.
	hasJoined bool
	left      history.RemainingCounts
	// usedUp holds the functions that release the resources reserved by useUp.
	usedUp []func()
	// last is the last observed state of the node.
	last fault.NodeState
}

func (w *World) newNode(name string, number uint64) (*node, error) {
	d, err := disk.New(diskConfig(w.plan.Settings), clockwork.NewRealClock(), random.New(w.plan.Seed, random.ForDisks, number))
	if err != nil {
		return nil, err
	}
	made := &node{machine: w.newMachine(name), id: name, disk: d, number: number}
	return made, w.join(name, simnet.AsNode(name), made.clocks)
}

// start starts a process on the current disk contents. The caller holds world.mu.
func (n *node) start() {
	g := sandbox.New()
	n.gate, n.stopping = g, nil
	n.hadFailingDisk = n.failingDisk
	n.applied = 0
	n.hasJoined = false
	n.left = history.RemainingCounts{}
	n.incarnation++
	ctx, stop := context.WithCancelCause(context.Background())
	n.stop = stop
	n.world.recordProcess(n.name, history.ProcessStarted, "")
	if !n.intruder {
		n.world.deps.Monitors.Serving(func(m *serving.Monitor) { m.NodeStarted(n.name, n.clocks.Clocks(sandbox.New())) })
	}
	if n.foreign && !n.intruder {
		n.foreign = false
		n.world.nemesis.Happened(fault.EventOtherDisk, "")
	}
	go n.run(ctx, g, n.world.net.hosts[n.name].enter(), n.incarnation)
}

// run executes one process.
func (n *node) run(ctx context.Context, g *sandbox.Sandbox, net transport.Network, incarnation uint64) {
	w := n.world
	leakcheck.Label(n.label(incarnation))
	if n.stolenKey {
		(&impostor{node: n, net: net}).run(ctx)
		return
	}
	halt := func(reason error) {
		n.exit(g, history.ProcessHalted, reason)
		runtime.Goexit()
	}
	logger := slog.New(g.Handler(w.deps.Logger.Handler())).With("node", n.name)
	pass := func() {
		g.Pass()
		w.delays.here()
		g.Pass()
	}
	g.Pass() // a process that has crashed already must not lock the disk
	life, err := n.disk.Open(disk.ProcessHooks{WaitWhilePaused: pass})
	if err != nil {
		halt(fmt.Errorf("%w: %w", monitors.ErrOpenDisk, err))
	}
	process, err := n.build(g, net, life.Stores(), logger, incarnation, halt)
	if err != nil {
		halt(fmt.Errorf("%w: %w", monitors.ErrCreateNode, err))
	}
	if !n.installed(g, process, life) {
		return
	}
	n.serveHTTP(g, process, logger)
	running := n.serveRedis(ctx, g, process, logger)
	context.AfterFunc(running, func() { n.timeStop(g) })
	go n.initCluster(running, g, process)
	err = process.Run(running)
	g.Pass()
	mismatch, isMismatch := errors.AsType[*nodes.AddressError](err)
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, nodes.ErrSimulatedCrash):
	case isMismatch && !n.intruder && strings.Contains(mismatch.StoredAddress+mismatch.AdvertisedAddress, aliasMark):
		n.correctAdvertise(g, mismatch.StoredAddress, cause == nil /* restart */)
	case err != nil && cause == nil:
		halt(fmt.Errorf("the node ended: %w", err))
	default:
		n.checkStop(g, err)
		n.exit(g, history.ProcessStopped, nil)
	}
}

// correctAdvertise acts as an operator who finishes a SetAddress by updating the only voter's configuration.
func (n *node) correctAdvertise(g *sandbox.Sandbox, address string, restart bool) {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	if n.gate != g {
		return
	}
	n.advertise = address
	n.world.recordProcess(n.name, history.ProcessCrashed, "its advertised address is corrected")
	n.end(disk.CrashKeepsWrites)
	if restart {
		n.start()
	}
}

// initCluster acts as an operator who runs `lockstep init` until the node accepts the request. The
// operator never runs it on a disk that a fault has swapped in.
func (n *node) initCluster(ctx context.Context, g *sandbox.Sandbox, process *nodes.Node) {
	w := n.world
	w.mu.Lock()
	isNeeded := n.needsInit && n.own == nil
	w.mu.Unlock()
	for pause := pollInterval; isNeeded && w.Wait(ctx, w.Now()+pause) == nil; pause = min(2*pause, maxInitPause) {
		g.Pass()
		problem := process.InitCluster(ctx)
		g.Pass()
		isNeeded = problem != nil && len(process.Members()) == 0
		w.mu.Lock()
		if n.gate == g {
			n.needsInit = isNeeded
		}
		w.mu.Unlock()
	}
}

// maxInitPause is the longest time between the operator's attempts to create a cluster.
const maxInitPause = 2 * time.Second

func (n *node) build(
	g *sandbox.Sandbox, net transport.Network, stores raftwire.Stores, logger *slog.Logger, incarnation uint64, halt func(error),
) (*nodes.Node, error) {
	w := n.world
	cfg := w.nodeConfig(n.name, n.clocks.Rate())
	cfg.Node, cfg.InitialMembers = n.id, w.addresses(n.members)
	for id, machine := range n.site {
		cfg.InitialMembers[id] = w.address(machine)
	}
	if len(cfg.InitialMembers) == 0 {
		cfg.Address = w.address(n.id) // a clone advertises the original node's address
	}
	w.mu.Lock()
	if n.advertise != "" {
		cfg.Address, cfg.InitialMembers[n.id] = n.advertise, n.advertise
	}
	w.mu.Unlock()
	seen := &applied{node: n, gate: g}
	return nodes.New(cfg, nodes.Deps{
		Network:   g.Network(net, w.delays.here),
		Stores:    seen.stores(stores),
		Clocks:    n.clocks.Clocks(g),
		Rand:      random.New(w.plan.Seed, random.ForNodes, n.number<<16+incarnation),
		Logger:    logger,
		Halt:      halt,
		ApplySink: seen,
		AuditLog:  n.openAudit(g),
		OnPanic:   func(what string) { panic("a node could not answer a request: " + what) },
	})
}

// installed registers process as the node's current process, unless it has already crashed.
func (n *node) installed(g *sandbox.Sandbox, process *nodes.Node, life *disk.Handle) bool {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	if n.gate != g {
		return false
	}
	n.process, n.life = process, life
	n.roots = append(n.roots, process)
	// Operators do not start older versions after the cluster version is raised.
	w, s := n.world, n.world.plan.Settings
	n.old = int(n.number) < min(s.OldVoters, s.Voters) && w.Now() < s.UpgradeAt && w.clusterVersion == 0 && !n.upgraded
	if n.old {
		process.SetMaxClusterVersion(engine.MaxClusterVersion - 1)
	}
	return true
}

// exit cleans up after a halt or graceful shutdown, unless the process has already crashed.
func (n *node) exit(g *sandbox.Sandbox, fate history.ProcessTransition, reason error) {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	if n.gate == g {
		var message string
		if reason != nil {
			message = reason.Error()
		}
		n.world.recordProcess(n.name, fate, message)
		if fate == history.ProcessHalted && !n.intruder {
			n.world.deps.Monitors.Halted(n.name, reason, n.faultHistory(n.world.plan.Settings.WriteDeadline))
		}
		n.end(disk.CrashKeepsWrites)
	}
}

// end closes the sandbox and stops the process's goroutines. The caller holds world.mu.
func (n *node) end(unsynced disk.CrashKind) {
	n.refresh()
	n.kill()
	n.disk.SetCrashKind(unsynced)
	n.disk.Crash()
	stop := n.stop
	n.process, n.life, n.stop = nil, nil, nil
	n.last.Running, n.last.Paused = false, false
	// Stop goroutines that are only blocked on the context.
	go stop(nodes.ErrSimulatedCrash)
}
