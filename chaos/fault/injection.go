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
func (inj *Injection) addUndo(state, key any, do func()) {
	if undoKey := [2]any{state, key}; !inj.hasUndoByKey[undoKey] {
		inj.hasUndoByKey[undoKey] = true
		inj.undoActions = append(inj.undoActions, do)
	}
}

func (inj *Injection) markAffected(names ...string) {
	for _, name := range names {
		if !slices.Contains(inj.affectedProcesses, name) {
			inj.affectedProcesses = append(inj.affectedProcesses, name)
		}
	}
}

func (inj *Injection) addParamDetail(format string, args ...any) {
	inj.paramDetails = append(inj.paramDetails, fmt.Sprintf(format, args...))
}

// cutLink blocks one direction of a link until the fault heals or restoreLink is called.
func (inj *Injection) cutLink(from, to string) {
	if from == to {
		return
	}
	o := inj.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	o.runPreFaultCleanups(from, to)
	if !o.cutLinks.hasKey(directedLink{from, to}) {
		o.recordErrLocked(o.target.CutLink(from, to))
	}
	o.cutLinks.set(directedLink{from, to}, inj.id, struct{}{})
	inj.addUndo("cut", directedLink{from, to}, func() { inj.restoreLink(from, to) })
}

func (inj *Injection) restoreLink(from, to string) {
	o := inj.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	if link := (directedLink{from, to}); o.cutLinks.remove(link, inj.id) && !o.cutLinks.hasKey(link) {
		o.recordErrLocked(o.target.RestoreLink(from, to))
	}
}

// cutBothWays blocks traffic between a and b until the fault heals or restoreBothWays is called.
func (inj *Injection) cutBothWays(a, b string) {
	inj.cutLink(a, b)
	inj.cutLink(b, a)
}

func (inj *Injection) restoreBothWays(a, b string) {
	inj.restoreLink(a, b)
	inj.restoreLink(b, a)
}

func (inj *Injection) impairLink(from, to string, q LinkQuality) {
	if from != to {
		inj.injector.linkQuality.addOverride(inj, directedLink{from, to}, q, from, to)
	}
}

// impairLinksOf degrades all links to and from a process, or all links if name is empty.
func (inj *Injection) impairLinksOf(name string, q LinkQuality) {
	for _, a := range inj.allProcesses() {
		for _, b := range inj.allProcesses() {
			if IsClient(a) && IsClient(b) {
				continue // client processes do not communicate
			}
			if name == "" || a == name || b == name {
				inj.impairLink(a, b, q)
			}
		}
	}
}

func (inj *Injection) impairAllLinks(q LinkQuality) error {
	inj.impairLinksOf("", q)
	return nil
}

// crash kills a process and keeps it down. See keepProcessDown.
func (inj *Injection) crash(name string, unsynced UnsyncedWrites) {
	if !inj.injector.capabilities.Has(CanLoseUnsyncedWrites) {
		unsynced = UnsyncedWritesKept
	}
	inj.keepProcessDown(name, func() error { return inj.target.Crash(name, unsynced) })
}

// stop shuts a process down gracefully and keeps it down. A paused process is resumed first.
func (inj *Injection) stop(name string) {
	inj.keepProcessDown(name, func() error {
		if inj.injector.pausedProcesses.hasKey(name) {
			inj.injector.recordErrLocked(inj.target.Resume(name))
		}
		return inj.target.Stop(name)
	})
}

// keepProcessDown terminates a process and prevents restarts until the fault heals or restart is called.
func (inj *Injection) keepProcessDown(name string, terminate func() error) {
	o := inj.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	o.runPreFaultCleanups(name)
	if !o.keptDownProcesses.hasKey(name) {
		o.recordErrLocked(terminate())
		delete(o.pausedProcesses, name)
	}
	o.keptDownProcesses.set(name, inj.id, struct{}{})
	inj.addUndo("down", name, func() { inj.restart(name) })
}

// restart restarts a process if no other fault keeps it down.
func (inj *Injection) restart(name string) {
	o := inj.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.keptDownProcesses.remove(name, inj.id) && !o.keptDownProcesses.hasKey(name) {
		o.startProcessLocked(name)
	}
}

// pause freezes a process until the fault heals or resume is called.
func (inj *Injection) pause(name string, mode PauseMode) {
	o := inj.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	inj.addUndo("pause", name, func() { inj.resume(name) })
	o.runPreFaultCleanups(name)
	if o.keptDownProcesses.hasKey(name) || !o.isRunning(name) {
		return
	}
	if !o.pausedProcesses.hasKey(name) {
		o.recordErrLocked(o.target.Pause(name, mode))
	}
	o.pausedProcesses.set(name, inj.id, mode)
}

func (inj *Injection) resume(name string) {
	o := inj.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.pausedProcesses.remove(name, inj.id) && !o.pausedProcesses.hasKey(name) {
		o.resumeProcessLocked(name)
	}
}

// impairDisk degrades a node's disk until the fault heals. If the node halts as a result, the nemesis restarts it.
func (inj *Injection) impairDisk(node string, q DiskQuality) {
	inj.injector.diskQuality.addOverride(inj, node, q, node)
}

