package oracle

import (
	"maps"
	"slices"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

type clusterDataLoss struct {
	seq     uint64
	cluster string
	// survivingRoutes contains the other clusters' routes. mergedRoutes merges all routing tables seen
	// so far.
	survivingRoutes clusterRoutes
	mergedRoutes    model.Routes
}

// affectsPath reports whether the lost data could include path. A range that is being moved belongs to the
// source cluster until the target accepts it.
func (l clusterDataLoss) affectsPath(path string) bool {
	if source := l.mergedRoutes.PathOwner(path).SourceCluster; source != "" {
		return source == l.cluster
	}
	return len(l.survivingRoutes.clustersServing(namespaceOf(path), model.HashSlot(path))) == 0
}

func countDataLossesBetween(losses []clusterDataLoss, path string, fromSeq, toSeq uint64) (n int) {
	for _, loss := range losses {
		if fromSeq < loss.seq && loss.seq < toSeq && loss.affectsPath(path) {
			n++
		}
	}
	return n
}

func collectDataLosses(log *history.Log) (losses []clusterDataLoss) {
	routes, merged := clusterRoutes{}, model.Routes{}
	for _, l := range log.Lines {
		routes.updateRoutes(l)
		switch e := l.Event.(type) {
		case history.Entry:
			if e.Table.Active {
				merged = merged.Merge(routes[l.Cluster])
			}
		case history.DataLoss:
			losses = append(losses, clusterDataLoss{l.Seq, l.Cluster, maps.Clone(routes), merged})
		}
	}
	return losses
}

// addDataLossOps allows a register's value to be rolled back at each data loss that affects path.
func addDataLossOps(register porcupineObject, path string, losses []clusterDataLoss) porcupineObject {
	const actor = "the service"
	for _, loss := range losses {
		if len(register.ops) > 0 && loss.affectsPath(path) {
			register.addOperation(actor, loss.seq, loss.seq, registerOp{actor: actor, kind: registerOpDataLoss})
		}
	}
	return register
}

// dropLostGrantOps drops operations on grants that predate a data loss, because a restore can revive a
// released grant.
func dropLostGrantOps(ops []clientOperation, lost dataLossSeqByGrant) []clientOperation {
	return slices.DeleteFunc(slices.Clone(ops),
		func(op clientOperation) bool { return lost.wasLostBefore(op.returnSeq, op.call.Path, op.call.Token) })
}
