package engine

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
)

// RunState is the state of a run. It mirrors lockstep.v1.RunState.
//
//lockstep:enum Run
type RunState uint8

// Run describes the latest attempt for a run ID. See lockstep.v1.Run for field descriptions.
type Run struct {
	Path        string
	ID          string
	State       RunState
	Attempts    uint32
	Token       Token
	Principal   string
	Host        string
	StartTime   string
	DurationMs  uint64
	RetentionMs uint64
}

// runAttempt is the content of a RecordRun.
type runAttempt struct {
	Run
	nonceHash string
	// startedAt is the log time at which the attempt started. It is used only while the run is in progress.
	startedAt LogTime
}

// StartRun records the start of a run. Token must identify an exclusive grant on the job's lock. An ID
// in canonical RFC 3339 format (UTC) is treated as a scheduled time, and any other ID as a name.
//
//lockstep:command 38
type StartRun struct {
	Principal string
	Path      string
	ID        string
	Token     Token
	// NonceHash identifies the attempt.
	NonceHash string
	Host      string
	// StartTime is the run's start time according to the leader's wall clock. The engine stores it without
	// interpreting it.
	StartTime string
	// Retry allows a new attempt after a failed or unfinished one. Rerun also allows it after a success.
	Retry, Rerun bool
	RetentionMs  uint64
}

// RunStarted is the response to a successful StartRun. The caller may now run the job.
//
//lockstep:response 0
type RunStarted struct {
	Run      Run
	Position Position
}

// FinishRun records the outcome of the attempt identified by the principal and NonceHash.
//
//lockstep:command 39
type FinishRun struct {
	Principal string
	Path      string
	ID        string
	NonceHash string
	Outcome   RunState
}

// RunFinished is the response to FinishRun.
//
//lockstep:response 0
type RunFinished struct {
	Run      Run
	Position Position
}

// DeleteRun deletes a run record, provided that Token matches its latest attempt.
//
//lockstep:command 40
type DeleteRun struct {
	Principal string
	Path      string
	ID        string
	Token     Token
	// If ClearFloor is set, the command deletes the job's history cutoff (see RecordFloor) instead of a
	// run, provided that the cutoff is not later than the timestamp in ID.
	ClearFloor bool
	// If Prune is set, the command deletes up to MaxPrunedRuns of the job's oldest scheduled runs at or
	// before the timestamp in ID, and raises the floor past them. A run in progress is kept.
	Prune bool
}

// RunChange reports that a run changed state or was deleted by DeleteRun. It is separate from Event
// because it is not delivered to watches. For a deleted floor or the last of several pruned runs, only
// Path and ID are set.
type RunChange struct {
	Run
	Deleted bool
	// Command has the same meaning as Event.Command.
	Command uint32
}

func checkRunIdentity(principal, path, id string) error {
	return cmp.Or(checkPrincipal(principal), checkPath(path), checkRequiredField("run ID", id != ""), checkText("run ID", id, MaxRunIDBytes))
}

func (r *Run) validate() error {
	if r.RetentionMs > uint64(MaxRetention.Milliseconds()) {
		return fmt.Errorf("invalid retention %d ms: must be at most 10 years, or 0 for no limit", r.RetentionMs)
	}
	return cmp.Or(
		checkRunIdentity(r.Principal, r.Path, r.ID), checkRequiredField("token", r.Token > 0),
		checkRequiredField("state", r.State >= RunRunning && r.State <= RunUnfinished),
		checkText("host", r.Host, MaxHostBytes), checkText("start time", r.StartTime, len(time.RFC3339Nano)),
	)
}

func (r *StartRun) firstAttempt() Run {
	return Run{
		Path: r.Path, ID: r.ID, State: RunRunning, Attempts: 1, Token: r.Token,
		Principal: r.Principal, Host: r.Host, StartTime: r.StartTime, RetentionMs: r.RetentionMs,
	}
}

func (r *StartRun) validate() error {
	run := r.firstAttempt()
	return cmp.Or(run.validate(), checkHash(r.NonceHash))
}

func (r *FinishRun) validate() error {
	if r.Outcome != RunSucceeded && r.Outcome != RunFailed {
		return errors.New("the outcome must be RUN_STATE_SUCCEEDED or RUN_STATE_FAILED")
	}
	return cmp.Or(checkRunIdentity(r.Principal, r.Path, r.ID), checkHash(r.NonceHash))
}

func (r *DeleteRun) validate() error {
	isSingleRun := !r.ClearFloor && !r.Prune
	switch {
	case r.ClearFloor && r.Prune:
		return errors.New("prune the runs and clear the floor in separate requests")
	case !isSingleRun && !isScheduledRunID(r.ID):
		return errors.New("to prune runs or clear a floor, the ID must be a timestamp")
	}
	return cmp.Or(checkRunIdentity(r.Principal, r.Path, r.ID), checkRequiredField("token", r.Token > 0 || !isSingleRun))
}

func (r *keyedRecord) isRunning() bool { return r != nil && r.run != nil && r.run.State == RunRunning }

// runStore executes run commands and maintains each job's history.
type runStore struct {
	*recordStore
	// reader is used to check that the caller holds the job's lock.
	reader *lockReader
}

