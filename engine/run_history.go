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

const (
	// These prefixes of RecordKey.ID keep a job's scheduled runs together.
	namedPrefix, scheduledPrefix, afterScheduled = "n", "t", "u"
	// evictionsPerStart is the maximum number of old run records evicted when a run starts. It is greater
	// than 1 so that a job's history can shrink.
	evictionsPerStart = 4
	// expiryDeferral is how long a run's expiry is postponed while its range is moving.
	expiryDeferral = time.Minute
)

func isScheduled(id string) bool {
	at, err := time.ParseInLocation(time.RFC3339Nano, id, time.UTC)
	return err == nil && at.UTC().Format(time.RFC3339Nano) == id
}

// runKey returns the record key for a run. It strips the trailing Z from timestamps so that they sort
// correctly with or without fractional seconds.
func runKey(path, id string) RecordKey {
	if isScheduled(id) {
		return RecordKey{RecordRun, path, scheduledPrefix + strings.TrimSuffix(id, "Z")}
	}
	return RecordKey{RecordRun, path, namedPrefix + id}
}

// floorOf returns a job's floor record and the floor time in RecordKey.ID format. It returns nil and
// "" if the job has no floor.
func (st *state) floorOf(path string) (r *keyedRecord, id string) {
	r, found := cow.Get(&st.records, RecordKey{Kind: RecordFloor, Path: path})
	if !found {
		return nil, ""
	}
	return r, runKey(path, r.floor).ID
}

// admitNewRun frees capacity for a new run record. If it cannot, it returns a rejection and leaves the
// state unchanged.
func (e *Engine) admitNewRun(u *user, key RecordKey) Result {
	_, runs := e.recordTotals()
	if !strings.HasPrefix(key.ID, scheduledPrefix) {
		return e.checkRecordCapacity(u, &runBudget, runs, key.Path)
	}
	floor, floorID := e.floorOf(key.Path)
	evicted := e.runsToEvict(key.Path, e.runWindow(u, key.Path, runs))
	if key.ID <= floorID || len(evicted) > 0 && key.ID < evicted[len(evicted)-1].key.ID {
		return e.reject(ReasonRunTooOld)
	}
	freed := len(evicted)
	if floor == nil {
		freed-- // the first eviction also creates a RecordFloor
	}
	if freed <= 0 {
		if rejection := e.checkRecordCapacity(u, &runBudget, runs, key.Path); rejection != nil {
			return rejection
		}
	}
	for _, r := range evicted {
		e.forgetRun(r)
	}
	return nil
}

// runWindow returns the number of scheduled runs to keep for a job. With the default limits, it drops
// to 100 once usage exceeds 75% of a limit or quota. Shrinking early prevents a frequent job from
// crowding out named runs and other jobs.
func (e *Engine) runWindow(u *user, path string, runs int) int {
	padded := func(used int) int { return (used + 1) * 4 / 3 }
	own := padded(int(*u.recordsOf(RecordRun)))
	nearLimit := exceededLimit(u.permissions, runBudget.name, e.limits.Runs(), padded(runs), own) != ""
	if !nearLimit && e.acl != nil {
		namespace := lockpath.Namespace(path)
		ownQuota, sharedQuota := int(runBudget.quota(u.quota)), int(runBudget.quota(e.acl.QuotaIn(namespace)))
		nearLimit = ownQuota != 0 && own > ownQuota ||
			sharedQuota != 0 && padded(e.countRecords(runBudget.kinds, authz.Spans(namespace)...)) > sharedQuota
	}
	if nearLimit {
		return max(2, int(e.limits.Runs()/10_000))
	}
	return e.limits.scheduledRunsKept(runs)
}

// runsToEvict returns the oldest scheduled runs to evict for a new run. None of them can be in
// progress, because a job has only one active run at a time.
func (e *Engine) runsToEvict(path string, kept int) (evicted []*keyedRecord) {
	oldest := RecordKey{RecordRun, path, scheduledPrefix}
	count := cow.Rank(&e.records, RecordKey{RecordRun, path, afterScheduled}) - cow.Rank(&e.records, oldest)
	for _, r := range cow.From(&e.records, oldest) {
		if len(evicted) >= min(count+1-kept, evictionsPerStart) {
			break
		}
		evicted = append(evicted, r)
	}
	return evicted
}

// forgetRun deletes a run. For a scheduled run, it also advances the job's history cutoff so that the
// run cannot start again.
func (e *Engine) forgetRun(r *keyedRecord) {
	switch floor, floorID := e.floorOf(r.key.Path); {
	case !strings.HasPrefix(r.key.ID, scheduledPrefix):
	case floor == nil:
		e.insertRecord(&keyedRecord{key: RecordKey{Kind: RecordFloor, Path: r.key.Path}, principal: r.principal, floor: r.run.ID})
	case floorID < r.key.ID:
		e.touchRecord(floor).floor = r.run.ID
	}
	e.deleteRecord(r)
}

// clearFloor deletes a job's history cutoff, unless the cutoff is later than the given run.
func (e *Engine) clearFloor(upTo RecordKey) {
	if floor, id := e.floorOf(upTo.Path); floor != nil && id <= upTo.ID {
		e.reportRun(RunChange{Run: Run{Path: upTo.Path, ID: floor.floor}, Deleted: true})
		e.deleteRecord(floor)
	}
}

// expireRun deletes a run whose retention period has passed. Expiry is postponed while the range is
// frozen or not served, because a move compares the records in both clusters.
func (e *Engine) expireRun(r *keyedRecord) {
	if e.federation != nil && e.rejectUses([]use{{path: r.key.Path, writes: true}}) != nil {
		e.setExpiry(e.touchRecord(r), expiryAfter(e.time, expiryDeferral))
		return
	}
	e.forgetRun(r)
}

// Run looks up a run by job path and ID. It returns nil if the run does not exist or is not visible.
func (s *FilteredView) Run(path, id string) *Run {
	r, found := cow.Get(&s.view.records, runKey(path, id))
	if !found || !s.Reads(path) || !s.view.Routes().Serves(path) {
		return nil
	}
	return new(r.run.Run)
}

// Runs yields the runs at and below prefix in path order, starting after the given run. Within a job,
// named runs come first, followed by scheduled runs from oldest to newest.
func (s *FilteredView) Runs(prefix, afterPath, afterID string) iter.Seq[Run] {
	return func(yield func(Run) bool) {
		for r := range s.view.recordsAfter(RecordRun, s.of.Readable(prefix), runKey(afterPath, afterID)) {
			if s.view.Routes().Serves(r.key.Path) && !yield(r.run.Run) {
				return
			}
		}
	}
}
