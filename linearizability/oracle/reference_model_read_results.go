package oracle

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
)

func (mc *refModelChecker) checkReadMatchesModel(r *recordedRead) {
	mc.checkedResponseCount++
	filtered := mc.model.ViewFor(mc.acls.principals[r.client])
	switch cmd := &r.command; cmd.Kind { //nolint:exhaustive // the other reads show nothing
	case history.CommandListLocks:
		rows, more := mc.expectedLocks(r)
		comparePageRows(mc, r, r.view.Locks, rows, more, equalLocks)
	case history.CommandGetLock:
		if !filtered.CanRead(cmd.Path) {
			mc.reportViolation([]uint64{r.responseLine.Seq},
				"%s: %s succeeds at %v without the read permission", r.client, r.command, r.view.Position)
		}
		rows, _ := filtered.Locks(cmd.Path, "", 1)
		rows = slices.DeleteFunc(rows, func(lock history.Lock) bool { return lock.Path != cmd.Path })
		comparePageRows(mc, r, r.view.Locks, rows, false /* more */, equalLocks)
	case history.CommandListSessions:
		rows, more := filtered.Sessions(cmd.AfterNumber, effectivePageSize(cmd.Limit))
		comparePageRows(mc, r, r.view.Sessions, rows, more, equal)
	case history.CommandListWaiters:
		rows, more := filtered.Waiters(cmd.Path, cmd.AfterPath, cmd.AfterNumber, effectivePageSize(cmd.Limit))
		comparePageRows(mc, r, r.view.Waiters, rows, more, equal)
	case history.CommandListRuns:
		rows, more := filtered.Runs(cmd.Path, cmd.AfterPath, cmd.AfterID, effectivePageSize(cmd.Limit))
		comparePageRows(mc, r, r.view.Runs, rows, more, equal)
	case history.CommandGetRun:
		rows, _ := filtered.Runs(cmd.Path, "", "", 0 /* limit */)
		rows = slices.DeleteFunc(rows, func(run history.Run) bool { return run.Path != cmd.Path || run.ID != r.view.RunID })
		comparePageRows(mc, r, r.view.Runs, rows, false /* more */, equal)
		if want := filtered.RunFloor(cmd.Path); r.view.IsRunFloorRecorded && r.view.RunFloor != want {
			mc.reportViolation([]uint64{r.responseLine.Seq}, "%s: %s shows the floor %q at %v, where the log has %q",
				r.client, r.command, r.view.RunFloor, r.view.Position, want)
		}
	case history.CommandValidate:
		g, isHeld := mc.model.ValidateGrant(cmd.Session, cmd.Owner, cmd.Path, cmd.Token)
		mc.checkValidateRead(r, g, isHeld)
	case history.CommandGetSession:
		mc.checkSessionRead(r)
	}
}

func (mc *refModelChecker) expectedLocks(r *recordedRead) (rows []history.Lock, more bool) {
	cmd := &r.command
	rows, more = mc.model.ViewFor(mc.acls.principals[r.client]).Locks(cmd.Path, cmd.AfterPath, effectivePageSize(cmd.Limit))
	if r.isExactPath {
		rows = slices.DeleteFunc(rows, func(lock history.Lock) bool { return lock.Path != cmd.Path })
	}
	return rows, more
}

// effectivePageSize returns the effective page size for a list request, or 0 if it is unlimited.
func effectivePageSize(limit uint32) uint32 {
	switch limit {
	case 0:
		return defaultPageSize
	case ^uint32(0):
		return 0
	}
	return min(limit, maxPageSize)
}

func equal[T comparable](a, b T) bool { return a == b }

func equalLocks(a, b history.Lock) bool {
	return a.Path == b.Path && a.Waiters == b.Waiters && a.LastToken == b.LastToken && a.Value == b.Value &&
		slices.Equal(a.Holders, b.Holders) && slices.Equal(a.LockDelays, b.LockDelays)
}

