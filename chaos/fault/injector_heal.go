package fault

import (
	"maps"
	"slices"
)

// HealProcesses clears all faults on the given nodes and clients and the links between them, and restarts any
// that are down. Other nodes stay faulty. It also restores the link speed of every client, because
// slow clients hold locks longer and would delay the healed clients queued behind them.
func (o *Injector) HealProcesses(nodes, clients []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.runPreFaultCleanups()
	names := slices.Concat(nodes, clients)
	isHealed := func(name string) bool { return slices.Contains(names, name) }
	for _, link := range slices.SortedFunc(maps.Keys(o.cutLinks), compareLinks) {
		if isHealed(link.from) && isHealed(link.to) {
			delete(o.cutLinks, link)
			o.recordErrLocked(o.target.RestoreLink(link.from, link.to))
		}
	}
	for _, link := range slices.SortedFunc(maps.Keys(o.linkQuality.overrideMap), compareLinks) {
		if isHealed(link.from) && isHealed(link.to) || IsClient(link.from) || IsClient(link.to) {
			o.recordErrLocked(o.linkQuality.clearOverrides(link))
		}
	}
	for _, name := range names {
		o.healProcessLocked(name)
	}
	// Stop the simulated load from other principals, or the leader could legitimately keep rejecting requests.
	for _, node := range slices.Sorted(maps.Keys(o.preemptions.overrideMap)) {
		if newestState(o.preemptions.statesOf(node), Preemption{}).ExhaustedResources != 0 {
			o.recordErrLocked(o.preemptions.clearOverrides(node))
		}
	}
}

func (o *Injector) healProcessLocked(name string) {
	o.recordErrLocked(o.diskQuality.clearOverrides(name))
	o.recordErrLocked(o.clockRates.clearOverrides(name))
	o.recordErrLocked(o.preemptions.clearOverrides(name))
	if o.pausedProcesses.hasKey(name) {
		delete(o.pausedProcesses, name)
		o.resumeLocked(name)
	}
	delete(o.keptDownProcesses, name)
	if o.swappedDisks.hasKey(name) {
		o.swapDiskLocked(0, name, DiskOriginal)
		return
	}
	o.startLocked(name)
}
