package fault

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

var errNoVictim = errors.New("fault: no eligible process")

// Injection is an active fault. It tracks its changes to the target so that Heal can revert them.
type Injection struct {
	id       int
	duration time.Duration
	effect   *Effect
	injector *Injector
	target   Target
	// rng is dedicated to this fault.
	rng *rand.Rand
	// eventSource is the process that reported the triggering event, if any. It is only set during
	// Inject.
	eventSource string
	healed      bool
	// Heal runs healActions first, and then undoActions, which revert the fault's changes.
	healActions, undoActions []func()
	hasUndoByKey             map[any]bool
	affectedProcesses        []string
	paramDetails             []string
}

// addUndo registers an undo function. Duplicate registrations for a state and key are ignored.
func (in *Injection) addUndo(state, key any, do func()) {
	if undoKey := [2]any{state, key}; !in.hasUndoByKey[undoKey] {
		in.hasUndoByKey[undoKey] = true
		in.undoActions = append(in.undoActions, do)
	}
}

func (in *Injection) markAffected(names ...string) {
	for _, name := range names {
		if !slices.Contains(in.affectedProcesses, name) {
			in.affectedProcesses = append(in.affectedProcesses, name)
		}
	}
}

func (in *Injection) addParamDetail(format string, args ...any) {
	in.paramDetails = append(in.paramDetails, fmt.Sprintf(format, args...))
}

// cutLink blocks one direction of a link until the fault heals or restoreLink is called.
func (in *Injection) cutLink(from, to string) {
	if from == to {
		return
	}
	o := in.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	o.runPreFaultCleanups(from, to)
	if !o.cutLinks.hasKey(directedLink{from, to}) {
		o.recordErrLocked(o.target.CutLink(from, to))
	}
	o.cutLinks.set(directedLink{from, to}, in.id, struct{}{})
	in.addUndo("cut", directedLink{from, to}, func() { in.restoreLink(from, to) })
}

func (in *Injection) restoreLink(from, to string) {
	o := in.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	if link := (directedLink{from, to}); o.cutLinks.remove(link, in.id) && !o.cutLinks.hasKey(link) {
		o.recordErrLocked(o.target.RestoreLink(from, to))
	}
}

// cutBothWays blocks traffic between a and b until the fault heals or restoreBothWays is called.
func (in *Injection) cutBothWays(a, b string) {
	in.cutLink(a, b)
	in.cutLink(b, a)
}

func (in *Injection) restoreBothWays(a, b string) {
	in.restoreLink(a, b)
	in.restoreLink(b, a)
}

func (in *Injection) impairLink(from, to string, q LinkQuality) {
	if from != to {
		in.injector.linkQuality.addOverride(in, directedLink{from, to}, q, from, to)
	}
}

// impairLinksOf degrades all links to and from a process, or all links if name is empty.
func (in *Injection) impairLinksOf(name string, q LinkQuality) {
	for _, a := range in.allProcesses() {
		for _, b := range in.allProcesses() {
			if IsClient(a) && IsClient(b) {
				continue // client processes do not communicate
			}
			if name == "" || a == name || b == name {
				in.impairLink(a, b, q)
			}
		}
	}
}

func (in *Injection) impairAllLinks(q LinkQuality) error {
	in.impairLinksOf("", q)
	return nil
}

// crash kills a process and keeps it down. See keepProcessDown.
func (in *Injection) crash(name string, unsynced UnsyncedWrites) {
	if !in.injector.capabilities.Has(CanLoseUnsyncedWrites) {
		unsynced = UnsyncedWritesKept
	}
	in.keepProcessDown(name, func() error { return in.target.Crash(name, unsynced) })
}

// stop shuts a process down gracefully and keeps it down. A paused process is resumed first.
func (in *Injection) stop(name string) {
	in.keepProcessDown(name, func() error {
		if in.injector.pausedProcesses.hasKey(name) {
			in.injector.recordErrLocked(in.target.Resume(name))
		}
		return in.target.Stop(name)
	})
}

// keepProcessDown terminates a process and prevents restarts until the fault heals or restart is called.
func (in *Injection) keepProcessDown(name string, terminate func() error) {
	o := in.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	o.runPreFaultCleanups(name)
	if !o.keptDownProcesses.hasKey(name) {
		o.recordErrLocked(terminate())
		delete(o.pausedProcesses, name)
	}
	o.keptDownProcesses.set(name, in.id, struct{}{})
	in.addUndo("down", name, func() { in.restart(name) })
}

// restart restarts a process if no other fault keeps it down.
func (in *Injection) restart(name string) {
	o := in.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.keptDownProcesses.remove(name, in.id) && !o.keptDownProcesses.hasKey(name) {
		o.startProcessLocked(name)
	}
}

// pause freezes a process until the fault heals or resume is called.
func (in *Injection) pause(name string, mode PauseMode) {
	o := in.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	in.addUndo("pause", name, func() { in.resume(name) })
	o.runPreFaultCleanups(name)
	if o.keptDownProcesses.hasKey(name) || !o.isRunning(name) {
		return
	}
	if !o.pausedProcesses.hasKey(name) {
		o.recordErrLocked(o.target.Pause(name, mode))
	}
	o.pausedProcesses.set(name, in.id, mode)
}

