package oracle

import (
	"maps"
	"slices"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// loss is an event at which a cluster has lost its data, or is given a range whose copied values it has lost. It has the clusters that
// went on serving.
type loss struct {
	seq    uint64
	others owners
}

func (l loss) affects(path string) bool {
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
	serving, moves := owners{}, copies{}
	for _, l := range log.Lines {
		serving.follow(l)
		if givesLost := moves.follow(l); givesLost || l.Kind() == history.KindLoss {
			all = append(all, loss{l.Seq, maps.Clone(serving)})
		}
	}
	return all
}

// copies has the copy of each move, by the number of its drain.
type copies map[uint64]copied

type copied struct {
	target string
	// lost is set if the target has lost its data after the last page. A mover that goes on copying must notice an earlier loss.
	lost bool
}

// follow processes one event, and reports whether it gives away a range whose copy is lost.
func (all copies) follow(l history.Line) (givesLost bool) {
	switch e := l.Event.(type) {
	case history.Loss:
		for number, c := range all {
			all[number] = copied{c.target, c.lost || c.target == l.Cluster}
		}
	case history.Entry:
		for _, c := range e.Commands {
			if c.Kind == history.CommandCopyValues {
				all[c.Number] = copied{target: l.Cluster}
			}
			givesLost = givesLost || c.Kind == history.CommandTransferRange && all[c.Number].lost
		}
	}
	return givesLost
}

// withLosses lets a register forget its value at each loss during which no other cluster served its path.
func withLosses(register object, path string, losses []loss) object {
	const actor = "the service"
	for _, l := range losses {
		if len(register.ops) > 0 && l.affects(path) {
			register.add(actor, l.seq, l.seq, registerOp{actor: actor, verb: loses})
		}
	}
	return register
}

// withoutLost leaves out the uses of grants after their loss. A backup may bring back a grant that had ended.
func withoutLost(ops []operation, lost lostGrants) []operation {
	return slices.DeleteFunc(slices.Clone(ops), func(op operation) bool { return lost.before(op.ended, op.call.Path, op.call.Token) })
}
