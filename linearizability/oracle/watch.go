package oracle

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// Watches checks that watches deliver changes in log order, without gaps, duplicates or stalls. If the
// history has no log entries, watches are compared with each other.
var Watches = Oracle{history.OracleWatches, "A watch delivers every matching change after its start position exactly once, " +
	"in log order, until it is canceled.", checkWatches}

// checkWatches compares every watch with the log.
func checkWatches(log *history.Log) Assessment {
	w := watchChecker{watchers: map[string]*watchState{}, acls: newACLHistory(log)}
	w.collectChanges(log)
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Watch:
			w.checkWatchEvent(l.Seq, e)
		case history.Process:
			w.endProcessWatches(e)
		case history.Phase:
			w.handlePhase(log, l, e)
		}
	}
	if hasAppliedEntries(log) {
		checkViews(log, &w.Assessment)
	}
	return w.Assessment
}

// collectChanges gathers all changes from the log. If the history has no log, it uses the changes delivered
// to watches instead.
func (w *watchChecker) collectChanges(log *history.Log) {
	var delivered []recordedChange
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Entry:
			for _, c := range e.Changes {
				w.changes = append(w.changes, recordedChange{l.Seq, c})
			}
		case history.Watch:
			if e.Step == history.WatchChange {
				delivered = append(delivered, recordedChange{l.Seq, e.Change})
			}
		}
	}
	if hasAppliedEntries(log) {
		return
	}
	slices.SortStableFunc(delivered, func(a, b recordedChange) int { return a.change.Position.Compare(b.change.Position) })
	w.changes = slices.CompactFunc(delivered, func(a, b recordedChange) bool { return a.change.Position == b.change.Position })
}

type watchChecker struct {
	Assessment
	// changes holds all changes of the log, ordered by position.
	changes       []recordedChange
	watchers      map[string]*watchState
	acls          *aclHistory
	healedAt      time.Duration
	healedClients []string
}

type watchState struct {
	client string
	// hasEnded is set once the watch has ended or its process has exited.
	hasEnded    bool
	prefix      string
	isExactPath bool
	// deliveredThrough is the log position up to which all changes have been delivered. It is valid
	// only if hasPosition is set.
	deliveredThrough history.Position
	lastSeq          uint64
	hasPosition      bool
}

func (w *watchChecker) checkWatchEvent(seq uint64, e history.Watch) {
	watch := w.watchers[e.Watcher]
	if watch == nil && e.Step != history.WatchBegin {
		return
	}
	switch e.Step {
	case history.WatchBegin:
		w.watchers[e.Watcher] = &watchState{
			client: e.Client, prefix: e.Prefix, isExactPath: e.Exact, deliveredThrough: e.AfterPosition, lastSeq: seq, hasPosition: e.Resumed,
		}
	case history.WatchSnapshot, history.WatchHistoryCompacted:
		w.countCheck()
		if watch.hasPosition && e.AfterPosition.Compare(watch.deliveredThrough) < 0 {
			w.reportViolation([]uint64{watch.lastSeq, seq}, "watch %s received a listing at %v after already reaching %v",
				e.Watcher, e.AfterPosition, watch.deliveredThrough)
		}
		watch.deliveredThrough = e.AfterPosition
		watch.lastSeq = seq
		watch.hasPosition = true
	case history.WatchChange:
		w.checkDeliveredChange(seq, e, watch)
	case history.WatchEnd:
		watch.hasEnded = true
	case history.WatchView: // see checkViews
	}
}

func (w *watchChecker) checkDeliveredChange(seq uint64, e history.Watch, watch *watchState) {
	w.countCheck()
	pos := e.Change.Position
	if pos.Compare(watch.deliveredThrough) <= 0 && watch.hasPosition {
		w.reportViolation([]uint64{watch.lastSeq, seq}, "watch %s yields %v at %v after already reaching %v",
			e.Watcher, e.Change.Kind, pos, watch.deliveredThrough)
		return
	}
	i, found := slices.BinarySearchFunc(w.changes, pos,
		func(logged recordedChange, p history.Position) int { return logged.change.Position.Compare(p) })
	switch {
	case !found:
		w.reportViolation([]uint64{seq}, "watch %s yields %v at %v, where the log has no change", e.Watcher, e.Change.Kind, pos)
	case w.changes[i].change != e.Change:
		w.reportViolation([]uint64{w.changes[i].seq, seq},
			"watch %s yields %s, where the log has %s", e.Watcher, e.Change, w.changes[i].change)
	case w.changes[i].seq > seq:
		w.reportViolation([]uint64{seq, w.changes[i].seq},
			"watch %s yields %v at %v before it was committed", e.Watcher, e.Change.Kind, pos)
	case !watch.matchesChange(e.Change):
		w.reportViolation([]uint64{seq}, "watch %s of %s yields a change of %q", e.Watcher, watch.prefix, e.Change.Path)
	}
	if watch.hasPosition {
		w.checkNoGap(seq, e, watch, i)
	}
	watch.deliveredThrough = pos
	watch.lastSeq = seq
	watch.hasPosition = true
}

// checkNoGap checks that the watch did not skip any change before changes[i].
func (w *watchChecker) checkNoGap(seq uint64, e history.Watch, watch *watchState, i int) {
	for i--; i >= 0 && w.changes[i].change.Position.Compare(watch.deliveredThrough) > 0; i-- {
		w.countCheck()
		if c := w.changes[i].change; watch.matchesChange(c) && w.wasAlwaysReadable(watch, c, seq) {
			w.reportViolation([]uint64{w.changes[i].seq, watch.lastSeq, seq}, "watch %s of %s skipped %v of %q at %v: it went from %v to %v",
				e.Watcher, watch.prefix, c.Kind, c.Path, c.Position, watch.deliveredThrough, e.Change.Position)
			return
		}
	}
}

// wasAlwaysReadable reports whether the watcher was allowed to read c continuously up to the event
// toSeq. Leader changes are visible to all clients.
func (w *watchChecker) wasAlwaysReadable(watch *watchState, c history.Change, toSeq uint64) bool {
	return c.Kind == history.ChangeLeadershipBegan || w.acls.wasAlwaysReadable(watch.client, c.Path, c.Position.Index, toSeq)
}

func (s *watchState) matchesChange(c history.Change) bool {
	switch {
	case s.prefix == "/" || s.prefix == "":
		return !s.isExactPath
	case s.isExactPath:
		return c.Path == s.prefix
	default:
		return model.IsAtOrBelow(c.Path, s.prefix)
	}
}
