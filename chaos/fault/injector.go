package fault

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Injector tracks the active faults and applies their combined effect to the target, which allows
// faults to overlap. It is safe for concurrent use.
type Injector struct {
	target          Target
	capabilities    Capabilities
	clusterSpec     ClusterSpec
	scheduleAction  func(d time.Duration, do func())
	backgroundTasks *backgroundTasks

	mu              sync.Mutex
	cutLinks        overrideMap[directedLink, struct{}]
	linkQuality     *overridableSetting[directedLink, LinkQuality]
	pausedProcesses overrideMap[string, PauseMode]
	diskQuality     *overridableSetting[string, DiskQuality]
	clockRates      *overridableSetting[string, ClockRate]
	// preemptions holds the nodes whose threads get descheduled.
	preemptions       *overridableSetting[string, Preemption]
	keptDownProcesses overrideMap[string, struct{}]
	// revokedClients holds the clients whose current certificate may have been revoked.
	revokedClients map[string]bool
	// revokedSerials lists all certificates that a fault has tried to revoke.
	revokedSerials []string
	// Nodes in dataLossNodes and retiredNodes stay down once they have exited. unusedSpares holds the spares that have
	// not been added, and reservedSpares those that a fault is about to add. everRemovedNodes includes nodes
	// that have since rejoined.
	dataLossNodes, retiredNodes, unusedSpares, reservedSpares, everRemovedNodes map[string]bool
	// swappedDisks and wipedDisks are keyed by node. A wiped disk is permanently lost and can be
	// replaced.
	swappedDisks overrideMap[string, DiskContents]
	wipedDisks   map[string]bool
	// copiedDisks holds the nodes whose disks have been copied since the last restore.
	copiedDisks map[string]bool
	// intruders holds the machines in use by intruders. preFaultCleanups is keyed by machine name.
	intruders        overrideMap[string, struct{}]
	preFaultCleanups map[string]func()
	// membershipChanged is true if the membership may have changed in this run.
	membershipChanged bool
	// pendingMembershipChanges counts the changes that are queued or running. A change that has failed may
	// still take effect until membershipUncertainUntil.
	pendingMembershipChanges int
	membershipUncertainUntil time.Duration
	aclWasSet                bool
	firstErr                 error
}

type directedLink struct{ from, to string }

func compareLinks(a, b directedLink) int {
	return cmp.Or(CompareNames(a.from, b.from), CompareNames(a.to, b.to))
}

// NewInjector returns an Injector with no active faults. The schedule function must run do after d, on
// the goroutine that calls Inject.
func NewInjector(cluster ClusterSpec, target Target, schedule func(d time.Duration, do func())) *Injector {
	o := &Injector{
		target: target, capabilities: target.Capabilities(), clusterSpec: cluster, scheduleAction: schedule,
		backgroundTasks: newBackgroundTasks(),
		cutLinks:        overrideMap[directedLink, struct{}]{}, pausedProcesses: overrideMap[string, PauseMode]{},
		keptDownProcesses: overrideMap[string, struct{}]{}, revokedClients: map[string]bool{},
		swappedDisks: overrideMap[string, DiskContents]{}, intruders: overrideMap[string, struct{}]{},
		linkQuality: newOverridableSetting(func(link directedLink, values []LinkQuality) error {
			return target.SetLinkQuality(link.from, link.to, worstLinkQuality(values))
		}),
		diskQuality: newOverridableSetting(func(node string, values []DiskQuality) error {
			return target.SetDiskQuality(node, worstDiskQuality(values))
		}),
		clockRates: newOverridableSetting(func(name string, values []ClockRate) error {
			return target.SetClockRate(name, newestOverride(values, cluster.ClockRates[name]))
		}),
		preemptions: newOverridableSetting(func(node string, values []Preemption) error {
			return target.SetPreemption(node, newestOverride(values, Preemption{}))
		}),
		dataLossNodes: map[string]bool{}, retiredNodes: map[string]bool{}, unusedSpares: map[string]bool{}, reservedSpares: map[string]bool{},
		everRemovedNodes: map[string]bool{}, wipedDisks: map[string]bool{}, copiedDisks: map[string]bool{}, preFaultCleanups: map[string]func(){},
	}
	for _, spare := range cluster.Spares {
		o.unusedSpares[spare] = true
	}
	return o
}

