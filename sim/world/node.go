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
	"lockstep/linearizability/history"
	"lockstep/nodes"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/peers"
	"lockstep/sim/disk"
	"lockstep/sim/leakcheck"
	"lockstep/sim/monitors"
	"lockstep/sim/monitors/serving"
	"lockstep/sim/sandbox"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

type nodeMachine struct {
	machine
	disk           *disk.Disk
	id             string
	initialMembers []string
	// advertiseAddress overrides the advertised address once the operator has corrected it. It is
	// guarded by world.mu.
	advertiseAddress string
	// intruderClonesByNode is copied from fault.Intruder.
	intruderClonesByNode map[string]string
	// isInitRequested is set while the operator is asking this node to create a cluster. It is guarded by world.mu.
	isInitRequested bool
	// isIntruder is set for nodes outside the cluster. hasStolenKey is set if an attacker is using the
	// node's key.
	isIntruder, hasStolenKey bool
	// index seeds the node's random number generators.
	index      uint64
	applyDelay atomic.Int64
	// initDiskCopy holds the disk's contents from just before the node wrote a new cluster's first log entry.
	initDiskCopy atomic.Pointer[disk.Contents]

	// Guarded by world.mu. originalDisk holds the contents from before a disk swap. diskCopy holds the
	// result of CopyDisk.
	originalDisk *disk.Contents
	diskCopy     disk.Contents
	// hasSwappedDisk is set after a disk swap, until a process starts on the new disk. Guarded by world.mu.
	hasSwappedDisk bool
	// Guarded by world.mu. runsOldVersion describes the last process. isUpgraded is set if future
	// processes will run the current version.
	auditProgress              auditProgress
	runsOldVersion, isUpgraded bool
	// These flags record the active faults. They are guarded by world.mu.
	hasBadDisk, hasSlowDisk, hasFailingDisk, hasStaleDisk, isPreempted bool
	// Guarded by world.mu. hadFailingDisk is true if the disk has failed since the process started.
	// timersDelayedUntil is like faultEffectsUntil, but only covers preemption.
	hadFailingDisk     bool
	timersDelayedUntil time.Duration
	// isReplaced is true once the node's replacement has become a voter. It is guarded by world.mu.
	isReplaced bool

	// These fields describe the current process and are nil if the node is down. They are guarded by world.mu.
	process    *nodes.Node
	diskHandle *disk.ProcessHandle
	cancel     context.CancelCauseFunc
	shutdown   *shutdownState
	// appliedIndex belongs to the current process. objectCounts counts the sessions, locks and waiters
	// at that index.
	appliedIndex uint64
	// hasJoined is set once the current process applies an entry, which implies that a leader has contacted it.
	hasJoined    bool
	objectCounts history.RemainingCounts
	// resourceReleaseFuncs release the resources reserved by exhaustResources.
	resourceReleaseFuncs []func()
	lastNodeState        fault.NodeState
	// lastMembers is the node's own configuration when lastNodeState was refreshed, or nil if it was unavailable.
	lastMembers []raftwire.Server
}

func (w *World) newNode(name string, number uint64) (*nodeMachine, error) {
	d, err := disk.New(diskConfig(w.plan.Settings), clockwork.NewRealClock(), random.New(w.plan.Seed, random.StreamDisks, number))
	if err != nil {
		return nil, err
	}
	created := &nodeMachine{machine: w.newMachine(name), id: name, disk: d, index: number}
	return created, w.attachToNetwork(name, simnet.NodeIdentity(name), created.clocks)
}

// startProcess starts a process on the current disk contents. The caller holds world.mu.
func (n *nodeMachine) startProcess() {
	sb := sandbox.New()
	n.sandbox, n.shutdown = sb, nil
	n.hadFailingDisk = n.hasFailingDisk
	n.appliedIndex = 0
	n.hasJoined = false
	n.objectCounts = history.RemainingCounts{}
	n.incarnation++
	ctx, cancel := context.WithCancelCause(context.Background())
	n.cancel = cancel
	n.world.recordProcessEvent(n.name, history.ProcessStarted, "")
	if !n.isIntruder {
		n.world.deps.Monitors.WithServingMonitor(func(m *serving.Monitor) { m.RegisterNode(n.name, n.clocks.Clocks(sandbox.New())) })
	}
	if n.hasSwappedDisk && !n.isIntruder {
		n.hasSwappedDisk = false
		n.world.nemesis.ReportEvent(fault.EventDiskSwapped, "")
	}
	go n.runProcess(ctx, sb, n.world.net.hostsByName[n.name].openProcessNetwork(), n.incarnation)
}

