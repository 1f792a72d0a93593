package oracle

import (
	"maps"
	"slices"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// PathOwnership checks that each path in a federation is served by at most one cluster, based on the applied
// routing tables.
var PathOwnership = Oracle{
	history.OraclePathOwnership, "At most one cluster serves a path, and exactly one does after healing and syncing. " +
		"No other cluster grants its lock or writes its value, and it does not move while it has a grant or a lock delay. " +
		"A move leaves no waiters behind.", checkPathOwnership,
}

// clusterRoutes maps cluster names to routes. It includes only clusters whose routing table is confirmed.
type clusterRoutes map[string]model.Routes

func (r clusterRoutes) updateRoutes(l history.Line) {
	switch e := l.Event.(type) {
	case history.Epoch, history.DataLoss:
		delete(r, l.Cluster)
	case history.Entry:
		if e.Table.Active {
			r[l.Cluster] = model.RoutesFromTable(e.Table)
		} else if e.Table != (history.RouteTable{}) {
			delete(r, l.Cluster)
		}
	}
}

func (r clusterRoutes) servesPath(cluster, path string) bool {
	return r[cluster].PathOwner(path).IsServedBy(cluster)
}

func (r clusterRoutes) clustersServing(namespace string, slot int) (names []string) {
	for name, routes := range r {
		if routes.SlotOwner(namespace, slot).IsServedBy(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

type ownershipChecker struct {
	Assessment
	clusterRoutes
	// activeLockChanges holds, by cluster, the change that began each active grant, waiter and lock delay.
	activeLockChanges map[string][]recordedChange
}

func checkPathOwnership(log *history.Log) Assessment {
	o := ownershipChecker{clusterRoutes: clusterRoutes{}, activeLockChanges: map[string][]recordedChange{}}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Entry:
			o.checkEntry(l, e)
		case history.Epoch:
			o.updateRoutes(l)
			o.activeLockChanges[l.Cluster] = slices.DeleteFunc(o.activeLockChanges[l.Cluster],
				func(active recordedChange) bool { return active.change.Kind == history.ChangeQueued })
		case history.DataLoss:
			o.updateRoutes(l)
			delete(o.activeLockChanges, l.Cluster)
		case history.Phase:
			if e.Name == history.PhaseSettled {
				o.checkOwnersPerHashSlot(l.Seq, 1 /* minOwners */)
				o.checkWaiters(l.Seq)
			}
		}
	}
	return o.Assessment
}

func (o *ownershipChecker) checkEntry(l history.Line, e history.Entry) {
	oldRoutes := maps.Clone(o.clusterRoutes)
	o.updateRoutes(l)
	for _, c := range e.Changes {
		o.updateActiveLockChanges(l, c)
		if c.Kind != history.ChangeGranted && c.Kind != history.ChangeValueSet {
			continue
		}
		o.countCheck()
		if !oldRoutes.servesPath(l.Cluster, c.Path) && !o.servesPath(l.Cluster, c.Path) {
			o.reportViolation([]uint64{l.Seq}, "cluster %s does not serve %s, but changed it: %v", l.Cluster, c.Path, c)
		}
	}
	if !e.Table.Active {
		return
	}
	o.checkOwnersPerHashSlot(l.Seq, 0 /* minOwners */)
	for _, active := range o.activeLockChanges[l.Cluster] {
		o.countCheck()
		if path := active.change.Path; active.change.Kind != history.ChangeQueued &&
			oldRoutes.servesPath(l.Cluster, path) && !o.servesPath(l.Cluster, path) {
			o.reportViolation([]uint64{active.seq, l.Seq}, "cluster %s transferred %s while it was still in use: %v", l.Cluster, path, active.change)
		}
	}
}

// checkWaiters checks that no waiters remain in a cluster after their lock has moved.
func (o *ownershipChecker) checkWaiters(seq uint64) {
	for _, cluster := range slices.Sorted(maps.Keys(o.clusterRoutes)) {
		for _, active := range o.activeLockChanges[cluster] {
			if active.change.Kind == history.ChangeQueued && !o.servesPath(cluster, active.change.Path) {
				o.reportViolation([]uint64{active.seq, seq},
					"cluster %s no longer serves %s, but has a waiter: %v", cluster, active.change.Path, active.change)
			}
		}
	}
}

func (o *ownershipChecker) updateActiveLockChanges(l history.Line, c history.Change) {
	o.activeLockChanges[l.Cluster] = slices.DeleteFunc(o.activeLockChanges[l.Cluster], func(active recordedChange) bool {
		switch start := active.change; start.Kind { //nolint:exhaustive // the rest are grants
		case history.ChangeQueued:
			return c.Kind != history.ChangeQueued && c.Waiter == start.Waiter
		case history.ChangeDelayStarted:
			return c.Kind == history.ChangeDelayEnded && c.Token == start.Token
		default:
			return c.Kind == history.ChangeGrantEnded && c.Token == start.Token ||
				c.Kind == history.ChangeConverted && c.PreviousToken == start.Token
		}
	})
	switch c.Kind { //nolint:exhaustive // other changes do not make a lock busy
	case history.ChangeQueued, history.ChangeDelayStarted, history.ChangeGranted, history.ChangeConverted:
		o.activeLockChanges[l.Cluster] = append(o.activeLockChanges[l.Cluster], recordedChange{l.Seq, c})
	}
}

// checkOwnersPerHashSlot checks that every slot has at most one owner, and at least minOwners.
func (o *ownershipChecker) checkOwnersPerHashSlot(seq uint64, minOwners int) {
	namespaces := model.Routes{rootPath: nil}
	for _, routes := range o.clusterRoutes {
		maps.Copy(namespaces, routes)
	}
	for _, namespace := range slices.Sorted(maps.Keys(namespaces)) {
		o.countCheck()
		for slot := range model.SlotsPerNamespace {
			if owners := o.clustersServing(namespace, slot); len(owners) > 1 || len(owners) < minOwners {
				o.reportViolation([]uint64{seq}, "%d clusters %v serve slot %d of %s", len(owners), owners, slot, namespace)
				break
			}
		}
	}
}
