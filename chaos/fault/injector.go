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
	cluster         ClusterSpec
	scheduleAction  func(d time.Duration, do func())
	backgroundTasks *backgroundTasks

	mu              sync.Mutex
	cutLinks        overrideMap[directedLink, struct{}]
	linkQuality     *targetSetting[directedLink, LinkQuality]
	pausedProcesses overrideMap[string, PauseMode]
	diskQuality     *targetSetting[string, DiskQuality]
	clockRates      *targetSetting[string, ClockRate]
	// preemptions holds the nodes whose threads get descheduled.
	preemptions *targetSetting[string, Preemption]
	// keptDownProcesses holds the processes that must not run.
	keptDownProcesses overrideMap[string, struct{}]
	// Nodes in dataLossNodes and retiredNodes are never restarted. unusedSpares holds the spares that have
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
	aclWasSet         bool
	// firstErr is the first unexpected target error.
	firstErr error
}

// directedLink is one direction of a link.
type directedLink struct{ from, to string }

func compareLinks(a, b directedLink) int {
	return cmp.Or(CompareNames(a.from, b.from), CompareNames(a.to, b.to))
}

// NewInjector returns an Injector with no active faults. The schedule function must run do after d, on
// the goroutine that calls Inject.
func NewInjector(cluster ClusterSpec, target Target, schedule func(d time.Duration, do func())) *Injector {
	o := &Injector{
		target: target, capabilities: target.Capabilities(), cluster: cluster, scheduleAction: schedule, backgroundTasks: newBackgroundTasks(),
		cutLinks: overrideMap[directedLink, struct{}]{}, pausedProcesses: overrideMap[string, PauseMode]{}, keptDownProcesses: overrideMap[string, struct{}]{},
		swappedDisks: overrideMap[string, DiskContents]{}, intruders: overrideMap[string, struct{}]{},
		linkQuality: newTargetSetting(func(link directedLink, states []LinkQuality) error {
			return target.SetLinkQuality(link.from, link.to, worstLinkQuality(states))
		}),
		diskQuality: newTargetSetting(func(node string, states []DiskQuality) error {
			return target.SetDiskQuality(node, worstDiskQuality(states))
		}),
		clockRates: newTargetSetting(func(name string, states []ClockRate) error {
			return target.SetClockRate(name, newestState(states, cluster.ClockRates[name]))
		}),
		preemptions: newTargetSetting(func(node string, states []Preemption) error {
			return target.SetPreemption(node, newestState(states, Preemption{}))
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
func (o *Injector) Inject(id int, duration time.Duration, effect *Effect, eventSource string, rng *rand.Rand) (*Injection, bool) {
	in := &Injection{
		id: id, duration: duration, effect: effect, injector: o, target: o.target, eventSource: eventSource, rng: rng, undoKeys: map[any]bool{},
	}
	if err := effect.kind.inject(in, effect.params); errors.Is(err, errNoVictim) {
		in.Heal() // revert any partial changes
		return nil, false
	}
	in.eventSource = ""
	return in, true
}

// StopBackground cancels all background actions and waits for them to return.
func (o *Injector) StopBackground() { o.backgroundTasks.stop() }

// Err returns the first unexpected target error, which indicates a broken run.
func (o *Injector) Err() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.firstErr
}

// recordErrLocked records the first unexpected error.
func (o *Injector) recordErrLocked(err error) {
	if err != nil && !errors.Is(err, ErrUnsupported) && !errors.Is(err, ErrUnknownName) && o.firstErr == nil {
		o.firstErr = err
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

// startLocked starts a stopped process if it is eligible to run.
func (o *Injector) startLocked(name string) {
	switch {
	case o.isRunning(name) || o.isFinishedClient(name):
	case o.dataLossNodes[name] || o.retiredNodes[name] || o.unusedSpares[name]:
	case IsClient(name):
		o.recordErrLocked(o.target.StartClient(name))
	default:
		o.recordErrLocked(o.target.StartNode(name))
	}
}

// RestartProcess restarts a process that exited on its own.
func (o *Injector) RestartProcess(name string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.startLocked(name)
}

func (o *Injector) resumeLocked(name string) {
	if IsClient(name) && o.capabilities.Has(CanCommandClients) {
		o.recordErrLocked(o.target.SendCommand(name, ClientCommand{Kind: CommandCheckGrants}))
	}
	o.recordErrLocked(o.target.Resume(name))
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
func (o *Injector) keepsQuorumWithout(node string, losesDisk bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	voters, intact := 0, 0
	for _, n := range o.target.Nodes() {
		if !n.IsVoter || !losesDisk && n.Name == node {
			continue
		}
		voters++
		if o.hasIntactDiskLocked(n.Name) && n.Name != node {
			intact++
		}
	}
	if losesDisk && o.membershipChanged {
		intact-- // a pending membership change may remove another voter
	}
	return intact > voters/2 && intact > 0
}

// corruptDisk corrupts a node's disk and records that its data is lost.
func (o *Injector) corruptDisk(node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.runPreFaultCleanups(node)
	o.dataLossNodes[node] = true
	o.recordErrLocked(o.target.CorruptDisk(node))
}

// IsDownOrPaused reports whether any fault keeps a process down or paused.
func (o *Injector) IsDownOrPaused(name string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.keptDownProcesses.hasKey(name) || o.pausedProcesses.hasKey(name)
}

// IsNodeLost reports whether a node's data is lost, or another node has replaced it.
func (o *Injector) IsNodeLost(name string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.dataLossNodes[name] || o.retiredNodes[name] || o.wipedDisks[name]
}

// reserveSpare reserves and returns an unused spare node, or "" if none is left.
func (o *Injector) reserveSpare() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, spare := range o.cluster.Spares {
		if o.unusedSpares[spare] && !o.reservedSpares[spare] {
			o.reservedSpares[spare] = true
			return spare
		}
	}
	return ""
}

// markRemoved records that a node is about to be removed or demoted. After that, the cluster may be unable
// to distinguish the node from a clone.
func (o *Injector) markRemoved(node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.runPreFaultCleanups(node)
	o.everRemovedNodes[node] = true
}

// hasJoined reports whether the cluster has recorded the node's current process. Until it has, a copy
// of the node's disk is a valid substitute for the original.
func (o *Injector) hasJoined(node string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.everRemovedNodes[node] && slices.ContainsFunc(o.target.Nodes(), func(n NodeState) bool { return n.Name == node && n.HasJoined })
}

// markSpareStarted records that a spare has been started and may now be a member.
func (o *Injector) markSpareStarted(node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unusedSpares[node] = false
}

// IsUnusedSpare reports whether a node is a spare that has not been added.
func (o *Injector) IsUnusedSpare(node string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.unusedSpares[node]
}

// MembershipChanged reports whether the membership may have changed in this run.
func (o *Injector) MembershipChanged() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.membershipChanged
}

// markMembershipChanged records that the membership may change from now on.
func (o *Injector) markMembershipChanged() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.membershipChanged = true
}

// retireNode kills a replaced node and prevents it from restarting.
func (o *Injector) retireNode(node string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.runPreFaultCleanups(node)
	o.retiredNodes[node] = true
	delete(o.pausedProcesses, node)
	o.recordErrLocked(o.target.Crash(node, UnsyncedKept))
}

func (o *Injector) isRunning(name string) bool {
	if IsClient(name) {
		return slices.ContainsFunc(o.target.Clients(), func(c ClientState) bool { return c.Name == name && c.Running })
	}
	return slices.ContainsFunc(o.target.Nodes(), func(n NodeState) bool { return n.Name == name && n.Running })
}

func (o *Injector) isFinishedClient(name string) bool {
	return IsClient(name) && slices.ContainsFunc(o.target.Clients(), func(c ClientState) bool { return c.Name == name && c.Done })
}
