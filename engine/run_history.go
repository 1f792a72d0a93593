package engine

import (
	"iter"
	"strings"
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
)

// Each job keeps a limited history of scheduled runs. Its floor is the latest scheduled time that has
// been evicted. A time at or before the floor may already have run, so it cannot be started unless its
// record still exists.
//
// The floor is stored in the job's oldest scheduled run, or in a RecordFloor if there is none. Evicting
// a run therefore never needs capacity, and a job with any history can always replace its oldest record.

// MaxPrunedRuns is the maximum number of run records that one DeleteRun command deletes.
const MaxPrunedRuns = 100

const (
	// These prefixes of RecordKey.ID keep a job's scheduled runs together.
	namedRunPrefix, scheduledRunPrefix, scheduledRunKeyEnd = "n", "t", "u"
	// maxEvictionsPerRunStart is the maximum number of old run records evicted when a run starts. It is greater
	// than 1 so that a job's history can shrink.
	maxEvictionsPerRunStart = 4
	// runExpiryDeferral is how long a run's expiry is postponed while its range is moving.
	runExpiryDeferral = time.Minute
)

func isScheduledRunID(id string) bool {
	at, err := time.ParseInLocation(time.RFC3339Nano, id, time.UTC)
	return err == nil && at.UTC().Format(time.RFC3339Nano) == id
}

// jobRunKey returns the record key for a run. It strips the trailing Z from timestamps so that they sort
// correctly with or without fractional seconds.
func jobRunKey(path, id string) RecordKey {
	if isScheduledRunID(id) {
		return RecordKey{RecordRun, path, scheduledRunPrefix + strings.TrimSuffix(id, "Z")}
	}
	return RecordKey{RecordRun, path, namedRunPrefix + id}
}

// isLaterScheduledTime reports whether the scheduled time a is later than b. An empty string precedes all times.
func isLaterScheduledTime(a, b string) bool {
	return strings.TrimSuffix(a, "Z") > strings.TrimSuffix(b, "Z")
}

// scheduledRuns yields a job's scheduled runs, oldest first.
func (st *state) scheduledRuns(path string) iter.Seq[*keyedRecord] {
	return func(yield func(*keyedRecord) bool) {
		for key, r := range cow.AllFrom(&st.keyedRecords, RecordKey{RecordRun, path, scheduledRunPrefix}) {
			if key.Kind != RecordRun || key.Path != path || !yield(r) {
				return
			}
		}
	}
}

func (st *state) countScheduledRuns(path string) int {
	end := cow.CountBefore(&st.keyedRecords, RecordKey{RecordRun, path, scheduledRunKeyEnd})
	return end - cow.CountBefore(&st.keyedRecords, RecordKey{RecordRun, path, scheduledRunPrefix})
}

// findRunCutoffRecord returns the record that stores a job's history cutoff (floor), or nil if the job
// has no scheduled history.
func (st *state) findRunCutoffRecord(path string) *keyedRecord {
	if r, found := cow.Get(&st.keyedRecords, RecordKey{Kind: RecordFloor, Path: path}); found {
		return r
	}
	for r := range st.scheduledRuns(path) {
		return r
	}
	return nil
}

// admitNewRun frees capacity for a new run record and sets its floor and principal. If it cannot, it
// returns a rejection and leaves the state unchanged.
func (rs *runStore) admitNewRun(u *principalUsage, next *keyedRecord) Result {
	path, id := next.key.Path, next.jobRun.ID
	checkCapacity := func() Result {
		_, runs := rs.countLimitersAndRuns()
		return rs.checkRecordCapacity(u, &runRecordLimit, runs, path)
	}
	oldest := rs.findRunCutoffRecord(path)
	if oldest == nil || !isScheduledRunID(id) {
		return checkCapacity()
	}
	_, runs := rs.countLimitersAndRuns()
	window := rs.scheduledHistorySize(u, path, runs)
	isWindowFull := func() bool { return rs.countScheduledRuns(path) >= window }
	isBeforeNext := func(r *keyedRecord) bool { return r != nil && (r.key.Kind == RecordFloor || r.key.ID < next.key.ID) }
	if !isLaterScheduledTime(id, oldest.runCutoff) || !isBeforeNext(oldest) && isWindowFull() {
		return rs.applyCtx.reject(ReasonRunTooOld)
	}
	if !isBeforeNext(oldest) { // a backfill, which must not evict later runs
		if rejection := checkCapacity(); rejection != nil {
			return rejection
		}
		next.runCutoff = oldest.runCutoff
		rs.mutableRecord(oldest).runCutoff = ""
		return nil
	}
	// No evicted run is in progress, because the caller holds the job's lock and has no active run.
	for range maxEvictionsPerRunStart {
		if !isBeforeNext(oldest) || oldest.key.Kind == RecordRun && !isWindowFull() && checkCapacity() == nil {
			break
		}
		next.runCutoff = laterScheduledTime(next.runCutoff, oldest.runCutoffAfterEviction())
		next.principal = oldest.principal
		rs.deleteRecord(oldest)
		oldest = rs.findRunCutoffRecord(path)
	}
	// A caller without capacity leaves the charge with the evicted record's principal, so no usage grows.
	if checkCapacity() == nil {
		next.principal = u.Principal
	}
	if isBeforeNext(oldest) {
		rs.raiseHistoryCutoff(oldest, next.runCutoff)
		next.runCutoff = ""
	}
	return nil
}

func laterScheduledTime(a, b string) string {
	if isLaterScheduledTime(a, b) {
		return a
	}
	return b
}