// Inject injects a fault with the given duration. It returns false if no process is eligible. If
// eventSource is set, the "leader" and "any" selectors resolve to that node.
func (i *Injector) Inject(id int, duration time.Duration, effect *Effect, eventSource string, rng *rand.Rand) (*Injection, bool) {
	in := &Injection{
		id: id, duration: duration, effect: effect, injector: i, target: i.target, eventSource: eventSource,
		rng: rng, hasUndoByKey: map[any]bool{},
	}
	if err := effect.kind.inject(in, effect.params); errors.Is(err, errNoVictim) {
		in.Heal() // revert any partial changes
		return nil, false
	}
	in.eventSource = ""
	return in, true
}

// StopBackground cancels all background actions and waits for them to return.
func (i *Injector) StopBackground() { i.backgroundTasks.stop() }

// Err returns the first unexpected target error, which indicates a broken run.
func (i *Injector) Err() error {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.firstErr
}

// recordErrLocked records the first unexpected error.
func (i *Injector) recordErrLocked(err error) {
	if err != nil && !errors.Is(err, ErrUnsupported) && !errors.Is(err, ErrUnknownName) && i.firstErr == nil {
		i.firstErr = err
	}
}

// worstLinkQuality merges link impairments by taking the most severe value of each field.
func worstLinkQuality(all []LinkQuality) LinkQuality {
	var worst LinkQuality
	for _, q := range all {
		worst.Latency = max(worst.Latency, q.Latency)
		worst.Jitter = max(worst.Jitter, q.Jitter)
		worst.MaxBulkDelay = max(worst.MaxBulkDelay, q.MaxBulkDelay)
		worst.LossPPM = max(worst.LossPPM, q.LossPPM)
		worst.LossStall = max(worst.LossStall, q.LossStall)
		worst.ResetPPM = max(worst.ResetPPM, q.ResetPPM)
		worst.StallPPM = max(worst.StallPPM, q.StallPPM)
		worst.MaxStall = max(worst.MaxStall, q.MaxStall)
		worst.DuplicatePPM = max(worst.DuplicatePPM, q.DuplicatePPM)
		worst.ReorderPPM = max(worst.ReorderPPM, q.ReorderPPM)
		worst.BlockUDP, worst.BlockTCP = worst.BlockUDP || q.BlockUDP, worst.BlockTCP || q.BlockTCP
		worst.DropIdleAfter = stricterLimit(worst.DropIdleAfter, q.DropIdleAfter)
		worst.Bandwidth = stricterLimit(worst.Bandwidth, q.Bandwidth)
		worst.MaxPacketSize = stricterLimit(worst.MaxPacketSize, q.MaxPacketSize)
	}
	return worst
}

// stricterLimit returns the lower of two limits, where 0 means unlimited.
func stricterLimit[T int | time.Duration](a, b T) T { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// startProcessLocked starts a stopped process if it is eligible to run.
func (i *Injector) startProcessLocked(name string) {
	switch {
	case i.isRunning(name) || i.isFinishedClient(name):
	case i.dataLossNodes[name] || i.retiredNodes[name] || i.unusedSpares[name]:
	case IsClient(name):
		i.recordErrLocked(i.target.StartClient(name))
	default:
		i.recordErrLocked(i.target.StartNode(name))
	}
}

// RestartProcess restarts a process that exited on its own.
func (i *Injector) RestartProcess(name string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.startProcessLocked(name)
}

func (i *Injector) resumeProcessLocked(name string) {
	if IsClient(name) && i.capabilities.Has(CanCommandClients) {
		i.recordErrLocked(i.target.SendCommand(name, ClientCommand{Kind: CommandCheckGrants}))
	}
	i.recordErrLocked(i.target.Resume(name))
}

// worstDiskQuality merges disk impairments by taking the most severe value of each field.
func worstDiskQuality(all []DiskQuality) DiskQuality {
	var worst DiskQuality
	for _, q := range all {
		worst.SyncDelay = max(worst.SyncDelay, q.SyncDelay)
		worst.StallIO = worst.StallIO || q.StallIO
		worst.FailSyncs = worst.FailSyncs || q.FailSyncs
		worst.NoSpace = worst.NoSpace || q.NoSpace
	}
	return worst
}

// keepsQuorumWithout reports whether a majority of voters would still have intact data without node. If
// losesDisk is true, the node is assumed to remain a voter. Otherwise, it is assumed to be removed or
// demoted.
func (i *Injector) keepsQuorumWithout(node string, losesDisk bool) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	voters, intact := 0, 0
	for _, n := range i.target.Nodes() {
		if !n.IsVoter || !losesDisk && n.Name == node {
			continue
		}
		voters++
		if i.hasIntactDiskLocked(n.Name) && n.Name != node {
			intact++
		}
	}
	if losesDisk && !i.isMembershipSettledLocked() {
		intact-- // a pending membership change may remove another voter
	}
	return intact > voters/2 && intact > 0
}

