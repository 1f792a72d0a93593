package oracle

import (
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

func (w *watchChecker) endProcessWatches(e history.Process) {
	if e.Transition == history.ProcessPaused || e.Transition == history.ProcessResumed {
		return
	}
	for _, watch := range w.watchers {
		watch.hasEnded = watch.hasEnded || watch.client == e.Name
	}
}

// handlePhase checks healed clients for stalled watches at the end of the run.
func (w *watchChecker) handlePhase(log *history.Log, l history.Line, e history.Phase) {
	switch e.Name { //nolint:exhaustive // nothing is checked before the healing
	case history.PhaseHealed:
		w.healedAt, w.healedClients = l.At, e.Clients
	case history.PhaseSettled:
		// Allow a delivery delay of up to a quarter of the settle time.
		maxDelay := log.Header().SettleTimeout / 4
		for _, name := range slices.Sorted(maps.Keys(w.watchers)) {
			if watch := w.watchers[name]; !watch.hasEnded && maxDelay > 0 && slices.Contains(w.healedClients, watch.client) {
				w.checkNotStalled(log, l, name, w.healedAt+maxDelay, l.At-maxDelay)
			}
		}
	}
}

// checkNotStalled reports an undelivered change that was committed between from and to.
func (w *watchChecker) checkNotStalled(log *history.Log, end history.Line, name string, from, to time.Duration) {
	watch := w.watchers[name]
	for _, logged := range w.changes {
		committedAt := log.Lines[logged.seq-1].At
		if committedAt < from || committedAt > to || watch.hasPosition && logged.change.Position.Compare(watch.deliveredThrough) <= 0 ||
			!watch.matchesChange(logged.change) ||
			!w.wasAlwaysReadable(watch, logged.change, end.Seq) {
			continue
		}
		w.countCheck()
		w.reportViolation([]uint64{watch.lastSeq, logged.seq, end.Seq},
			"watch %s of %s has stalled: %v of %q at %v is still undelivered after %v",
			name, watch.prefix, logged.change.Kind, logged.change.Path, logged.change.Position, (end.At - committedAt).Round(time.Millisecond))
		return
	}
}