func (rs *runStore) startRun(c *StartRun) Result {
	u := rs.callerUsage(c.Principal)
	// This write is safe during a drain, because the range cannot be copied while the caller holds the lock.
	if rejection := rs.checkCallerAccess(u, authz.Acquire, pathAccess{path: c.Path}); rejection != nil {
		return rejection
	}
	if rejection := rs.checkRunGrant(c.Principal, c.Path, c.Token); rejection != nil {
		return rejection
	}
	key := runKey(c.Path, c.ID)
	r, found := cow.Get(&rs.keyedRecords, key)
	_, busy := rs.activeRuns[c.Token]
	switch {
	case r.isRunning() && r.run.nonceHash == c.NonceHash:
		return &RunStarted{Run: r.run.Run, Position: rs.entry.position()}
	case found && !c.allowsAttemptAfter(r.run):
		return rs.rejectAlreadyRun(r)
	case busy:
		return rs.entry.reject(ReasonRunActive)
	}
	next := &keyedRecord{
		key: key, principal: c.Principal, run: &runAttempt{Run: c.firstAttempt(), nonceHash: c.NonceHash, startedAt: rs.logTime},
	}
	if found {
		next.principal, next.runFloor = r.principal, r.runFloor
		next.run.Attempts += r.run.Attempts
		rs.deleteRecord(r)
	} else if rejection := rs.admitNewRun(u, next); rejection != nil {
		return rejection
	}
	rs.insertRecord(next)
	rs.entry.reportRunChange(RunChange{Run: next.run.Run})
	return &RunStarted{Run: next.run.Run, Position: rs.entry.position()}
}

// allowsAttemptAfter reports whether r may start another attempt after last. A new grant is
// required so that a delayed duplicate cannot restart the run, and a new nonce so that the earlier
// caller cannot finish the new attempt.
func (r *StartRun) allowsAttemptAfter(last *runAttempt) bool {
	return r.Token != last.Token && r.NonceHash != last.nonceHash && (r.Rerun || r.Retry && last.State != RunSucceeded)
}

// checkRunGrant returns a rejection unless token identifies a valid exclusive grant held by principal.
func (rs *runStore) checkRunGrant(principal, path string, token Token) Result {
	g, reason := rs.reader.checkWriteToken(path, token)
	if reason != 0 {
		return rs.entry.reject(reason)
	}
	switch s, found := cow.Get(&rs.sessions, g.session); {
	case !found || s.client.Principal != principal || s.leaseLossReason != 0:
		return rs.entry.reject(ReasonNotHolder)
	case g.extras().revocationNumber != 0:
		return rs.entry.reject(ReasonRevoked)
	default:
		return nil
	}
}

func (rs *runStore) rejectAlreadyRun(r *keyedRecord) Result {
	rejection := rs.entry.reject(ReasonAlreadyRun)
	rejection.Run = new(r.run.Run)
	return rejection
}

func (rs *runStore) finishRun(c *FinishRun) Result {
	r, found := cow.Get(&rs.keyedRecords, runKey(c.Path, c.ID))
	// If the run has lost its lock, a move may already have copied its record, so the write must be
	// rejected while the range is read-only.
	isUnfinished := found && r.run.State == RunUnfinished
	if rejection := rs.checkCallerAccess(rs.callerUsage(c.Principal), authz.Acquire,
		pathAccess{path: c.Path, mayWrite: isUnfinished}); rejection != nil {
		return rejection
	}
	switch {
	case !found || r.run.nonceHash != c.NonceHash || r.run.Principal != c.Principal:
		return rs.entry.reject(ReasonRunUnknown)
	case isUnfinished || r.isRunning():
		r = rs.endRun(r, c.Outcome)
	case r.run.State != c.Outcome:
		return rs.rejectAlreadyRun(r)
	}
	return &RunFinished{Run: r.run.Run, Position: rs.entry.position()}
}

// endRun sets the outcome of an active or unfinished run and returns its writable record.
func (rs *runStore) endRun(r *keyedRecord, state RunState) *keyedRecord {
	r = rs.mutableRecord(r)
	if r.isRunning() {
		delete(rs.activeRuns, r.run.Token)
		r.run.DurationMs = uint64(rs.logTime.Sub(r.run.startedAt).Milliseconds())
	}
	if r.run.RetentionMs != 0 {
		rs.setExpiry(r, roundedExpiry(rs.logTime, time.Duration(r.run.RetentionMs)*time.Millisecond))
	}
	r.run.State = state
	rs.entry.reportRunChange(RunChange{Run: r.run.Run})
	return r
}

// interruptRun marks a grant's active run, if any, as unfinished. It is called when the grant or its
// session ends.
func (rs *runStore) interruptRun(token Token) {
	if key, found := rs.activeRuns[token]; found {
		r, _ := cow.Get(&rs.keyedRecords, key)
		rs.endRun(r, RunUnfinished)
	}
}

func (rs *runStore) deleteRun(c *DeleteRun) Result {
	if rejection := rs.checkCallerAccess(rs.callerUsage(c.Principal), authz.Force,
		pathAccess{path: c.Path, mayWrite: true}); rejection != nil {
		return rejection
	}
	key := runKey(c.Path, c.ID)
	switch r, found := cow.Get(&rs.keyedRecords, key); {
	case c.ClearFloor:
		rs.clearFloor(c.Path, c.ID)
	case c.Prune:
		rs.pruneRuns(key)
	case !found:
	case r.run.Token != c.Token:
		return rs.entry.reject(ReasonRunUnknown)
	case r.isRunning():
		return rs.entry.reject(ReasonRunActive)
	default:
		rs.entry.reportRunChange(RunChange{Run: r.run.Run, Deleted: true})
		rs.removeRun(r, r.runFloor)
	}
	return &Done{Position: rs.entry.position()}
}

func (es *entryState) reportRunChange(change RunChange) {
	change.Command = es.commandIndex
	es.runChanges = append(es.runChanges, change)
}
