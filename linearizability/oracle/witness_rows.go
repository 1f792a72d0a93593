package oracle

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// shows compares the rows returned by a read with the model.
func (w *witness) shows(r *read) {
	w.responses++
	filtered := w.model.For(w.aclHistory.principals[r.client])
	switch c := &r.command; c.Kind { //nolint:exhaustive // the other reads show nothing
	case history.CommandListLocks:
		rows, more := w.locksOf(r)
		compareRows(w, r, r.view.Locks, rows, more, sameLock)
	case history.CommandGetLock:
		if !filtered.Reads(c.Path) {
			w.broke([]uint64{r.line.Seq}, "%s: %s succeeds at %v without the read permission", r.client, r.command, r.view.Position)
		}
		rows, _ := filtered.Locks(c.Path, "", 1)
		rows = slices.DeleteFunc(rows, func(l history.Lock) bool { return l.Path != c.Path })
		compareRows(w, r, r.view.Locks, rows, false /* more */, sameLock)
	case history.CommandListSessions:
		rows, more := filtered.Sessions(c.AfterNumber, page(c.Limit))
		compareRows(w, r, r.view.Sessions, rows, more, equal)
	case history.CommandListWaiters:
		rows, more := filtered.Waiters(c.Path, c.AfterPath, c.AfterNumber, page(c.Limit))
		compareRows(w, r, r.view.Waiters, rows, more, equal)
	case history.CommandListRuns:
		rows, more := filtered.Runs(c.Path, c.AfterPath, c.AfterID, page(c.Limit))
		compareRows(w, r, r.view.Runs, rows, more, equal)
	case history.CommandGetRun:
		rows, _ := filtered.Runs(c.Path, "", "", 0 /* limit */)
		rows = slices.DeleteFunc(rows, func(run history.Run) bool { return run.Path != c.Path || run.ID != r.view.RunID })
		compareRows(w, r, r.view.Runs, rows, false /* more */, equal)
	case history.CommandValidate:
		g, stands := w.model.Validate(c.Session, c.Owner, c.Path, c.Token)
		w.validated(r, g, stands)
	case history.CommandGetSession:
		w.sessionShown(r)
	}
}

// locksOf returns the locks that a read is expected to return.
func (w *witness) locksOf(r *read) (rows []history.Lock, more bool) {
	c := &r.command
	rows, more = w.model.For(w.aclHistory.principals[r.client]).Locks(c.Path, c.AfterPath, page(c.Limit))
	if r.exact {
		rows = slices.DeleteFunc(rows, func(l history.Lock) bool { return l.Path != c.Path })
	}
	return rows, more
}

// page returns the effective page size for a list request, or 0 if it is unlimited.
func page(limit uint32) uint32 {
	switch limit {
	case 0:
		return defaultPage
	case ^uint32(0):
		return 0
	}
	return min(limit, maxPage)
}

func equal[T comparable](a, b T) bool { return a == b }

func sameLock(a, b history.Lock) bool {
	return a.Path == b.Path && a.Waiters == b.Waiters && a.LastToken == b.LastToken && a.Value == b.Value &&
		slices.Equal(a.Holders, b.Holders) && slices.Equal(a.LockDelays, b.LockDelays)
}

// compareRows compares a page with the expected rows. A short page is allowed if More is set.
func compareRows[T any](w *witness, r *read, got, want []T, more bool, same func(a, b T) bool) {
	w.checked()
	if r.view.More && len(got) > 0 && len(got) < len(want) {
		want, more = want[:len(got)], true
	}
	if len(got) != len(want) {
		w.broke([]uint64{r.line.Seq}, "%s: %s shows %d rows at %v, where the log has %d: got %+v, expected %+v",
			r.client, r.command, len(got), r.view.Position, len(want), got, want)
		return
	}
	for i := range got {
		w.checked()
		if !same(got[i], want[i]) {
			w.broke([]uint64{r.line.Seq}, "%s: %s shows %+v at %v, where the log has %+v",
				r.client, r.command, got[i], r.view.Position, want[i])
			return
		}
	}
	if !r.listing && r.view.More != more {
		w.broke([]uint64{r.line.Seq}, "%s: %s returned more=%t at %v, expected %t",
			r.client, r.command, r.view.More, r.view.Position, more)
	}
}

// validated checks a validate response against the model.
func (w *witness) validated(r *read, g history.Grant, stands bool) {
	w.checked()
	switch {
	case r.view.Held != stands:
		w.broke([]uint64{r.line.Seq}, "%s: token %d of %s returned held=%t at %v, expected %t",
			r.client, r.command.Token, r.command.Path, r.view.Held, r.view.Position, stands)
	case stands && len(r.view.Grants) == 1:
		w.grantShown(r, 0, g)
	}
}

// sessionShown checks that a get-session response includes all grants and waits.
func (w *witness) sessionShown(r *read) {
	info, grants, waits, ended, found := w.model.Session(r.command.Session)
	shown := len(r.view.Sessions) == 1
	switch {
	case shown != found:
		w.broke([]uint64{r.line.Seq}, "%s: session %d returned found=%t at %v, expected %t",
			r.client, r.command.Session, shown, r.view.Position, found)
		return
	case !found:
		return
	}
	compareRows(w, r, r.view.Sessions, []history.SessionInfo{info}, false, equal)
	compareRows(w, r, r.view.Waiters, waits, false, equal)
	compareRows(w, r, r.view.WaitOutcomes, ended, false, equal)
	if len(r.view.Grants) != len(grants) {
		w.broke([]uint64{r.line.Seq}, "%s: session %d is shown with %d grants at %v, where the log has %d",
			r.client, r.command.Session, len(r.view.Grants), r.view.Position, len(grants))
		return
	}
	for i, g := range grants {
		w.grantShown(r, i, g)
	}
}

// grantShown checks a returned grant. Its time until expiry may be shorter than in the model, because the
// leader's clock runs ahead of log time.
func (w *witness) grantShown(r *read, i int, g history.Grant) {
	w.checked()
	left := time.Duration(0)
	if g.ExpiresAt != 0 {
		left = max(g.ExpiresAt-w.model.Now(), 1)
	}
	if r.view.Grants[i] != g {
		w.broke([]uint64{r.line.Seq}, "%s: %s shows %+v at %v, where the log has %+v",
			r.client, r.command, r.view.Grants[i], r.view.Position, g)
		return
	}
	if i < len(r.view.Remaining) && (r.view.Remaining[i] > left || (r.view.Remaining[i] == 0) != (left == 0)) {
		w.broke([]uint64{r.line.Seq}, "%s: %s reports a remaining hold of %v on %s at %v, but the log has %v",
			r.client, r.command, r.view.Remaining[i], g.Path, r.view.Position, left)
	}
}