// runProcess executes one process.
func (n *nodeMachine) runProcess(ctx context.Context, sb *sandbox.Sandbox, net transport.Network, incarnation uint64) {
	w := n.world
	leakcheck.LabelGoroutine(n.goroutineLabel(incarnation))
	if n.hasStolenKey {
		(&impostor{nodeMachine: n, net: net}).run(ctx)
		return
	}
	halt := func(reason error) {
		n.handleProcessExit(sb, history.ProcessHalted, reason)
		runtime.Goexit()
	}
	logger := slog.New(sb.WrapLogHandler(w.deps.Logger.Handler())).With("node", n.name)
	pass := func() {
		sb.WaitIfPaused()
		w.ioDelays.maybeSleep()
		sb.WaitIfPaused()
	}
	sb.WaitIfPaused() // a process that has crashed already must not lock the disk
	openDisk, err := n.disk.Open(disk.ProcessHooks{WaitWhilePaused: pass})
	if err != nil {
		halt(fmt.Errorf("%w: %w", monitors.ErrOpenDisk, err))
	}
	process, err := n.newProcess(sb, net, openDisk.Stores(), logger, incarnation, halt)
	if err != nil {
		halt(fmt.Errorf("%w: %w", monitors.ErrCreateNode, err))
	}
	if !n.trySetProcess(sb, process, openDisk) {
		return
	}
	n.serveHTTP(sb, process, logger)
	runCtx := n.serveRedis(ctx, sb, process, logger)
	context.AfterFunc(runCtx, func() { n.startShutdownTimer(sb) })
	go n.initCluster(runCtx, sb, process)
	err = process.Run(runCtx)
	sb.WaitIfPaused()
	mismatch, isMismatch := errors.AsType[*nodes.AddressMismatchError](err)
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, nodes.ErrSimulatedCrash):
	case isMismatch && !n.isIntruder && strings.Contains(mismatch.StoredAddress+mismatch.AdvertisedAddress, hostAliasSeparator):
		n.correctAdvertiseAddress(sb, mismatch.StoredAddress, cause == nil /* restart */)
	case err != nil && cause == nil:
		halt(fmt.Errorf("the node ended: %w", err))
	default:
		n.checkShutdown(sb, err)
		n.handleProcessExit(sb, history.ProcessStopped, nil)
	}
}

// correctAdvertiseAddress acts as an operator who finishes a SetAddress by updating the only
// voter's configuration.
func (n *nodeMachine) correctAdvertiseAddress(sb *sandbox.Sandbox, address string, restart bool) {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	if n.sandbox != sb {
		return
	}
	n.advertiseAddress = address
	n.world.recordProcessEvent(n.name, history.ProcessCrashed, "its advertised address is corrected")
	n.terminateProcess(disk.CrashKeepsWrites)
	if restart {
		n.startProcess()
	}
}

// initCluster acts as an operator who runs `lockstep init` until the node accepts the request. The
// operator never runs it on a disk that a fault has swapped in.
func (n *nodeMachine) initCluster(ctx context.Context, sb *sandbox.Sandbox, process *nodes.Node) {
	w := n.world
	w.mu.Lock()
	isNeeded := n.isInitRequested && n.originalDisk == nil
	w.mu.Unlock()
	for delay := settlePollInterval; isNeeded && w.WaitUntil(ctx, w.Now()+delay) == nil; delay = min(2*delay, maxInitRetryDelay) {
		sb.WaitIfPaused()
		problem := process.InitCluster(ctx)
		sb.WaitIfPaused()
		isNeeded = problem != nil && len(process.Members()) == 0
		w.mu.Lock()
		if n.sandbox == sb {
			n.isInitRequested = isNeeded
		}
		w.mu.Unlock()
	}
}

const maxInitRetryDelay = 2 * time.Second

