package oracle

import (
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// fate discards a process's watches when it exits.
func (w *watches) fate(e history.Process) {
	if e.Transition == history.ProcessPaused || e.Transition == history.ProcessResumed {
		return
	}
	for _, one := range w.watchers {
		one.over = one.over || one.client == e.Name
	}
}

// phase checks healed clients for stalled watches at the end of the run.
func (w *watches) phase(log *history.Log, l history.Line, e history.Phase) {
	switch e.Name { //nolint:exhaustive // nothing is checked before the healing
	case history.PhaseHealed:
		w.healed, w.core = l.At, e.Clients
	case history.PhaseSettled:
		// Allow a delivery delay of up to a quarter of the settle time.
		late := log.Header().SettleTimeout / 4
		for _, name := range slices.Sorted(maps.Keys(w.watchers)) {
			if one := w.watchers[name]; !one.over && late > 0 && slices.Contains(w.core, one.client) {
				w.silent(log, l, name, w.healed+late, l.At-late)
			}
		}
	}
}

// silent reports an undelivered change that was committed between from and to.
func (w *watches) silent(log *history.Log, end history.Line, name string, from, to time.Duration) {
	one := w.watchers[name]
	for _, g := range w.changes {
		at := log.Lines[g.seq-1].At
		if at < from || at > to || one.known && g.change.Position.Compare(one.after) <= 0 || !one.about(g.change) ||
			!w.readable(one, g.change, end.Seq) {
			continue
		}
		w.checked()
		w.broke([]uint64{one.seq, g.seq, end.Seq}, "watch %s of %s has stalled: %v of %q at %v is still undelivered after %v",
			name, one.prefix, g.change.Kind, g.change.Path, g.change.Position, (end.At - at).Round(time.Millisecond))
		return
	}
}