// comparePageRows compares a page with the expected rows. A short page is allowed if More is set.
func comparePageRows[T any](w *refModelChecker, r *recordedRead, got, want []T, more bool, isEqual func(a, b T) bool) {
	w.countCheck()
	if r.view.More && len(got) > 0 && len(got) < len(want) {
		want, more = want[:len(got)], true
	}
	if len(got) != len(want) {
		w.reportViolation([]uint64{r.responseLine.Seq}, "%s: %s shows %d rows at %v, where the log has %d: got %+v, expected %+v",
			r.client, r.command, len(got), r.view.Position, len(want), got, want)
		return
	}
	for i := range got {
		w.countCheck()
		if !isEqual(got[i], want[i]) {
			w.reportViolation([]uint64{r.responseLine.Seq}, "%s: %s shows %+v at %v, where the log has %+v",
				r.client, r.command, got[i], r.view.Position, want[i])
			return
		}
	}
	if !r.isWatchSnapshot && r.view.More != more {
		w.reportViolation([]uint64{r.responseLine.Seq}, "%s: %s returned more=%t at %v, expected %t",
			r.client, r.command, r.view.More, r.view.Position, more)
	}
}

func (mc *refModelChecker) checkValidateRead(r *recordedRead, want history.Grant, isHeld bool) {
	mc.countCheck()
	switch {
	case r.view.Held != isHeld:
		mc.reportViolation([]uint64{r.responseLine.Seq}, "%s: token %d of %s returned held=%t at %v, expected %t",
			r.client, r.command.Token, r.command.Path, r.view.Held, r.view.Position, isHeld)
	case isHeld && len(r.view.Grants) == 1:
		mc.checkGrantInReadResult(r, 0, want)
	}
}

// checkSessionRead checks that a get-session response includes all grants and waits.
func (mc *refModelChecker) checkSessionRead(r *recordedRead) {
	info, grants, waits, endedWaits, found := mc.model.Session(r.command.Session)
	wasReturned := len(r.view.Sessions) == 1
	switch {
	case wasReturned != found:
		mc.reportViolation([]uint64{r.responseLine.Seq}, "%s: session %d returned found=%t at %v, expected %t",
			r.client, r.command.Session, wasReturned, r.view.Position, found)
		return
	case !found:
		return
	}
	comparePageRows(mc, r, r.view.Sessions, []history.SessionInfo{info}, false, equal)
	comparePageRows(mc, r, r.view.Waiters, waits, false, equal)
	comparePageRows(mc, r, r.view.WaitOutcomes, endedWaits, false, equal)
	if len(r.view.Grants) != len(grants) {
		mc.reportViolation([]uint64{r.responseLine.Seq}, "%s: session %d is shown with %d grants at %v, where the log has %d",
			r.client, r.command.Session, len(r.view.Grants), r.view.Position, len(grants))
		return
	}
	for i, g := range grants {
		mc.checkGrantInReadResult(r, i, g)
	}
}

// checkGrantInReadResult checks a returned grant. Its time until expiry may be shorter than in the
// model, because the leader's clock runs ahead of log time.
func (mc *refModelChecker) checkGrantInReadResult(r *recordedRead, i int, want history.Grant) {
	mc.countCheck()
	maxRemaining := time.Duration(0)
	if want.ExpiresAt != 0 {
		maxRemaining = max(want.ExpiresAt-mc.model.Now(), 1)
	}
	if r.view.Grants[i] != want {
		mc.reportViolation([]uint64{r.responseLine.Seq}, "%s: %s shows %+v at %v, where the log has %+v",
			r.client, r.command, r.view.Grants[i], r.view.Position, want)
		return
	}
	if i < len(r.view.Remaining) && (r.view.Remaining[i] > maxRemaining || (r.view.Remaining[i] == 0) != (maxRemaining == 0)) {
		mc.reportViolation([]uint64{r.responseLine.Seq}, "%s: %s reports a remaining hold of %v on %s at %v, but the log has %v",
			r.client, r.command, r.view.Remaining[i], want.Path, r.view.Position, maxRemaining)
	}
}
