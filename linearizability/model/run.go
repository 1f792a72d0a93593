package model

import (
	"cmp"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// attempt describes the most recent attempt to execute a run.
type attempt struct {
	run     history.Run
	nonce   string
	started time.Duration
}

// ScheduledTime parses a normalized run ID as a timestamp. It returns the zero time for named runs.
func ScheduledTime(id string) time.Time {
	if at, err := time.Parse(time.RFC3339, id); err == nil && at.UTC().Format(time.RFC3339Nano) == id {
		return at
	}
	return time.Time{}
}

func scheduled(id string) bool { return !ScheduledTime(id).IsZero() }
func later(a, b string) bool   { return ScheduledTime(a).After(ScheduledTime(b)) }

func runKey(path, id string) *record {
	if scheduled(id) {
		return &record{kind: history.RecordRun, path: path, id: "t" + strings.TrimSuffix(id, "Z")}
	}
	return &record{kind: history.RecordRun, path: path, id: "n" + id}
}

func (s *Service) run(path, id string) *record {
	return first(s.records, func(r *record) bool { return r.path == path && r.run.ID == id })
}

func (s *Service) runningUnder(token uint64) *record {
	return first(s.records, func(r *record) bool { return r.run.State == history.RunRunning && r.run.Token == token })
}

func invalidRun(c *history.Command) bool {
	switch {
	case !validPath(c.Path), c.ID == "", len(c.ID) > maxRunIDBytes:
		return true
	case c.Kind == history.CommandFinishRun:
		return c.Outcome != history.RunSucceeded && c.Outcome != history.RunFailed
	case c.ClearFloor, c.Prune:
		return !scheduled(c.ID) || c.ClearFloor && c.Prune
	}
	return c.Token == 0 || c.RetentionMs > uint64(tenYears.Milliseconds())
}

func (s *Service) startRun(c *history.Command) history.Result {
	if r := cmp.Or(s.admit(c, history.PermissionAcquire, use{path: c.Path}), s.checkRunGrant(c)); r.Reason != 0 {
		return r
	}
	r := s.run(c.Path, c.ID)
	switch {
	case r == nil:
	case r.nonce == c.NonceHash && r.run.State == history.RunRunning:
		return history.Result{Kind: history.ResultRunStarted, Run: r.run, Position: s.position()}
	case r.nonce == c.NonceHash, r.run.Token == c.Token, !c.Rerun && (!c.Retry || r.run.State == history.RunSucceeded):
		return s.alreadyRun(r)
	}
	if s.runningUnder(c.Token) != nil {
		return s.reject(history.ReasonRunActive)
	}
	if r == nil {
		r = runKey(c.Path, c.ID)
		r.principal, r.run.ID = c.Principal, c.ID
		if rejection := s.addRun(r); rejection.Reason != 0 {
			return rejection
		}
	}
	r.checkAt = 0
	r.attempt = attempt{nonce: c.NonceHash, started: s.now, run: history.Run{
		Path: c.Path, ID: c.ID, State: history.RunRunning, Attempts: r.run.Attempts + 1, Token: c.Token,
		Principal: c.Principal, Host: c.Host, StartTime: c.StartTime, RetentionMs: c.RetentionMs,
	}}
	return history.Result{Kind: history.ResultRunStarted, Run: r.run, Position: s.position()}
}

func (s *Service) checkRunGrant(c *history.Command) history.Result {
	switch g := s.holder(c.Path, c.Token); {
	case g == nil || g.session.over() || g.until != 0 && g.until <= s.now:
		return s.reject(history.ReasonNotHolder)
	case g.mode != history.Exclusive:
		return s.reject(history.ReasonNotExclusive)
	case g.principal() != c.Principal, g.session.lease != nil && g.session.lease.lost != 0:
		return s.reject(history.ReasonNotHolder)
	case g.revocation != 0:
		return s.reject(history.ReasonRevoked)
	}
	return history.Result{}
}

func (s *Service) alreadyRun(r *record) history.Result {
	rejection := s.reject(history.ReasonAlreadyRun)
	rejection.Run = r.run
	return rejection
}

// runHistory returns a job's floor record, if any, followed by its scheduled runs from oldest to newest.
// The first record holds the floor.
func (s *Service) runHistory(path string) []*record {
	floors := those(s.records, func(r *record) bool { return r.path == path && r.kind == history.RecordFloor })
	return append(floors, s.scheduledRuns(path)...)
}

func (s *Service) scheduledRuns(path string) []*record {
	return those(s.records, func(r *record) bool { return r.path == path && scheduled(r.run.ID) })
}

// addRun adds a run record, evicting old scheduled runs if necessary, or returns a rejection.
func (s *Service) addRun(next *record) history.Result {
	id, old := next.run.ID, s.runHistory(next.path)
	if !scheduled(id) {
		old = nil
	}
	b := s.budgetOf(history.RecordRun)
	window := max(3, b.limit/100)
	if len(b.used) > b.limit/2 {
		window = max(2, b.limit/1000)
	}
	if s.nearRunLimit(next) {
		window = max(2, b.limit/10_000)
	}
	isFull := func() bool { return len(s.scheduledRuns(next.path)) >= window }
	earlier := those(old, func(r *record) bool { return later(id, r.run.ID) })
	if len(old) > 0 && (!later(id, old[0].floor) || len(earlier) == 0 && isFull()) {
		return s.reject(history.ReasonRunTooOld)
	}
	if r := s.overBudget(next); len(earlier) == 0 && r.Reason != 0 {
		return r
	}
	var floor, payer string
	if len(old) > 0 {
		floor, old[0].floor = old[0].floor, ""
	}
	for _, r := range earlier[:min(len(earlier), maxEvictions)] {
		if r.kind == history.RecordFloor || isFull() || s.overBudget(next).Reason != 0 {
			s.records = remove(s.records, r)
			floor, payer = latest(floor, latest(r.floor, r.run.ID)), r.principal
		}
	}
	if s.overBudget(next).Reason != 0 {
		next.principal = payer
	}
	s.addRecord(next)
	s.raiseFloor(next, floor)
	return history.Result{}
}

func latest(a, b string) string {
	if later(a, b) {
		return a
	}
	return b
}

// raiseFloor raises the floor of r's job. If that takes a new record, r's principal is charged for it.
func (s *Service) raiseFloor(r *record, floor string) {
	if all := s.runHistory(r.path); len(all) > 0 {
		all[0].floor = latest(floor, all[0].floor)
	} else if floor != "" {
		s.addRecord(&record{kind: history.RecordFloor, path: r.path, principal: r.principal, floor: floor})
	}
}

// nearRunLimit reports whether a new run would exceed three quarters of a limit or quota.
func (s *Service) nearRunLimit(next *record) bool {
	b, namespace := s.budgetOf(history.RecordRun), namespaceOf(next.path)
	padded := func(used []*record) int { return (len(used) + 1) * 4 / 3 }
	over := func(n, quota int) bool { return quota > 0 && n > quota }
	own := padded(those(b.used, func(r *record) bool { return r.principal == next.principal }))
	inside := padded(those(b.used, func(r *record) bool { return Below(r.path, namespace) }))
	return s.exceeded(next.principal, b.name, uint64(b.limit), padded(b.used), own) != "" ||
		over(own, s.acl.quota(next.principal, b.quota)) || over(inside, s.acl.namespaceQuota(namespace, b.quota))
}

// forgetRun deletes a run record. For scheduled runs, it raises the job's floor so that they cannot run again.
func (s *Service) forgetRun(r *record) {
	s.records = remove(s.records, r)
	if scheduled(r.run.ID) {
		s.raiseFloor(r, latest(r.floor, r.run.ID))
	}
}

func (s *Service) finishRun(c *history.Command) history.Result {
	r := s.run(c.Path, c.ID)
	late := r != nil && r.run.State == history.RunUnfinished
	if rejection := s.admit(c, history.PermissionAcquire, use{path: c.Path, writes: late}); rejection.Reason != 0 {
		return rejection
	}
	switch {
	case r == nil || r.nonce != c.NonceHash || r.run.Principal != c.Principal:
		return s.reject(history.ReasonRunUnknown)
	case r.run.State == history.RunRunning, r.run.State == history.RunUnfinished:
		s.endRun(r, c.Outcome)
	case r.run.State != c.Outcome:
		return s.alreadyRun(r)
	}
	return history.Result{Kind: history.ResultRunFinished, Run: r.run, Position: s.position()}
}

func (s *Service) endRun(r *record, state history.RunState) {
	if r.run.State == history.RunRunning {
		r.run.DurationMs = uint64((s.now - r.started).Milliseconds())
	}
	r.run.State = state
	if r.run.RetentionMs != 0 {
		r.checkAt = s.secondAfter(time.Duration(r.run.RetentionMs) * time.Millisecond)
	}
}

// interruptRuns marks running jobs as unfinished if they have lost their lock.
func (s *Service) interruptRuns() {
	for _, r := range those(s.records, func(r *record) bool { return r.run.State == history.RunRunning }) {
		if g := s.holder(r.path, r.run.Token); g == nil || g.session == s.ownerless {
			s.endRun(r, history.RunUnfinished)
		}
	}
}

func (s *Service) deleteRun(c *history.Command) history.Result {
	if rejection := s.admit(c, history.PermissionForce, use{path: c.Path, writes: true}); rejection.Reason != 0 {
		return rejection
	}
	switch r := s.run(c.Path, c.ID); {
	case c.ClearFloor:
		if all := s.runHistory(c.Path); len(all) > 0 && !later(all[0].floor, c.ID) {
			all[0].floor = ""
			if all[0].kind == history.RecordFloor {
				s.records = remove(s.records, all[0])
			}
		}
	case c.Prune:
		ended := those(s.scheduledRuns(c.Path), func(r *record) bool { return r.run.State != history.RunRunning && !later(r.run.ID, c.ID) })
		for _, r := range ended[:min(len(ended), maxPruned)] {
			s.forgetRun(r)
		}
	case r == nil:
	case r.run.Token != c.Token:
		return s.reject(history.ReasonRunUnknown)
	case r.run.State == history.RunRunning:
		return s.reject(history.ReasonRunActive)
	default:
		s.records = remove(s.records, r)
		s.raiseFloor(r, r.floor)
	}
	return s.done()
}

// Runs returns the runs at or below prefix that sort after the given path and ID. If limit is nonzero,
// it returns at most that many.
func (v FilteredView) Runs(prefix, afterPath, afterID string, limit uint32) (runs []history.Run, more bool) {
	after := runKey(afterPath, afterID)
	for _, r := range v.service.records {
		if r.kind == history.RecordRun && r.compare(after) > 0 && Below(r.path, prefix) && v.Reads(r.path) && v.service.table.serves(r.path) {
			runs = append(runs, r.run)
		}
	}
	return page(runs, limit)
}