func (n *nodeMachine) newProcess(
	sb *sandbox.Sandbox, net transport.Network, stores raftwire.Stores, logger *slog.Logger, incarnation uint64, halt func(error),
) (*nodes.Node, error) {
	w := n.world
	cfg := w.nodeConfig(n.name, n.clocks.Rate())
	cfg.Node, cfg.InitialMembers = n.id, w.nodeAddresses(n.initialMembers)
	if w.plan.SoleVoterWaits() && incarnation > 1 { // the first start would only postpone the cluster's creation
		cfg.PeerContactDelay = peers.MaxRedialInterval
	}
	for id, machine := range n.intruderClonesByNode {
		cfg.InitialMembers[id] = w.nodeAddress(machine)
	}
	if len(cfg.InitialMembers) == 0 {
		cfg.Address = w.nodeAddress(n.id) // a clone advertises the original node's address
	}
	w.mu.Lock()
	if n.advertiseAddress != "" {
		cfg.Address, cfg.InitialMembers[n.id] = n.advertiseAddress, n.advertiseAddress
	}
	w.mu.Unlock()
	observer := &applyObserver{node: n, sandbox: sb}
	return nodes.New(cfg, nodes.Deps{
		Network:   sb.WrapNetwork(net, w.ioDelays.maybeSleep),
		Stores:    observer.wrapStores(stores),
		Clocks:    n.clocks.Clocks(sb),
		Rand:      random.New(w.plan.Seed, random.StreamNodes, n.index<<16+incarnation),
		Logger:    logger,
		Halt:      halt,
		ApplySink: observer,
		AuditLog:  n.openAuditLog(sb),
		OnPanic:   func(what string) { panic("a node could not answer a request: " + what) },

		OnCreateCluster:  func() { n.observeBootstrap(sb) },
		OnLeaderTransfer: func() { n.observeLeaderTransfer(sb) },
	})
}

func (n *nodeMachine) observeLeaderTransfer(sb *sandbox.Sandbox) {
	if !sb.IsClosed() && !n.isIntruder {
		n.world.deps.Monitors.RecordLeaderTransfer(n.name)
	}
}

// trySetProcess registers process as the node's current process, unless it has already crashed.
func (n *nodeMachine) trySetProcess(sb *sandbox.Sandbox, process *nodes.Node, openDisk *disk.ProcessHandle) bool {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	if n.sandbox != sb {
		return false
	}
	n.process, n.diskHandle = process, openDisk
	n.leakCheckRoots = append(n.leakCheckRoots, process)
	// Operators do not start older versions after the cluster version is raised.
	w, s := n.world, n.world.plan.Settings
	n.runsOldVersion = int(n.index) < min(s.OldVersionVoters, s.Voters) && w.Now() < s.UpgradeAt && w.clusterVersion == 0 && !n.isUpgraded
	if n.runsOldVersion {
		process.SetMaxClusterVersion(0)
	}
	return true
}

// handleProcessExit cleans up after a halt or graceful shutdown, unless the process has already crashed.
func (n *nodeMachine) handleProcessExit(sb *sandbox.Sandbox, fate history.ProcessTransition, reason error) {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	if n.sandbox == sb {
		var message string
		if reason != nil {
			message = reason.Error()
		}
		n.world.recordProcessEvent(n.name, fate, message)
		if fate == history.ProcessHalted && !n.isIntruder {
			n.world.deps.Monitors.CheckHalt(n.name, reason, n.faultHistory(n.world.plan.Settings.WriteDeadline))
		}
		n.terminateProcess(disk.CrashKeepsWrites)
	}
}

// terminateProcess closes the sandbox and stops the process's goroutines. The caller holds world.mu.
func (n *nodeMachine) terminateProcess(unsynced disk.CrashKind) {
	n.refreshNodeState()
	n.kill()
	n.disk.SetCrashKind(unsynced)
	n.disk.Crash()
	cancel := n.cancel
	n.process, n.diskHandle, n.cancel = nil, nil, nil
	n.lastNodeState.Running, n.lastNodeState.Paused = false, false
	// Stop goroutines that are only blocked on the context.
	go cancel(nodes.ErrSimulatedCrash)
}
