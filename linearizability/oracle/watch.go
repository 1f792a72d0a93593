package oracle

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// Watch checks that watches deliver changes in log order, without gaps, duplicates or stalls. If the
// history has no log entries, watches are compared with each other.
var Watch = Oracle{history.OracleWatches, "A watch delivers every matching change after its start position exactly once, " +
	"in log order, until it is canceled.", checkWatch}

// checkWatch compares every watch with the log.
func checkWatch(log *history.Log) Assessment {
	w := watches{watchers: map[string]*watcher{}, aclHistory: newACLHistory(log)}
	w.collect(log)
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Watch:
			w.step(l.Seq, e)
		case history.Process:
			w.fate(e)
		case history.Phase:
			w.phase(log, l, e)
		}
	}
	return w.Assessment
}

// collect gathers all changes from the log. If the history has no log, it uses the changes delivered
// to watches instead.
func (w *watches) collect(log *history.Log) {
	var told []grantRecord
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Entry:
			for _, c := range e.Changes {
				w.changes = append(w.changes, grantRecord{l.Seq, c})
			}
		case history.Watch:
			if e.Step == history.WatchChange {
				told = append(told, grantRecord{l.Seq, e.Change})
			}
		}
	}
	if hasLog(log) {
		return
	}
	slices.SortStableFunc(told, func(a, b grantRecord) int { return a.change.Position.Compare(b.change.Position) })
	w.changes = slices.CompactFunc(told, func(a, b grantRecord) bool { return a.change.Position == b.change.Position })
}

type watches struct {
	Assessment
	// changes holds all changes of the log, ordered by position.
	changes    []grantRecord
	watchers   map[string]*watcher
	aclHistory *aclHistory
	// healed is the start of PhaseHealed, and core lists the healed clients.
	healed time.Duration
	core   []string
}

type watcher struct {
	client string
	// over is set once the watch has ended or its process has exited.
	over   bool
	prefix string
	exact  bool
	// after is the log position up to which all changes have been delivered. It is valid only if known is set.
	after history.Position
	seq   uint64
	known bool
}

func (w *watches) step(seq uint64, e history.Watch) {
	one := w.watchers[e.Watcher]
	if one == nil && e.Step != history.WatchBegin {
		return
	}
	switch e.Step {
	case history.WatchBegin:
		w.watchers[e.Watcher] = &watcher{client: e.Client, prefix: e.Prefix, exact: e.Exact, after: e.AfterPosition, seq: seq, known: e.Resumed}
	case history.WatchListing, history.WatchHistoryGone:
		w.checked()
		if one.known && e.AfterPosition.Compare(one.after) < 0 {
			w.broke([]uint64{one.seq, seq}, "watch %s received a listing at %v after already reaching %v",
				e.Watcher, e.AfterPosition, one.after)
		}
		one.after = e.AfterPosition
		one.seq = seq
		one.known = true
	case history.WatchChange:
		w.change(seq, e, one)
	case history.WatchEnd:
		one.over = true
	}
}

func (w *watches) change(seq uint64, e history.Watch, one *watcher) {
	w.checked()
	at := e.Change.Position
	if at.Compare(one.after) <= 0 && one.known {
		w.broke([]uint64{one.seq, seq}, "watch %s yields %v at %v after already reaching %v",
			e.Watcher, e.Change.Kind, at, one.after)
		return
	}
	i, found := slices.BinarySearchFunc(w.changes, at, func(g grantRecord, p history.Position) int { return g.change.Position.Compare(p) })
	switch {
	case !found:
		w.broke([]uint64{seq}, "watch %s yields %v at %v, where the log has no change", e.Watcher, e.Change.Kind, at)
	case w.changes[i].change != e.Change:
		w.broke([]uint64{w.changes[i].seq, seq}, "watch %s yields %s, where the log has %s", e.Watcher, e.Change, w.changes[i].change)
	case w.changes[i].seq > seq:
		w.broke([]uint64{seq, w.changes[i].seq}, "watch %s yields %v at %v before it was committed", e.Watcher, e.Change.Kind, at)
	case !one.about(e.Change):
		w.broke([]uint64{seq}, "watch %s of %s yields a change of %q", e.Watcher, one.prefix, e.Change.Path)
	}
	if one.known {
		w.gapless(seq, e, one, i)
	}
	one.after = at
	one.seq = seq
	one.known = true
}

// gapless checks that the watch did not skip any changes before w.changes[i].
func (w *watches) gapless(seq uint64, e history.Watch, one *watcher, i int) {
	for i--; i >= 0 && w.changes[i].change.Position.Compare(one.after) > 0; i-- {
		w.checked()
		if c := w.changes[i].change; one.about(c) && w.readable(one, c, seq) {
			w.broke([]uint64{w.changes[i].seq, one.seq, seq}, "watch %s of %s skipped %v of %q at %v: it went from %v to %v",
				e.Watcher, one.prefix, c.Kind, c.Path, c.Position, one.after, e.Change.Position)
			return
		}
	}
}

// readable reports whether the watcher was allowed to read c continuously up to event until. Leader
// changes are visible to all clients.
func (w *watches) readable(one *watcher, c history.Change, until uint64) bool {
	return c.Kind == history.ChangeLeadershipBegan || w.aclHistory.always(one.client, c.Path, c.Position.Index, until)
}

// about reports whether c matches the watch's path filter.
func (o *watcher) about(c history.Change) bool {
	switch {
	case o.prefix == "/" || o.prefix == "":
		return !o.exact
	case o.exact:
		return c.Path == o.prefix
	default:
		return model.Below(c.Path, o.prefix)
	}
}