func (inj *Injection) setClockRate(name string, r ClockRate) {
	inj.injector.clockRates.addOverride(inj, name, r)
}

func (inj *Injection) preemptThreads(node string, p Preemption) {
	inj.injector.preemptions.addOverride(inj, node, p, node)
}

// jumpWallClock steps a wall clock by d, and steps it back when the fault heals.
func (inj *Injection) jumpWallClock(name string, d time.Duration) {
	inj.recordErr(inj.target.JumpWallClock(name, d))
	inj.undoActions = append(inj.undoActions, func() { inj.recordErr(inj.target.JumpWallClock(name, -d)) })
}

func (inj *Injection) resetConnections(a, b string) {
	o := inj.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	o.runPreFaultCleanups(a, b)
	o.recordErrLocked(o.target.ResetConnections(a, b))
}

func (inj *Injection) sendCommand(client string, cmd ClientCommand) {
	inj.recordErr(inj.target.SendCommand(client, cmd))
}

// recordErr records an unexpected target error, which fails the run.
func (inj *Injection) recordErr(err error) {
	inj.injector.mu.Lock()
	defer inj.injector.mu.Unlock()
	inj.injector.recordErrLocked(err)
}

// runAfter runs do after d, unless the fault has healed by then.
func (inj *Injection) runAfter(d time.Duration, do func()) {
	inj.injector.scheduleAction(d, func() {
		if !inj.healed {
			do()
		}
	})
}

func (inj *Injection) runEvery(d time.Duration, do func()) {
	inj.runAfter(d, func() {
		do()
		inj.runEvery(d, do)
	})
}

// runNowAndEvery runs do immediately and then every d until the fault heals.
func (inj *Injection) runNowAndEvery(d time.Duration, do func()) {
	do()
	inj.runEvery(d, do)
}

// runAlternately runs first immediately and then alternates between the two functions every d.
func (inj *Injection) runAlternately(d time.Duration, first, second func()) {
	first()
	inj.runAfter(d, func() { inj.runAlternately(d, second, first) })
}

func (inj *Injection) spawn(do func(ctx context.Context)) { inj.injector.backgroundTasks.spawn(do) }
func (inj *Injection) spawnSerial(do func(ctx context.Context)) {
	inj.injector.backgroundTasks.spawnSerial(do)
}

// FormatParams formats the fault's parameters and the choices made at injection time.
func (inj *Injection) FormatParams() string {
	var words []string
	for _, f := range inj.effect.Fields() {
		words = append(words, f.Name+"="+f.Text())
	}
	return strings.Join(append(words, inj.paramDetails...), " ")
}

// AffectedProcesses returns the names of the processes that the fault has affected.
func (inj *Injection) AffectedProcesses() []string { return slices.Clone(inj.affectedProcesses) }

// IsActive reports whether any of the fault's effects are still active.
func (inj *Injection) IsActive() bool {
	o := inj.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.cutLinks.hasFault(inj.id) || o.linkQuality.hasFault(inj.id) || o.keptDownProcesses.hasFault(inj.id) ||
		o.pausedProcesses.hasFault(inj.id) || o.diskQuality.hasFault(inj.id) || o.clockRates.hasFault(inj.id) || o.preemptions.hasFault(inj.id) ||
		o.swappedDisks.hasFault(inj.id) || o.intruders.hasFault(inj.id)
}

// Heal reverts the fault.
func (inj *Injection) Heal() {
	inj.healed = true
	for _, do := range slices.Concat(inj.healActions, inj.undoActions) {
		do()
	}
	inj.healActions, inj.undoActions = nil, nil
}

// allProcesses returns all nodes that have been added, and all client processes.
func (inj *Injection) allProcesses() []string { return slices.Concat(inj.members(), inj.clients()) }

// members returns the members of the cluster, running or not.
func (inj *Injection) members() []string {
	return inj.filterNodes(func(n NodeState) bool { return n.IsMember })
}

// voters returns the voting members, running or not.
func (inj *Injection) voters() []string {
	return inj.filterNodes(func(n NodeState) bool { return n.IsVoter })
}

// liveMembers returns the running, unpaused members whose data is intact.
func (inj *Injection) liveMembers() []string {
	return inj.filterNodes(func(n NodeState) bool {
		return n.Running && !n.Paused && n.IsMember && !inj.injector.IsNodeLost(n.Name)
	})
}

func (inj *Injection) filterNodes(match func(NodeState) bool) []string {
	var names []string
	for _, n := range inj.target.Nodes() {
		if match(n) {
			names = append(names, n.Name)
		}
	}
	return names
}

func (inj *Injection) clients() []string {
	var names []string
	for _, c := range inj.target.Clients() {
		names = append(names, c.Name)
	}
	return names
}

// liveClients returns the running, unpaused client processes.
func (inj *Injection) liveClients() []string {
	var names []string
	for _, c := range inj.target.Clients() {
		if c.Running && !c.Paused && !c.Done {
			names = append(names, c.Name)
		}
	}
	return names
}

func formatProcessGroup(names []string) string { return strings.Join(names, "+") }
