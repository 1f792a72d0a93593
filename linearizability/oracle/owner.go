package oracle

import (
	"maps"
	"slices"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// Owner checks that each path in a federation is served by at most one cluster, based on the applied
// routing tables.
var Owner = Oracle{
	history.OraclePathOwnership, "At most one cluster serves a path, and exactly one does after healing and syncing. " +
		"No other cluster grants its lock or writes its value, and it does not move while it has a grant or a lock delay. " +
		"A move leaves no waiters behind.", checkOwner,
}

// owners maps cluster names to routes. It includes only clusters whose routing table is confirmed.
type owners map[string]model.Routes

// follow updates the routes if the event changes a cluster's routing table.
func (o owners) follow(l history.Line) {
	switch e := l.Event.(type) {
	case history.Epoch, history.DataLoss:
		delete(o, l.Cluster)
	case history.Entry:
		if e.Table.Active {
			o[l.Cluster] = model.RoutesOf(e.Table)
		} else if e.Table != (history.RouteTable{}) {
			delete(o, l.Cluster)
		}
	}
}

func (o owners) serves(cluster, path string) bool { return o[cluster].Find(path).ServedBy(cluster) }

// ofSlot returns the clusters that serve a slot of a namespace.
func (o owners) ofSlot(namespace string, slot int) (names []string) {
	for name, all := range o {
		if all.At(namespace, slot).ServedBy(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

type ownership struct {
	Assessment
	owners
	// busy tracks each cluster's active grants, waiters and lock delays.
	busy map[string][]grantRecord
}

func checkOwner(log *history.Log) Assessment {
	o := ownership{owners: owners{}, busy: map[string][]grantRecord{}}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Entry:
			o.entry(l, e)
		case history.Epoch:
			o.follow(l)
			o.busy[l.Cluster] = slices.DeleteFunc(o.busy[l.Cluster], func(g grantRecord) bool { return g.change.Kind == history.ChangeQueued })
		case history.DataLoss:
			o.follow(l)
			delete(o.busy, l.Cluster)
		case history.Phase:
			if e.Name == history.PhaseSettled {
				o.count(l.Seq, 1 /* least */)
				o.checkWaiters(l.Seq)
			}
		}
	}
	return o.Assessment
}

func (o *ownership) entry(l history.Line, e history.Entry) {
	before := maps.Clone(o.owners)
	o.follow(l)
	for _, c := range e.Changes {
		o.track(l, c)
		if c.Kind != history.ChangeGranted && c.Kind != history.ChangeValueSet {
			continue
		}
		o.checked()
		if !before.serves(l.Cluster, c.Path) && !o.serves(l.Cluster, c.Path) {
			o.broke([]uint64{l.Seq}, "cluster %s does not serve %s, but changed it: %v", l.Cluster, c.Path, c)
		}
	}
	if !e.Table.Active {
		return
	}
	o.count(l.Seq, 0 /* least */)
	for _, g := range o.busy[l.Cluster] {
		o.checked()
		if path := g.change.Path; g.change.Kind != history.ChangeQueued && before.serves(l.Cluster, path) && !o.serves(l.Cluster, path) {
			o.broke([]uint64{g.seq, l.Seq}, "cluster %s transferred %s while it was still in use: %v", l.Cluster, path, g.change)
		}
	}
}

// checkWaiters checks that no waiters remain in a cluster after their lock has moved.
func (o *ownership) checkWaiters(seq uint64) {
	for _, cluster := range slices.Sorted(maps.Keys(o.owners)) {
		for _, g := range o.busy[cluster] {
			if g.change.Kind == history.ChangeQueued && !o.serves(cluster, g.change.Path) {
				o.broke([]uint64{g.seq, seq}, "cluster %s no longer serves %s, but has a waiter: %v", cluster, g.change.Path, g.change)
			}
		}
	}
}

// track updates o.busy for a change.
func (o *ownership) track(l history.Line, c history.Change) {
	o.busy[l.Cluster] = slices.DeleteFunc(o.busy[l.Cluster], func(g grantRecord) bool {
		switch begun := g.change; begun.Kind { //nolint:exhaustive // the rest are grants
		case history.ChangeQueued:
			return c.Kind != history.ChangeQueued && c.Waiter == begun.Waiter
		case history.ChangeDelayStarted:
			return c.Kind == history.ChangeDelayEnded && c.Token == begun.Token
		default:
			return c.Kind == history.ChangeGrantEnded && c.Token == begun.Token ||
				c.Kind == history.ChangeConverted && c.PreviousToken == begun.Token
		}
	})
	switch c.Kind { //nolint:exhaustive // other changes do not make a lock busy
	case history.ChangeQueued, history.ChangeDelayStarted, history.ChangeGranted, history.ChangeConverted:
		o.busy[l.Cluster] = append(o.busy[l.Cluster], grantRecord{l.Seq, c})
	}
}

// count checks that every slot has at most one owner. least is the minimum number of owners.
func (o *ownership) count(seq uint64, least int) {
	named := model.Routes{everything: nil}
	for _, all := range o.owners {
		maps.Copy(named, all)
	}
	for _, namespace := range slices.Sorted(maps.Keys(named)) {
		o.checked()
		for slot := range model.Slots {
			if names := o.ofSlot(namespace, slot); len(names) > 1 || len(names) < least {
				o.broke([]uint64{seq}, "%d clusters %v serve slot %d of %s", len(names), names, slot, namespace)
				break
			}
		}
	}
}
