package oracle

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"lockstep/linearizability/history"
)

// Default and maximum page sizes for list requests.
const (
	defaultPageSize = 1000
	maxPageSize     = 10_000
)

// recordedRead is a read response or watch snapshot, which must match the model's state at its log position.
type recordedRead struct {
	responseLine history.Line
	client       string
	command      history.Command
	view         history.View
	// requestLine is the attempt that was answered.
	requestLine history.Line
	// isWatchSnapshot is set for a watch snapshot, whose request time is unknown. isExactPath is set if
	// the watch excludes descendants.
	isWatchSnapshot, isExactPath bool
	// restoreCount is the number of restores before the read was sent. It distinguishes the states just before
	// and after a restore, which share a log position.
	restoreCount int
	// predatesRestore is set if the read was served before a restore but arrived after it.
	predatesRestore bool
}

// collectReads gathers the results of reads, ordered by log position.
func (mc *refModelChecker) collectReads(log *history.Log) {
	type attemptKey struct {
		clientRequestID
		attempt uint32
	}
	requestLines := map[attemptKey]history.Line{}
	commands := map[clientRequestID]history.Command{}
	watchers := map[string]history.Watch{}
	var restoreSeqs []uint64
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Request:
			if e.Command.Kind >= history.FirstReadCommandKind {
				commands[clientRequestID{e.Client, e.Call}] = e.Command
				requestLines[attemptKey{clientRequestID{e.Client, e.Call}, e.Attempt}] = l
			}
		case history.Response:
			c, known := commands[clientRequestID{e.Client, e.Call}]
			if known && e.Result.Kind == history.ResultView && c.Kind != history.CommandGetStatus {
				mc.sortedReads = append(mc.sortedReads, recordedRead{
					responseLine: l, client: e.Client, command: c, view: e.View,
					requestLine: requestLines[attemptKey{clientRequestID{e.Client, e.Call}, e.Attempt}],
				})
			}
		case history.Epoch:
			restoreSeqs = append(restoreSeqs, l.Seq)
		case history.Watch:
			switch e.Step { //nolint:exhaustive // only these show a state
			case history.WatchBegin:
				watchers[e.Watcher] = e
			case history.WatchSnapshot, history.WatchHistoryCompacted:
				watchStart := watchers[e.Watcher]
				mc.sortedReads = append(mc.sortedReads, recordedRead{
					responseLine: l, client: e.Client, isWatchSnapshot: true, isExactPath: watchStart.Exact,
					command: history.Command{Kind: history.CommandListLocks, Path: watchStart.Prefix, Limit: ^uint32(0)},
					view:    history.View{Position: e.AfterPosition, Locks: e.Locks},
				})
			}
		}
	}
	for i := range mc.sortedReads {
		r := &mc.sortedReads[i]
		r.restoreCount, _ = slices.BinarySearch(restoreSeqs, cmp.Or(r.requestLine.Seq, r.responseLine.Seq))
	}
	slices.SortStableFunc(mc.sortedReads, func(a, b recordedRead) int {
		return cmp.Or(cmp.Compare(a.view.Position.Index, b.view.Position.Index), cmp.Compare(a.restoreCount, b.restoreCount))
	})
}

// checkReadsBefore checks all reads that were served before the given log index.
func (mc *refModelChecker) checkReadsBefore(index uint64) {
	mc.checkDueReads(func(r *recordedRead) bool { return r.view.Position.Index < index })
}

func (mc *refModelChecker) checkDueReads(isDue func(*recordedRead) bool) {
	for mc.nextReadIndex < len(mc.sortedReads) && isDue(&mc.sortedReads[mc.nextReadIndex]) {
		r := &mc.sortedReads[mc.nextReadIndex]
		mc.nextReadIndex++
		if mc.checkReadIsCommitted(r) && !mc.hasDiverged && !r.predatesRestore {
			mc.checkReadMatchesModel(r)
		}
	}
}

func (mc *refModelChecker) checkReadIsCommitted(r *recordedRead) bool {
	mc.countCheck()
	if n := len(mc.replayedEntries); n > 0 && mc.replayedEntries[n-1].line.Seq > r.responseLine.Seq {
		i := sort.Search(n, func(i int) bool { return mc.replayedEntries[i].line.Seq > r.responseLine.Seq })
		mc.reportViolation([]uint64{r.responseLine.Seq, mc.replayedEntries[i].line.Seq},
			"%s: %s shows the state at %v, before entry %d was committed",
			r.client, r.command, r.view.Position, mc.replayedEntries[i].index)
		return false
	}
	if !r.isWatchSnapshot {
		mc.readsAwaitingFreshnessCheck = append(mc.readsAwaitingFreshnessCheck, r)
	}
	return true
}

// checkReadFreshness checks that a linearizable read reflects everything committed before it was sent. A
// stale read may lag by up to its reported age, which must not exceed the requested limit.
func (mc *refModelChecker) checkReadFreshness() {
	for _, r := range mc.readsAwaitingFreshnessCheck {
		mc.countCheck()
		cutoffSeq := r.requestLine.Seq
		if !r.view.Linearizable {
			if !mc.checkStalenessLimit(r) {
				continue
			}
			cutoffTime := r.requestLine.At - time.Duration(float64(r.view.Staleness)/mc.minClockRate)
			i := sort.Search(len(mc.replayedEntries), func(i int) bool { return mc.replayedEntries[i].line.At >= cutoffTime })
			if i < len(mc.replayedEntries) {
				cutoffSeq = min(cutoffSeq, mc.replayedEntries[i].line.Seq)
			}
		}
		i := sort.Search(len(mc.replayedEntries), func(i int) bool { return mc.replayedEntries[i].line.Seq >= cutoffSeq })
		if i > 0 && mc.replayedEntries[i-1].index > r.view.Position.Index {
			mc.reportViolation([]uint64{mc.replayedEntries[i-1].line.Seq, r.requestLine.Seq, r.responseLine.Seq},
				"%s: %s shows the state at %v, although entry %d had been committed before the request (age %v)",
				r.client, r.command, r.view.Position, mc.replayedEntries[i-1].index, r.view.Staleness)
		}
	}
}

func (mc *refModelChecker) checkStalenessLimit(r *recordedRead) bool {
	maxAge, age := r.command.MaxStaleness, r.view.Staleness
	switch {
	case maxAge == 0:
		mc.reportViolation([]uint64{r.responseLine.Seq}, "%s: %s was served by a stale read", r.client, r.command)
		return false
	case maxAge > 0 && (age < 0 || age > maxAge):
		mc.reportViolation([]uint64{r.responseLine.Seq}, "%s: %s returned state that may be %v old", r.client, r.command, age)
		return false
	}
	return age >= 0
}
