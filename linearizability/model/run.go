package model

import (
	"cmp"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// jobRunAttempt describes the most recent attempt to execute a run.
type jobRunAttempt struct {
	run       history.Run
	nonceHash string
	startedAt time.Duration
}

// ParseScheduledTime parses a normalized run ID as a timestamp. It returns the zero time for named runs.
func ParseScheduledTime(id string) time.Time {
	if at, err := time.Parse(time.RFC3339, id); err == nil && at.UTC().Format(time.RFC3339Nano) == id {
		return at
	}
	return time.Time{}
}

func isScheduledRun(id string) bool { return !ParseScheduledTime(id).IsZero() }
func isLaterRun(a, b string) bool   { return ParseScheduledTime(a).After(ParseScheduledTime(b)) }

func jobRunRecordKey(path, id string) *limiterOrRunRecord {
	if isScheduledRun(id) {
		return &limiterOrRunRecord{kind: history.RecordRun, path: path, id: "t" + strings.TrimSuffix(id, "Z")}
	}
	return &limiterOrRunRecord{kind: history.RecordRun, path: path, id: "n" + id}
}

func (s *Service) findJobRun(path, id string) *limiterOrRunRecord {
	return findFirst(s.limiterAndRunRecords, func(r *limiterOrRunRecord) bool { return r.path == path && r.run.ID == id })
}

func (s *Service) activeRunForToken(token uint64) *limiterOrRunRecord {
	return findFirst(s.limiterAndRunRecords,
		func(r *limiterOrRunRecord) bool { return r.run.State == history.RunRunning && r.run.Token == token })
}

func isInvalidRunCommand(c *history.Command) bool {
	switch {
	case !isValidPath(c.Path), c.ID == "", len(c.ID) > maxRunIDBytes:
		return true
	case c.Kind == history.CommandFinishRun:
		return c.Outcome != history.RunSucceeded && c.Outcome != history.RunFailed
	case c.ClearFloor, c.Prune:
		return !isScheduledRun(c.ID) || c.ClearFloor && c.Prune
	}
	return c.Token == 0 || c.RetentionMs > uint64(tenYears.Milliseconds())
}

func (s *Service) startJobRun(c *history.Command) history.Result {
	if r := cmp.Or(s.checkLimiterOrRunAccess(c, history.PermissionAcquire, pathAccess{path: c.Path}), s.checkHoldsJobLock(c)); r.Reason != 0 {
		return r
	}
	r := s.findJobRun(c.Path, c.ID)
	switch {
	case r == nil:
	case r.nonceHash == c.NonceHash && r.run.State == history.RunRunning:
		return history.Result{Kind: history.ResultRunStarted, Run: r.run, Position: s.currentPosition()}
	case r.nonceHash == c.NonceHash, r.run.Token == c.Token, !c.Rerun && (!c.Retry || r.run.State == history.RunSucceeded):
		return s.rejectAlreadyRun(r)
	}
	if s.activeRunForToken(c.Token) != nil {
		return s.reject(history.ReasonRunActive)
	}
	if r == nil {
		r = jobRunRecordKey(c.Path, c.ID)
		r.principal, r.run.ID = c.Principal, c.ID
		if rejection := s.addJobRun(r); rejection.Reason != 0 {
			return rejection
		}
		if !c.Retry && !c.Rerun && MayPrecedeRestore(c.ID, s.restoredAtMs) {
			r.run = history.Run{
				Path: c.Path, ID: c.ID, Attempts: 1, Token: c.Token,
				Principal: c.Principal, Host: "unknown (restore)", StartTime: c.StartTime, RetentionMs: c.RetentionMs,
			}
			r.startedAt = s.now
			s.setRunEndState(r, history.RunUnfinished)
			return s.rejectAlreadyRun(r)
		}
	}
	r.expiryCheckAt = 0
	r.jobRunAttempt = jobRunAttempt{nonceHash: c.NonceHash, startedAt: s.now, run: history.Run{
		Path: c.Path, ID: c.ID, State: history.RunRunning, Attempts: r.run.Attempts + 1, Token: c.Token,
		Principal: c.Principal, Host: c.Host, StartTime: c.StartTime, RetentionMs: c.RetentionMs,
	}}
	return history.Result{Kind: history.ResultRunStarted, Run: r.run, Position: s.currentPosition()}
}

func (s *Service) checkHoldsJobLock(c *history.Command) history.Result {
	switch g := s.grantByToken(c.Path, c.Token); {
	case g == nil || g.session.hasEnded() || g.expiresAt != 0 && g.expiresAt <= s.now:
		return s.reject(history.ReasonNotHolder)
	case g.mode != history.Exclusive:
		return s.reject(history.ReasonNotExclusive)
	case g.chargedPrincipal() != c.Principal, g.session.lease != nil && g.session.lease.lossReason != 0:
		return s.reject(history.ReasonNotHolder)
	case g.revocationID != 0:
		return s.reject(history.ReasonRevoked)
	}
	return history.Result{}
}

func (s *Service) rejectAlreadyRun(r *limiterOrRunRecord) history.Result {
	rejection := s.reject(history.ReasonAlreadyRun)
	rejection.Run = r.run
	return rejection
}

// jobRunHistory returns a job's floor record, if any, followed by its scheduled runs from oldest to newest.
// The first record holds the floor.
func (s *Service) jobRunHistory(path string) []*limiterOrRunRecord {
	floors := filter(s.limiterAndRunRecords, func(r *limiterOrRunRecord) bool { return r.path == path && r.kind == history.RecordFloor })
	return append(floors, s.scheduledRuns(path)...)
}

func (s *Service) scheduledRuns(path string) []*limiterOrRunRecord {
	return filter(s.limiterAndRunRecords, func(r *limiterOrRunRecord) bool { return r.path == path && isScheduledRun(r.run.ID) })
}

// addJobRun adds a run record, evicting old scheduled runs if necessary, or returns a rejection.
func (s *Service) addJobRun(next *limiterOrRunRecord) history.Result {
	id, existing := next.run.ID, s.jobRunHistory(next.path)
	if !isScheduledRun(id) {
		existing = nil
	}
	b := s.limiterOrRunBudgetFor(history.RecordRun)
	maxRuns := max(3, b.maxRecords/100)
	if len(b.records) > b.maxRecords/2 {
		maxRuns = max(2, b.maxRecords/1000)
	}
	if s.isNearRunLimit(next) {
		maxRuns = max(2, b.maxRecords/10_000)
	}
	isFull := func() bool { return len(s.scheduledRuns(next.path)) >= maxRuns }
	earlier := filter(existing, func(r *limiterOrRunRecord) bool { return isLaterRun(id, r.run.ID) })
	if len(existing) > 0 && (!isLaterRun(id, existing[0].maxEvictedRunID) || len(earlier) == 0 && isFull()) {
		return s.reject(history.ReasonRunTooOld)
	}
	if r := s.checkLimiterOrRunBudget(next); len(earlier) == 0 && r.Reason != 0 {
		return r
	}
	var floor, evictedPrincipal string
	if len(existing) > 0 {
		floor, existing[0].maxEvictedRunID = existing[0].maxEvictedRunID, ""
	}
	for _, r := range earlier[:min(len(earlier), maxJobRunEvictions)] {
		if r.kind == history.RecordFloor || isFull() || s.checkLimiterOrRunBudget(next).Reason != 0 {
			s.limiterAndRunRecords = removeElement(s.limiterAndRunRecords, r)
			floor, evictedPrincipal = laterRunID(floor, laterRunID(r.maxEvictedRunID, r.run.ID)), r.principal
		}
	}
	if s.checkLimiterOrRunBudget(next).Reason != 0 {
		next.principal = evictedPrincipal
	}
	s.addLimiterOrRun(next)
	s.raiseMaxEvictedRunID(next, floor)
	return history.Result{}
}

func laterRunID(a, b string) string {
	if isLaterRun(a, b) {
		return a
	}
	return b
}

// raiseMaxEvictedRunID raises the floor of r's job. If that takes a new record, r's principal is charged for it.
func (s *Service) raiseMaxEvictedRunID(r *limiterOrRunRecord, floor string) {
	if records := s.jobRunHistory(r.path); len(records) > 0 {
		records[0].maxEvictedRunID = laterRunID(floor, records[0].maxEvictedRunID)
	} else if floor != "" {
		s.addLimiterOrRun(&limiterOrRunRecord{kind: history.RecordFloor, path: r.path, principal: r.principal, maxEvictedRunID: floor})
	}
}

// isNearRunLimit reports whether a new run would exceed three quarters of a limit or quota.
func (s *Service) isNearRunLimit(next *limiterOrRunRecord) bool {
	b, namespace := s.limiterOrRunBudgetFor(history.RecordRun), namespaceOf(next.path)
	withHeadroom := func(records []*limiterOrRunRecord) int { return (len(records) + 1) * 4 / 3 }
	exceeds := func(n, quota int) bool { return quota > 0 && n > quota }
	own := withHeadroom(filter(b.records, func(r *limiterOrRunRecord) bool { return r.principal == next.principal }))
	inNamespace := withHeadroom(filter(b.records, func(r *limiterOrRunRecord) bool { return IsAtOrBelow(r.path, namespace) }))
	return s.exceededLimitName(next.principal, b.limitName, uint64(b.maxRecords), withHeadroom(b.records), own) != "" ||
		exceeds(own, s.acl.principalQuota(next.principal, b.selectQuota)) || exceeds(inNamespace, s.acl.namespaceQuota(namespace, b.selectQuota))
}

// evictJobRun deletes a run record. For scheduled runs, it raises the job's floor so that they cannot run again.
func (s *Service) evictJobRun(r *limiterOrRunRecord) {
	s.limiterAndRunRecords = removeElement(s.limiterAndRunRecords, r)
	if isScheduledRun(r.run.ID) {
		s.raiseMaxEvictedRunID(r, laterRunID(r.maxEvictedRunID, r.run.ID))
	}
}

func (s *Service) finishJobRun(c *history.Command) history.Result {
	r := s.findJobRun(c.Path, c.ID)
	isLate := r != nil && r.run.State == history.RunUnfinished
	if rejection := s.checkLimiterOrRunAccess(c, history.PermissionAcquire, pathAccess{path: c.Path, isWrite: isLate}); rejection.Reason != 0 {
		return rejection
	}
	switch {
	case r == nil || r.nonceHash != c.NonceHash || r.run.Principal != c.Principal:
		return s.reject(history.ReasonRunUnknown)
	case r.run.State == history.RunRunning, r.run.State == history.RunUnfinished:
		s.setRunEndState(r, c.Outcome)
	case r.run.State != c.Outcome:
		return s.rejectAlreadyRun(r)
	}
	return history.Result{Kind: history.ResultRunFinished, Run: r.run, Position: s.currentPosition()}
}

func (s *Service) setRunEndState(r *limiterOrRunRecord, state history.RunState) {
	if r.run.State == history.RunRunning {
		r.run.DurationMs = uint64((s.now - r.startedAt).Milliseconds())
	}
	r.run.State = state
	if r.run.RetentionMs != 0 {
		r.expiryCheckAt = s.roundedUpDeadline(time.Duration(r.run.RetentionMs) * time.Millisecond)
	}
}

// markUnfinishedJobRuns marks running jobs as unfinished if they have lost their lock.
func (s *Service) markUnfinishedJobRuns() {
	for _, r := range filter(s.limiterAndRunRecords, func(r *limiterOrRunRecord) bool { return r.run.State == history.RunRunning }) {
		if g := s.grantByToken(r.path, r.run.Token); g == nil || g.session == s.orphanSession {
			s.setRunEndState(r, history.RunUnfinished)
		}
	}
}

func (s *Service) deleteJobRun(c *history.Command) history.Result {
	if rejection := s.checkLimiterOrRunAccess(c, history.PermissionForce, pathAccess{path: c.Path, isWrite: true}); rejection.Reason != 0 {
		return rejection
	}
	switch r := s.findJobRun(c.Path, c.ID); {
	case c.ClearFloor:
		if records := s.jobRunHistory(c.Path); len(records) > 0 && !isLaterRun(records[0].maxEvictedRunID, c.ID) {
			records[0].maxEvictedRunID = ""
			if records[0].kind == history.RecordFloor {
				s.limiterAndRunRecords = removeElement(s.limiterAndRunRecords, records[0])
			}
		}
	case c.Prune:
		ended := filter(s.scheduledRuns(c.Path), func(r *limiterOrRunRecord) bool {
			return r.run.State != history.RunRunning && !isLaterRun(r.run.ID, c.ID)
		})
		for _, r := range ended[:min(len(ended), maxPrunedJobRuns)] {
			s.evictJobRun(r)
		}
	case r == nil:
	case r.run.Token != c.Token:
		return s.reject(history.ReasonRunUnknown)
	case r.run.State == history.RunRunning:
		return s.reject(history.ReasonRunActive)
	default:
		s.limiterAndRunRecords = removeElement(s.limiterAndRunRecords, r)
		s.raiseMaxEvictedRunID(r, r.maxEvictedRunID)
	}
	return s.doneResult()
}

// RunFloor returns a job's floor, or "" if it has none or is not visible.
func (v FilteredView) RunFloor(path string) string {
	records := v.service.jobRunHistory(path)
	if len(records) == 0 || !v.CanRead(path) || !v.service.routingTable.servesPath(path) {
		return ""
	}
	return records[0].maxEvictedRunID
}

// Runs returns the runs at or below prefix that sort after the given path and ID. If limit is nonzero,
// it returns at most that many.
func (v FilteredView) Runs(prefix, afterPath, afterID string, limit uint32) (runs []history.Run, more bool) {
	after := jobRunRecordKey(afterPath, afterID)
	for _, r := range v.service.limiterAndRunRecords {
		if r.kind == history.RecordRun && r.compare(after) > 0 && IsAtOrBelow(r.path, prefix) &&
			v.CanRead(r.path) && v.service.routingTable.servesPath(r.path) {
			runs = append(runs, r.run)
		}
	}
	return firstPage(runs, limit)
}
