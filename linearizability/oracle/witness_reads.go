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
	defaultPage = 1000
	maxPage     = 10_000
)

// read is a read response or watch snapshot, which must match the model's state at its log position.
type read struct {
	line    history.Line
	client  string
	command history.Command
	view    history.View
	// sent is the attempt that was answered.
	sent history.Line
	// listing is set if the read is a watch snapshot, whose request time is unknown. exact is set if the
	// watch excludes descendants.
	listing, exact bool
	// epochs is the number of restores before the read was sent. It distinguishes the states just before
	// and after a restore, which share a log position.
	epochs int
	// overtaken is set if the read was served before a restore but arrived after it.
	overtaken bool
}

// collectReads gathers the results of reads, ordered by log position.
func (w *witness) collectReads(log *history.Log) {
	type sendingName struct {
		callName
		attempt uint32
	}
	sent := map[sendingName]history.Line{}
	commands := map[callName]history.Command{}
	watchers := map[string]history.Watch{}
	var epochs []uint64
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Request:
			if e.Command.Kind >= history.FirstRead {
				commands[callName{e.Client, e.Call}] = e.Command
				sent[sendingName{callName{e.Client, e.Call}, e.Attempt}] = l
			}
		case history.Response:
			c, known := commands[callName{e.Client, e.Call}]
			if known && e.Result.Kind == history.ResultView && c.Kind != history.CommandGetStatus {
				w.reads = append(w.reads, read{
					line: l, client: e.Client, command: c, view: e.View, sent: sent[sendingName{callName{e.Client, e.Call}, e.Attempt}],
				})
			}
		case history.Epoch:
			epochs = append(epochs, l.Seq)
		case history.Watch:
			switch e.Step { //nolint:exhaustive // only these show a state
			case history.WatchBegin:
				watchers[e.Watcher] = e
			case history.WatchListing, history.WatchHistoryGone:
				begun := watchers[e.Watcher]
				w.reads = append(w.reads, read{
					line: l, client: e.Client, listing: true, exact: begun.Exact,
					command: history.Command{Kind: history.CommandListLocks, Path: begun.Prefix, Limit: ^uint32(0)},
					view:    history.View{Position: e.AfterPosition, Locks: e.Locks},
				})
			}
		}
	}
	for i := range w.reads {
		r := &w.reads[i]
		r.epochs, _ = slices.BinarySearch(epochs, cmp.Or(r.sent.Seq, r.line.Seq))
	}
	slices.SortStableFunc(w.reads, func(a, b read) int {
		return cmp.Or(cmp.Compare(a.view.Position.Index, b.view.Position.Index), cmp.Compare(a.epochs, b.epochs))
	})
}

// readsUpTo checks all reads that were served before the given log index.
func (w *witness) readsUpTo(index uint64) {
	w.readsWhile(func(r *read) bool { return r.view.Position.Index < index })
}

func (w *witness) readsWhile(due func(*read) bool) {
	for w.next < len(w.reads) && due(&w.reads[w.next]) {
		r := &w.reads[w.next]
		w.next++
		if w.inTime(r) && !w.diverged && !r.overtaken {
			w.shows(r)
		}
	}
}

// inTime checks that a read returned only committed state.
func (w *witness) inTime(r *read) bool {
	w.checked()
	if n := len(w.entries); n > 0 && w.entries[n-1].line.Seq > r.line.Seq {
		i := sort.Search(n, func(i int) bool { return w.entries[i].line.Seq > r.line.Seq })
		w.broke([]uint64{r.line.Seq, w.entries[i].line.Seq}, "%s: %s shows the state at %v, before entry %d was committed",
			r.client, r.command, r.view.Position, w.entries[i].index)
		return false
	}
	if !r.listing {
		w.later = append(w.later, r)
	}
	return true
}

// readsAreFresh checks that a linearizable read reflects everything committed before it was sent. A
// stale read may lag by up to its reported age, which must not exceed the requested limit.
func (w *witness) readsAreFresh() {
	for _, r := range w.later {
		w.checked()
		limit := r.sent.Seq
		if !r.view.Linearizable {
			if !w.ageIsWithin(r) {
				continue
			}
			fresh := r.sent.At - time.Duration(float64(r.view.Staleness)/w.slowest)
			i := sort.Search(len(w.entries), func(i int) bool { return w.entries[i].line.At >= fresh })
			if i < len(w.entries) {
				limit = min(limit, w.entries[i].line.Seq)
			}
		}
		i := sort.Search(len(w.entries), func(i int) bool { return w.entries[i].line.Seq >= limit })
		if i > 0 && w.entries[i-1].index > r.view.Position.Index {
			w.broke([]uint64{w.entries[i-1].line.Seq, r.sent.Seq, r.line.Seq},
				"%s: %s shows the state at %v, although entry %d had been committed before the request (age %v)",
				r.client, r.command, r.view.Position, w.entries[i-1].index, r.view.Staleness)
		}
	}
}

// ageIsWithin reports whether a stale read's reported age is within the requested limit.
func (w *witness) ageIsWithin(r *read) bool {
	asked, age := r.command.MaxStaleness, r.view.Staleness
	switch {
	case asked == 0:
		w.broke([]uint64{r.line.Seq}, "%s: %s was served by a stale read", r.client, r.command)
		return false
	case asked > 0 && (age < 0 || age > asked):
		w.broke([]uint64{r.line.Seq}, "%s: %s returned state that may be %v old", r.client, r.command, age)
		return false
	}
	return age >= 0
}
