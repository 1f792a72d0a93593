package oracle

import (
	"cmp"
	"slices"

	"lockstep/linearizability/history"
)

// The checks in this file catch client libraries that return results the server never sent.

// wasAnswered checks that one of op's requests has a logged result matching the predicate.
func (w *witness) wasAnswered(l history.Line, op *operation, such func(history.Result) bool) {
	if !w.observed || op.overlaps {
		return
	}
	w.checked()
	if !slices.ContainsFunc(w.resultsOf(op), such) {
		w.broke([]uint64{op.seq, l.Seq}, "%s got %s for its %v of %s, but the log has no matching result",
			op.call.Worker, cmp.Or(op.result.Error, "ok"), op.call.Operation, op.call.Path)
	}
}

// resultsOf returns the logged results for op's requests.
func (w *witness) resultsOf(op *operation) (results []history.Result) {
	for _, a := range op.requests {
		for _, x := range w.executions[nameOf(&a.command)] {
			if a.matchesCommand(&x.command) {
				results = append(results, x.result)
			}
		}
	}
	return results
}

func rejectedFor(reason history.Reason) func(history.Result) bool {
	return func(r history.Result) bool { return r.Kind == history.ResultRejected && r.Reason == reason }
}

// rulesReturned checks a set-rules result against the log.
func (w *witness) rulesReturned(l history.Line, op *operation) {
	switch {
	case op.succeeded():
		w.wasAnswered(l, op, func(r history.Result) bool { return r.Kind != history.ResultRejected })
	case op.result.Error == "ErrNamespaceInUse":
		w.wasAnswered(l, op, rejectedFor(history.ReasonNamespaceInUse))
	}
}

// changedNothing checks a call that returned ErrTimeout. If the lock was granted anyway, the client
// must have released it, because letting it expire could trigger a lock delay. Conversions cannot be
// undone, so they must not have been granted.
func (w *witness) changedNothing(l history.Line, op *operation) {
	var grants []*grantHistory
	for _, a := range op.requests {
		grants = append(grants, w.waitedFor(a)...)
	}
	for _, r := range w.resultsOf(op) {
		for _, told := range r.Grants() {
			if g := w.grants[told.Token]; g != nil && r.Kind == history.ResultGranted {
				grants = append(grants, g)
			}
		}
	}
	w.checked()
	for _, g := range grants {
		if g.released == 0 || op.call.Operation == history.OpConvert && g.begun > op.seq {
			w.broke([]uint64{min(op.seq, g.begun), max(op.seq, g.begun), l.Seq},
				"%s got ErrTimeout for its %v of %s, which was granted and not released: %s",
				op.call.Worker, op.call.Operation, op.call.Path, g.change)
			return
		}
	}
}

// isOver checks that ErrNotHeld is returned only for a grant that has ended. A grant whose hold limit
// has expired is considered ended, even if it has not been removed yet.
func (w *witness) isOver(l history.Line, op *operation) {
	if op.result.Error != "ErrNotHeld" || w.diverged {
		return
	}
	w.checked()
	c := op.call
	g, stands := w.model.Validate(c.Session, c.Owner, c.Path, c.Token)
	if overdue := g.ExpiresAt != 0 && g.ExpiresAt <= w.model.Now(); stands && g.Token == c.Token && !overdue {
		w.broke([]uint64{op.seq, l.Seq}, "%s got ErrNotHeld for its %v of %s, but token %d is still held",
			c.Worker, c.Operation, c.Path, c.Token)
	}
}

// listingReturned checks the result of a linearizable ListLocks call. Every listed holder must have
// existed at some point during the call, and every holder that existed throughout must be listed. The
// client may assemble a page from several responses, including one fetched for the previous page.
func (w *witness) listingReturned(l history.Line, op *operation) {
	c, view := op.call, op.result.View
	if !op.succeeded() || c.MaxStaleness != 0 || w.diverged {
		return
	}
	w.checked()
	began := op.seq
	if c.AfterPath != "" {
		began = cmp.Or(w.lastPage[c.Worker], began)
	}
	w.lastPage[c.Worker] = op.seq
	shown := map[uint64]bool{}
	for _, row := range view.Locks {
		for _, h := range row.Holders {
			shown[h.Token] = true
			if g := w.grants[h.Token]; g == nil || g.end != 0 && g.end < began {
				w.broke([]uint64{op.seq, l.Seq}, "%s saw token %d of %s, which was not held at any point during the listing",
					c.Worker, h.Token, row.Path)
			}
		}
	}
	rows, _ := w.model.For(w.aclHistory.principals[c.Client]).Locks(c.Path, c.AfterPath, page(c.Limit))
	for _, row := range rows {
		onLaterPage := view.More && (len(view.Locks) == 0 || row.Path > view.Locks[len(view.Locks)-1].Path)
		if onLaterPage || !w.aclHistory.always(c.Client, row.Path, w.aclHistory.known(began), l.Seq) {
			continue
		}
		for _, h := range row.Holders {
			if g := w.grants[h.Token]; g != nil && g.begun < began && !shown[h.Token] {
				w.broke([]uint64{g.begun, op.seq, l.Seq}, "%s did not see token %d of %s, which was held throughout the listing",
					c.Worker, h.Token, row.Path)
			}
		}
	}
}
