package fault

import (
	"maps"
	"slices"
)

// HealProcesses clears all faults on the given nodes and clients and the links between them, and restarts any
// that are down. Other nodes stay faulty. It also restores the link speed of every client, because
// slow clients hold locks longer and would delay the healed clients queued behind them, and
// replaces all revoked certificates.
func (i *Injector) HealProcesses(nodes, clients []string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.runPreFaultCleanups()
	names := slices.Concat(nodes, clients)
	isHealed := func(name string) bool { return slices.Contains(names, name) }
	for _, link := range slices.SortedFunc(maps.Keys(i.cutLinks), compareLinks) {
		if isHealed(link.from) && isHealed(link.to) {
			delete(i.cutLinks, link)
			i.recordErrLocked(i.target.RestoreLink(link.from, link.to))
		}
	}
	for _, link := range slices.SortedFunc(maps.Keys(i.linkQuality.overrideMap), compareLinks) {
		if isHealed(link.from) && isHealed(link.to) || IsClient(link.from) || IsClient(link.to) {
			i.recordErrLocked(i.linkQuality.clearOverrides(link))
		}
	}
	for _, client := range slices.Sorted(maps.Keys(i.revokedClients)) {
		i.replaceCertificateLocked(client)
	}
	for _, name := range names {
		i.healProcessLocked(name)
	}
	// Stop the simulated load from other principals, or the leader could legitimately keep rejecting requests.
	for _, node := range slices.Sorted(maps.Keys(i.preemptions.overrideMap)) {
		if newestOverride(i.preemptions.valuesFor(node), Preemption{}).ExhaustedResources != 0 {
			i.recordErrLocked(i.preemptions.clearOverrides(node))
		}
	}
}

func (i *Injector) healProcessLocked(name string) {
	i.recordErrLocked(i.diskQuality.clearOverrides(name))
	i.recordErrLocked(i.clockRates.clearOverrides(name))
	i.recordErrLocked(i.preemptions.clearOverrides(name))
	if i.pausedProcesses.hasKey(name) {
		delete(i.pausedProcesses, name)
		i.resumeProcessLocked(name)
	}
	delete(i.keptDownProcesses, name)
	if i.swappedDisks.hasKey(name) {
		i.swapDiskLocked(0, name, DiskOriginal)
		return
	}
	i.startProcessLocked(name)
}
