package oracle

import (
	"slices"

	"lockstep/linearizability/history"
)

// federatedWatch is a watch across a federation. Changes are ordered only within each path.
type federatedWatch struct {
	watchState
	// snapshotSeq is the sequence number of the watch's latest snapshot, or 0 if it has received none.
	// nextChangeIndexByPath is the index of each path's next expected change.
	snapshotSeq           uint64
	nextChangeIndexByPath map[string]int
}

// checkFederatedWatches checks that a watch delivers each path's changes in order. A change may be skipped
// only if a new snapshot replaced it or the client was not allowed to read it.
func checkFederatedWatches(log *history.Log) (result Assessment) {
	routes, watchers := clusterRoutes{}, map[string]*federatedWatch{}
	changesByPath, ignored := map[string][]recordedChange{}, map[history.Change]bool{}
	acls := aclsByEntry(log)
	for _, l := range log.Lines {
		routes.updateRoutes(l)
		switch e := l.Event.(type) {
		case history.Entry:
			for _, c := range e.Changes {
				if c.Path == "" || c.Kind == history.ChangeRoutesSet || !routes.servesPath(l.Cluster, c.Path) {
					ignored[c] = true
				} else {
					changesByPath[c.Path] = append(changesByPath[c.Path], recordedChange{l.Seq, c})
				}
			}
		case history.Watch:
			switch watch := getOrCreate(watchers, e.Watcher); e.Step {
			case history.WatchBegin:
				watch.watchState = watchState{prefix: e.Prefix, isExactPath: e.Exact}
				watch.nextChangeIndexByPath = map[string]int{}
			case history.WatchSnapshot, history.WatchHistoryCompacted:
				watch.snapshotSeq = l.Seq
				clear(watch.nextChangeIndexByPath)
			case history.WatchChange:
				if watch.nextChangeIndexByPath != nil && !ignored[e.Change] {
					watch.checkDeliveredChange(&result, l.Seq, e, changesByPath[e.Change.Path], acls)
				}
			case history.WatchEnd, history.WatchView:
			}
		}
	}
	checkViews(log, &result)
	return result
}

// aclsByEntry maps the sequence number of each log entry to the ACL history of the cluster that committed it.
func aclsByEntry(log *history.Log) map[uint64]*aclHistory {
	bySeq := map[uint64]*aclHistory{}
	for _, cluster := range log.Header().Clusters {
		for _, clusterLog := range splitClusterLogs(log, cluster) {
			acls := newACLHistory(clusterLog)
			for _, l := range clusterLog.Lines {
				if l.Kind() == history.KindEntry && bySeq[l.Seq] == nil {
					bySeq[l.Seq] = acls
				}
			}
		}
	}
	return bySeq
}

// checkDeliveredChange checks a delivered change against the path's change history.
func (w *federatedWatch) checkDeliveredChange(
	result *Assessment, seq uint64, e history.Watch, changes []recordedChange, acls map[uint64]*aclHistory,
) {
	result.countCheck()
	i := slices.IndexFunc(changes, func(logged recordedChange) bool { return logged.change == e.Change })
	switch next, known := w.nextChangeIndexByPath[e.Change.Path]; {
	case i < 0 || !w.matchesChange(e.Change):
		result.reportViolation([]uint64{seq},
			"watch %s of %s yields a change that was never committed under that prefix: %v", e.Watcher, w.prefix, e.Change)
		return
	case i < next:
		result.reportViolation([]uint64{changes[i].seq, seq}, "watch %s yields a duplicate or out-of-order change: %v", e.Watcher, e.Change)
	case !acls[changes[i].seq].wasEverReadable(e.Client, e.Change.Path, e.Change.Position.Index, seq):
		result.reportViolation([]uint64{changes[i].seq, seq}, "watch %s yields a change that its client may not read: %v", e.Watcher, e.Change)
	default:
		for _, logged := range slices.Backward(changes[next:i]) {
			if (known || w.snapshotSeq != 0 && logged.seq > w.snapshotSeq) &&
				acls[logged.seq].wasAlwaysReadable(e.Client, logged.change.Path, logged.change.Position.Index, seq) {
				result.reportViolation([]uint64{logged.seq, seq}, "watch %s of %s skipped a change: %v", e.Watcher, w.prefix, logged.change)
				break
			}
		}
	}
	w.nextChangeIndexByPath[e.Change.Path] = i + 1
}
