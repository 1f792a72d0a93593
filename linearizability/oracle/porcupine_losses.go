package oracle

import (
	"maps"
	"slices"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// loss is an event at which a cluster has lost its data, with the clusters that went on serving.
type loss struct {
	seq    uint64
	others owners
}

func lossesOf(log *history.Log) (all []loss) {
	serving := owners{}
	for _, l := range log.Lines {
		serving.follow(l)
		if l.Kind() == history.KindLoss {
			all = append(all, loss{l.Seq, maps.Clone(serving)})
		}
	}
	return all
}

// withLosses lets a register forget its value at each loss during which no other cluster served its path.
func withLosses(register object, path string, losses []loss) object {
	const actor = "the service"
	for _, l := range losses {
		if len(register.ops) > 0 && len(l.others.ofSlot(namespaceOf(path), model.Slot(path))) == 0 {
			register.add(actor, l.seq, l.seq, registerOp{actor: actor, verb: loses})
		}
	}
	return register
}

// withoutLost leaves out the uses of grants after their loss. A backup may bring back a grant that had ended.
func withoutLost(ops []operation, lost lostGrants) []operation {
	return slices.DeleteFunc(slices.Clone(ops), func(op operation) bool { return lost.before(op.ended, op.call.Path, op.call.Token) })
}