// runCutoffAfterEviction returns the lowest history cutoff (floor) that keeps r and all earlier evicted
// runs from starting again.
func (r *keyedRecord) runCutoffAfterEviction() string {
	if strings.HasPrefix(r.key.ID, scheduledRunPrefix) {
		return laterScheduledTime(r.runCutoff, r.jobRun.ID)
	}
	return r.runCutoff
}

func (rs *runStore) raiseHistoryCutoff(oldest *keyedRecord, floor string) {
	if isLaterScheduledTime(floor, oldest.runCutoff) {
		rs.mutableRecord(oldest).runCutoff = floor
	}
}

// scheduledHistorySize returns the number of scheduled runs to keep for a job. With the default limits, it drops
// to 100 once usage exceeds 75% of a limit or quota. Shrinking early prevents a frequent job from
// crowding out named runs and other jobs.
func (rs *runStore) scheduledHistorySize(u *principalUsage, path string, runs int) int {
	padded := func(used int) int { return (used + 1) * 4 / 3 }
	own := padded(int(*u.keyedRecordCounter(RecordRun)))
	nearLimit := exceededLimitName(u.permissions, runRecordLimit.limitName, rs.limits.MaxRunRecords(), padded(runs), own) != ""
	if !nearLimit && rs.acl != nil {
		namespace := lockpath.Namespace(path)
		ownQuota, sharedQuota := int(runRecordLimit.quotaFn(u.quota)), int(runRecordLimit.quotaFn(rs.acl.NamespaceQuota(namespace)))
		nearLimit = ownQuota != 0 && own > ownQuota ||
			sharedQuota != 0 && padded(rs.countKeyedRecords(runRecordLimit.kinds, authz.SubtreeSpans(namespace)...)) > sharedQuota
	}
	if nearLimit {
		return max(2, int(rs.limits.MaxRunRecords()/10_000))
	}
	return rs.limits.scheduledRunsToKeep(runs)
}

// removeRun deletes a run record and raises the job's floor to at least the given time, which may be empty.
func (rs *runStore) removeRun(r *keyedRecord, floor string) {
	rs.deleteRecord(r)
	if oldest := rs.findRunCutoffRecord(r.key.Path); oldest != nil {
		rs.raiseHistoryCutoff(oldest, floor)
	} else if floor != "" {
		rs.insertRecord(&keyedRecord{key: RecordKey{Kind: RecordFloor, Path: r.key.Path}, principal: r.principal, runCutoff: floor})
	}
}

// pruneRuns evicts a job's oldest scheduled runs up to the given one, except for a run in progress.
func (rs *runStore) pruneRuns(upTo RecordKey) {
	var pruned []*keyedRecord
	for r := range rs.scheduledRuns(upTo.Path) {
		if r.key.ID > upTo.ID || len(pruned) == MaxPrunedRuns {
			break
		}
		if !r.isRunningJob() {
			pruned = append(pruned, r)
		}
	}
	if len(pruned) == 0 {
		return
	}
	rs.applyCtx.reportJobRunChange(RunChange{Run: Run{Path: upTo.Path, ID: pruned[len(pruned)-1].jobRun.ID}, Deleted: true})
	for _, r := range pruned {
		r, _ = cow.Get(&rs.keyedRecords, r.key) // raising the floor may have copied the record
		rs.removeRun(r, r.runCutoffAfterEviction())
	}
}

// clearHistoryCutoff deletes a job's history cutoff, unless the cutoff is later than the given time.
func (rs *runStore) clearHistoryCutoff(path, upTo string) {
	r := rs.findRunCutoffRecord(path)
	if r == nil || r.runCutoff == "" || isLaterScheduledTime(r.runCutoff, upTo) {
		return
	}
	rs.applyCtx.reportJobRunChange(RunChange{Run: Run{Path: path, ID: r.runCutoff}, Deleted: true})
	if r.key.Kind == RecordFloor {
		rs.deleteRecord(r)
	} else {
		rs.mutableRecord(r).runCutoff = ""
	}
}

// expireRun deletes a run whose retention period has passed. Expiry is postponed while the range is
// frozen or not served, because a move compares the records in both clusters.
func (rs *runStore) expireRun(r *keyedRecord) {
	if rs.federation != nil && rs.checkPathAccesses([]pathAccess{{path: r.key.Path, mayWrite: true}}) != nil {
		rs.setExpiry(rs.mutableRecord(r), roundedExpiry(rs.logTime, runExpiryDeferral))
		return
	}
	rs.removeRun(r, r.runCutoffAfterEviction())
}

// Run looks up a run by job path and ID. It returns nil if the run does not exist or is not visible.
func (v *FilteredView) Run(path, id string) *Run {
	r, found := cow.Get(&v.view.keyedRecords, jobRunKey(path, id))
	if !found || !v.CanRead(path) || !v.view.Routes().ServesPath(path) {
		return nil
	}
	return new(r.jobRun.Run)
}

// RunFloor returns a job's floor. It returns "" if the job has none or is not visible.
func (v *FilteredView) RunFloor(path string) string {
	r := v.view.findRunCutoffRecord(path)
	if r == nil || !v.CanRead(path) || !v.view.Routes().ServesPath(path) {
		return ""
	}
	return r.runCutoff
}

// Runs yields the runs at and below prefix in path order, starting after the given run. Within a job,
// named runs come first, followed by scheduled runs from oldest to newest.
func (v *FilteredView) Runs(prefix, afterPath, afterID string) iter.Seq[Run] {
	return func(yield func(Run) bool) {
		for r := range v.view.keyedRecordsAfter(RecordRun, v.permissions.ReadableSpans(prefix), jobRunKey(afterPath, afterID)) {
			if v.view.Routes().ServesPath(r.key.Path) && !yield(r.jobRun.Run) {
				return
			}
		}
	}
}