func (in *Injection) resume(name string) {
	o := in.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.pausedProcesses.remove(name, in.id) && !o.pausedProcesses.hasKey(name) {
		o.resumeProcessLocked(name)
	}
}

// impairDisk degrades a node's disk until the fault heals. If the node halts as a result, the nemesis restarts it.
func (in *Injection) impairDisk(node string, q DiskQuality) {
	in.injector.diskQuality.addOverride(in, node, q, node)
}

func (in *Injection) setClockRate(name string, r ClockRate) {
	in.injector.clockRates.addOverride(in, name, r)
}

func (in *Injection) preemptThreads(node string, p Preemption) {
	in.injector.preemptions.addOverride(in, node, p, node)
}

// jumpWallClock steps a wall clock by d, and steps it back when the fault heals.
func (in *Injection) jumpWallClock(name string, d time.Duration) {
	in.recordErr(in.target.JumpWallClock(name, d))
	in.undoActions = append(in.undoActions, func() { in.recordErr(in.target.JumpWallClock(name, -d)) })
}

func (in *Injection) resetConnections(a, b string) {
	o := in.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	o.runPreFaultCleanups(a, b)
	o.recordErrLocked(o.target.ResetConnections(a, b))
}

func (in *Injection) sendCommand(client string, cmd ClientCommand) {
	in.recordErr(in.target.SendCommand(client, cmd))
}

// recordErr records an unexpected target error, which fails the run.
func (in *Injection) recordErr(err error) {
	in.injector.mu.Lock()
	defer in.injector.mu.Unlock()
	in.injector.recordErrLocked(err)
}

// runAfter runs do after d, unless the fault has healed by then.
func (in *Injection) runAfter(d time.Duration, do func()) {
	in.injector.scheduleAction(d, func() {
		if !in.healed {
			do()
		}
	})
}

func (in *Injection) runEvery(d time.Duration, do func()) {
	in.runAfter(d, func() {
		do()
		in.runEvery(d, do)
	})
}

// runNowAndEvery runs do immediately and then every d until the fault heals.
func (in *Injection) runNowAndEvery(d time.Duration, do func()) {
	do()
	in.runEvery(d, do)
}

// runAlternately runs first immediately and then alternates between the two functions every d.
func (in *Injection) runAlternately(d time.Duration, first, second func()) {
	first()
	in.runAfter(d, func() { in.runAlternately(d, second, first) })
}

func (in *Injection) spawn(do func(ctx context.Context)) { in.injector.backgroundTasks.spawn(do) }
func (in *Injection) spawnSerial(do func(ctx context.Context)) {
	in.injector.backgroundTasks.spawnSerial(do)
}

// FormatParams formats the fault's parameters and the choices made at injection time.
func (in *Injection) FormatParams() string {
	var words []string
	for _, f := range in.effect.Fields() {
		words = append(words, f.Name+"="+f.Text())
	}
	return strings.Join(append(words, in.paramDetails...), " ")
}

// AffectedProcesses returns the names of the processes that the fault has affected.
func (in *Injection) AffectedProcesses() []string { return slices.Clone(in.affectedProcesses) }

// IsActive reports whether any of the fault's effects are still active.
func (in *Injection) IsActive() bool {
	o := in.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.cutLinks.hasFault(in.id) || o.linkQuality.hasFault(in.id) || o.keptDownProcesses.hasFault(in.id) ||
		o.pausedProcesses.hasFault(in.id) || o.diskQuality.hasFault(in.id) || o.clockRates.hasFault(in.id) || o.preemptions.hasFault(in.id) ||
		o.swappedDisks.hasFault(in.id) || o.intruders.hasFault(in.id)
}

// Heal reverts the fault.
func (in *Injection) Heal() {
	in.healed = true
	for _, do := range slices.Concat(in.healActions, in.undoActions) {
		do()
	}
	in.healActions, in.undoActions = nil, nil
}

// allProcesses returns all nodes that have been added, and all client processes.
func (in *Injection) allProcesses() []string { return slices.Concat(in.members(), in.clients()) }

// members returns the members of the cluster, running or not.
func (in *Injection) members() []string {
	return in.filterNodes(func(n NodeState) bool { return n.IsMember })
}

// voters returns the voting members, running or not.
func (in *Injection) voters() []string {
	return in.filterNodes(func(n NodeState) bool { return n.IsVoter })
}

// liveMembers returns the running, unpaused members whose data is intact.
func (in *Injection) liveMembers() []string {
	return in.filterNodes(func(n NodeState) bool { return n.Running && !n.Paused && n.IsMember && !in.injector.IsNodeLost(n.Name) })
}

func (in *Injection) filterNodes(match func(NodeState) bool) []string {
	var names []string
	for _, n := range in.target.Nodes() {
		if match(n) {
			names = append(names, n.Name)
		}
	}
	return names
}

func (in *Injection) clients() []string {
	var names []string
	for _, c := range in.target.Clients() {
		names = append(names, c.Name)
	}
	return names
}

// liveClients returns the running, unpaused client processes.
func (in *Injection) liveClients() []string {
	var names []string
	for _, c := range in.target.Clients() {
		if c.Running && !c.Paused && !c.Done {
			names = append(names, c.Name)
		}
	}
	return names
}

func formatProcessGroup(names []string) string { return strings.Join(names, "+") }
