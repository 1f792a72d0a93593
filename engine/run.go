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

type jobRunAttempt struct {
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

func checkJobRunIdentity(principal, path, id string) error {
	return cmp.Or(checkPrincipal(principal), checkPath(path), checkRequiredField("run ID", id != ""), checkText("run ID", id, MaxRunIDBytes))
}

func (r *Run) validate() error {
	if r.RetentionMs > uint64(MaxRetention.Milliseconds()) {
		return fmt.Errorf("invalid retention %d ms: must be at most 10 years, or 0 for no limit", r.RetentionMs)
	}
	return cmp.Or(
		checkJobRunIdentity(r.Principal, r.Path, r.ID), checkRequiredField("token", r.Token > 0),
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
	return cmp.Or(run.validate(), checkHashString(r.NonceHash))
}

func (r *FinishRun) validate() error {
	if r.Outcome != RunSucceeded && r.Outcome != RunFailed {
		return errors.New("the outcome must be RUN_STATE_SUCCEEDED or RUN_STATE_FAILED")
	}
	return cmp.Or(checkJobRunIdentity(r.Principal, r.Path, r.ID), checkHashString(r.NonceHash))
}

func (r *DeleteRun) validate() error {
	isSingleRun := !r.ClearFloor && !r.Prune
	switch {
	case r.ClearFloor && r.Prune:
		return errors.New("prune the runs and clear the floor in separate requests")
	case !isSingleRun && !isScheduledRunID(r.ID):
		return errors.New("to prune runs or clear a floor, the ID must be a timestamp")
	}
	return cmp.Or(checkJobRunIdentity(r.Principal, r.Path, r.ID), checkRequiredField("token", r.Token > 0 || !isSingleRun))
}

func (r *keyedRecord) isRunningJob() bool {
	return r != nil && r.jobRun != nil && r.jobRun.State == RunRunning
}

type runStore struct {
	*keyedRecordStore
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
	key := jobRunKey(c.Path, c.ID)
	r, found := cow.Get(&rs.keyedRecords, key)
	_, busy := rs.activeRunsByToken[c.Token]
	switch {
	case r.isRunningJob() && r.jobRun.nonceHash == c.NonceHash:
		return &RunStarted{Run: r.jobRun.Run, Position: rs.applyCtx.position()}
	case found && !c.allowsAttemptAfter(r.jobRun):
		return rs.rejectDuplicateRun(r)
	case busy:
		return rs.applyCtx.reject(ReasonRunActive)
	}
	next := &keyedRecord{
		key: key, principal: c.Principal, jobRun: &jobRunAttempt{Run: c.firstAttempt(), nonceHash: c.NonceHash, startedAt: rs.logTime},
	}
	if found {
		next.principal, next.runCutoff = r.principal, r.runCutoff
		next.jobRun.Attempts += r.jobRun.Attempts
		rs.deleteRecord(r)
	} else if rejection := rs.admitNewRun(u, next); rejection != nil {
		return rejection
	} else if !c.Retry && !c.Rerun && rs.mayHaveLostRun(c.ID) {
		return rs.recordLostRun(next)
	}
	rs.insertRecord(next)
	rs.applyCtx.reportJobRunChange(RunChange{Run: next.jobRun.Run})
	return &RunStarted{Run: next.jobRun.Run, Position: rs.applyCtx.position()}
}

// allowsAttemptAfter reports whether r may start another attempt after last. A new grant is
// required so that a delayed duplicate cannot restart the run, and a new nonce so that the earlier
// caller cannot finish the new attempt.
func (r *StartRun) allowsAttemptAfter(last *jobRunAttempt) bool {
	return r.Token != last.Token && r.NonceHash != last.nonceHash && (r.Rerun || r.Retry && last.State != RunSucceeded)
}

// checkRunGrant returns a rejection unless token identifies a valid exclusive grant held by principal.
func (rs *runStore) checkRunGrant(principal, path string, token Token) Result {
	g, reason := rs.reader.checkWriteToken(path, token)
	if reason != 0 {
		return rs.applyCtx.reject(reason)
	}
	switch s, found := cow.Get(&rs.sessions, g.session); {
	case !found || s.client.Principal != principal || s.leaseLossReason != 0:
		return rs.applyCtx.reject(ReasonNotHolder)
	case g.extras().revocationNumber != 0:
		return rs.applyCtx.reject(ReasonRevoked)
	default:
		return nil
	}
}

func (rs *runStore) rejectDuplicateRun(r *keyedRecord) Result {
	rejection := rs.applyCtx.reject(ReasonAlreadyRun)
	rejection.Run = new(r.jobRun.Run)
	return rejection
}

func (rs *runStore) finishRun(c *FinishRun) Result {
	r, found := cow.Get(&rs.keyedRecords, jobRunKey(c.Path, c.ID))
	// If the run has lost its lock, a move may already have copied its record, so the write must be
	// rejected while the range is read-only.
	isUnfinished := found && r.jobRun.State == RunUnfinished
	if rejection := rs.checkCallerAccess(rs.callerUsage(c.Principal), authz.Acquire,
		pathAccess{path: c.Path, mayWrite: isUnfinished}); rejection != nil {
		return rejection
	}
	switch {
	case !found || r.jobRun.nonceHash != c.NonceHash || r.jobRun.Principal != c.Principal:
		return rs.applyCtx.reject(ReasonRunUnknown)
	case isUnfinished || r.isRunningJob():
		r = rs.endRun(r, c.Outcome)
	case r.jobRun.State != c.Outcome:
		return rs.rejectDuplicateRun(r)
	}
	return &RunFinished{Run: r.jobRun.Run, Position: rs.applyCtx.position()}
}

// endRun sets the outcome of an active or unfinished run and returns its writable record.
func (rs *runStore) endRun(r *keyedRecord, state RunState) *keyedRecord {
	r = rs.mutableRecord(r)
	if r.isRunningJob() {
		delete(rs.activeRunsByToken, r.jobRun.Token)
		r.jobRun.DurationMs = uint64(rs.logTime.Sub(r.jobRun.startedAt).Milliseconds())
	}
	if r.jobRun.RetentionMs != 0 {
		rs.setExpiry(r, roundedExpiry(rs.logTime, time.Duration(r.jobRun.RetentionMs)*time.Millisecond))
	}
	r.jobRun.State = state
	rs.applyCtx.reportJobRunChange(RunChange{Run: r.jobRun.Run})
	return r
}

// interruptRun marks a grant's active run, if any, as unfinished. It is called when the grant or its
// session ends.
func (rs *runStore) interruptRun(token Token) {
	if key, found := rs.activeRunsByToken[token]; found {
		r, _ := cow.Get(&rs.keyedRecords, key)
		rs.endRun(r, RunUnfinished)
	}
}

func (rs *runStore) deleteRun(c *DeleteRun) Result {
	if rejection := rs.checkCallerAccess(rs.callerUsage(c.Principal), authz.Force,
		pathAccess{path: c.Path, mayWrite: true}); rejection != nil {
		return rejection
	}
	key := jobRunKey(c.Path, c.ID)
	switch r, found := cow.Get(&rs.keyedRecords, key); {
	case c.ClearFloor:
		rs.clearHistoryCutoff(c.Path, c.ID)
	case c.Prune:
		rs.pruneRuns(key)
	case !found:
	case r.jobRun.Token != c.Token:
		return rs.applyCtx.reject(ReasonRunUnknown)
	case r.isRunningJob():
		return rs.applyCtx.reject(ReasonRunActive)
	default:
		rs.applyCtx.reportJobRunChange(RunChange{Run: r.jobRun.Run, Deleted: true})
		rs.removeRun(r, r.runCutoff)
	}
	return &Done{Position: rs.applyCtx.position()}
}

func (tx *applyContext) reportJobRunChange(change RunChange) {
	change.Command = tx.commandIndex
	tx.jobRunChanges = append(tx.jobRunChanges, change)
}