// corruptDisk corrupts a node's disk and records that its data is lost.
func (i *Injector) corruptDisk(node string, c DiskCorruption) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.runPreFaultCleanups(node)
	i.dataLossNodes[node] = true
	i.recordErrLocked(i.target.CorruptDisk(node, c))
}

// restartCorruptedNode makes a running node read its corrupted disk. Nothing else restarts such a node.
func (i *Injector) restartCorruptedNode(node string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.isRunning(node) && !i.pausedProcesses.hasKey(node) && !i.keptDownProcesses.hasKey(node) && !i.retiredNodes[node] {
		i.recordErrLocked(i.target.Crash(node, UnsyncedWritesKept))
		i.recordErrLocked(i.target.StartNode(node))
	}
}

// IsDownOrPaused reports whether any fault keeps a process down or paused.
func (i *Injector) IsDownOrPaused(name string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.keptDownProcesses.hasKey(name) || i.pausedProcesses.hasKey(name)
}

// IsNodeLost reports whether a node's data is lost, or another node has replaced it.
func (i *Injector) IsNodeLost(name string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.isNodeLostLocked(name)
}

func (i *Injector) isNodeLostLocked(name string) bool {
	return i.dataLossNodes[name] || i.retiredNodes[name] || i.wipedDisks[name]
}

// reserveSpare reserves and returns an unused spare node, or "" if none is left.
func (i *Injector) reserveSpare() string {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, spare := range i.clusterSpec.Spares {
		if i.unusedSpares[spare] && !i.reservedSpares[spare] {
			i.reservedSpares[spare] = true
			return spare
		}
	}
	return ""
}

// markNodeRemoved records that a node is about to be removed or demoted. After that, the cluster may be unable
// to distinguish the node from a clone.
func (i *Injector) markNodeRemoved(node string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.runPreFaultCleanups(node)
	i.everRemovedNodes[node] = true
}

// hasJoined reports whether the cluster has recorded the node's current process. Until it has, a copy
// of the node's disk is a valid substitute for the original.
func (i *Injector) hasJoined(node string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return !i.everRemovedNodes[node] && slices.ContainsFunc(i.target.Nodes(), func(n NodeState) bool { return n.Name == node && n.HasJoined })
}

// markSpareStarted records that a spare has been started and may now be a member.
func (i *Injector) markSpareStarted(node string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.unusedSpares[node] = false
}

// IsUnusedSpare reports whether a node is a spare that has not been added.
func (i *Injector) IsUnusedSpare(node string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.unusedSpares[node]
}

// retireNode kills a replaced node and prevents it from restarting.
func (i *Injector) retireNode(node string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.runPreFaultCleanups(node)
	i.retiredNodes[node] = true
	delete(i.pausedProcesses, node)
	i.recordErrLocked(i.target.Crash(node, UnsyncedWritesKept))
}

func (i *Injector) isRunning(name string) bool {
	if IsClient(name) {
		return slices.ContainsFunc(i.target.Clients(), func(c ClientState) bool { return c.Name == name && c.Running })
	}
	return slices.ContainsFunc(i.target.Nodes(), func(n NodeState) bool { return n.Name == name && n.Running })
}

func (i *Injector) isFinishedClient(name string) bool {
	return IsClient(name) && slices.ContainsFunc(i.target.Clients(), func(c ClientState) bool { return c.Name == name && c.Done })
}
