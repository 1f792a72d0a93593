package oracle

import (
	"slices"
	"sort"

	"lockstep/linearizability/history"
)

// followReturned checks that a Follow stream delivered its session's responses and events in log
// order, without gaps. The stream may close at any time.
func (w *witness) followReturned(l history.Line, op *operation) {
	got := op.result.FollowMessages.Items()
	first := sort.Search(len(w.entries), func(i int) bool { return w.entries[i].index > op.result.View.Position.Index })
	var events, responses []history.FollowMessage
	for _, f := range got {
		if f.Sequence == 0 {
			events = append(events, f)
		} else if !slices.Contains(responses, f) { // retries produce duplicate responses
			responses = append(responses, f)
		}
	}
	w.checked()
	var missed *history.Change
	for _, at := range w.entries[first:] {
		e := at.line.Event.(history.Entry)
		if e.NotApplied {
			return
		}
		if missed != nil && slices.ContainsFunc(responses, func(f history.FollowMessage) bool { return w.firstIndex(op, f) == e.Index }) {
			w.broke([]uint64{op.seq, l.Seq}, "%s received a response from entry %d, but missed %s", op.call.Worker, e.Index, *missed)
			return
		}
		for i, c := range e.Changes {
			switch {
			case c.Session != op.call.Session || missed != nil:
			case len(events) > 0 && events[0].Position == c.Position:
				events = events[1:]
			case needsEvent(&e, c):
				missed = &e.Changes[i]
			}
		}
	}
	if len(events) > 0 {
		w.broke([]uint64{op.seq, l.Seq}, "%s gets the event at %v, which is out of sequence for session %d",
			op.call.Worker, events[0].Position, op.call.Session)
	}
}

// firstIndex returns the index of the entry that produced a response, or 0.
func (w *witness) firstIndex(op *operation, response history.FollowMessage) uint64 {
	if all := w.executions[requestName{session: op.call.Session, number: response.Sequence}]; len(all) > 0 {
		return all[0].index
	}
	return 0
}

// needsEvent reports whether c must be delivered as an event because no response could have included it.
func needsEvent(e *history.Entry, c history.Change) bool {
	kinds := []history.ChangeKind{history.ChangeGranted, history.ChangeWaitEnded, history.ChangeRevoking, history.ChangeGrantEnded}
	return slices.Contains(kinds, c.Kind) && !slices.ContainsFunc(e.Commands, func(x history.Command) bool { return x.Session == c.Session })
}
