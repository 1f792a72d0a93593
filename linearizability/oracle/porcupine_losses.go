package oracle

import (
	"maps"
	"slices"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// loss is an event at which a cluster has lost its data.
type loss struct {
	seq     uint64
	cluster string
	// others contains the surviving clusters. newest merges all routing tables seen so far.
	others owners
	newest model.Routes
}

// affects reports whether the lost data could include path. A range that is being moved belongs to the
// source cluster until the target accepts it.
func (l loss) affects(path string) bool {
	if source := l.newest.Find(path).Source; source != "" {
		return source == l.cluster
	}
	return len(l.others.ofSlot(namespaceOf(path), model.Slot(path))) == 0
}

// lossesBetween counts the losses that affect a path between two events.
func lossesBetween(losses []loss, path string, from, to uint64) (n int) {
	for _, l := range losses {
		if from < l.seq && l.seq < to && l.affects(path) {
			n++
		}
	}
	return n
}

func lossesOf(log *history.Log) (all []loss) {
	serving, newest := owners{}, model.Routes{}
	for _, l := range log.Lines {
		serving.follow(l)
		switch e := l.Event.(type) {
		case history.Entry:
			if e.Table.Active {
				newest = newest.Merge(serving[l.Cluster])
			}
		case history.DataLoss:
			all = append(all, loss{l.Seq, l.Cluster, maps.Clone(serving), newest})
		}
	}
	return all
}

// withLosses allows a register's value to be rolled back at each data loss that affects path.
func withLosses(register object, path string, losses []loss) object {
	const actor = "the service"
	for _, l := range losses {
		if len(register.ops) > 0 && l.affects(path) {
			register.add(actor, l.seq, l.seq, registerOp{actor: actor, verb: loses})
		}
	}
	return register
}

// withoutLost drops operations on grants that predate a data loss, because a restore can revive a
// released grant.
func withoutLost(ops []operation, lost lostGrants) []operation {
	return slices.DeleteFunc(slices.Clone(ops), func(op operation) bool { return lost.before(op.ended, op.call.Path, op.call.Token) })
}
