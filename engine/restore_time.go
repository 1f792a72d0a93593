package engine

import (
	"cmp"
	"time"

	"lockstep/engine/authz"
)

// A restore loses the records of runs that started after the data was saved. The engine cannot tell
// which jobs had such runs, so it keeps one wall time for all of them, the restore time. Any scheduled
// time that could have started before then, and has no record, counts as unfinished.
//
// The epoch cannot serve as this time, because it may be far ahead of the clock.

// MaxEarlyRunStart is how long before its scheduled time a run may start, to allow for clock skew.
const MaxEarlyRunStart = time.Minute

// lostRunHost marks the record of a run that a restore may have lost. It is part of the API; see lockstep.v1.Run.
const lostRunHost = "unknown (restore)"

// maxRestoredAtMs is the start of the last epoch.
const maxRestoredAtMs = MaxEpoch * 1000

// RaiseRestoreTime raises the cluster's restore time. A move sends the source's time to the target
// before the transfer, because the range may lack run records. The time then applies to all of the
// target's jobs, which can only cause additional rejections.
//
// Older releases halt on this command, so the leader checks it with View.CheckRaiseRestoreTime before proposing.
//
//lockstep:command 43
type RaiseRestoreTime struct {
	Request
	RestoredAtMs uint64
}

const restoreTimeUnsupportedDetail = "the range comes from a restored cluster, and this cluster cannot yet keep its scheduled jobs " +
	"from running twice: upgrade and start all of its nodes, then retry the move"

func (*RaiseRestoreTime) pathAndPermission() (string, authz.Permissions) {
	return rootPath, authz.Admin
}

func (c *RaiseRestoreTime) validate() error {
	return cmp.Or(c.checkHeader(), checkRequiredField("restore time before the year 2106", c.RestoredAtMs <= maxRestoredAtMs))
}

// CheckRaiseRestoreTime returns nil if every member can apply the command. A stale view is safe,
// because the cluster version never decreases.
func (v *View) CheckRaiseRestoreTime(*RaiseRestoreTime) *Rejected {
	if !v.storesRestoreTime() {
		return &Rejected{Reason: ReasonRouteConflict, Detail: restoreTimeUnsupportedDetail}
	}
	return nil
}

func (e *Engine) raiseRestoreTime(_ *session, c *RaiseRestoreTime) Result {
	if !e.storesRestoreTime() {
		return e.rejectRouteConflict(restoreTimeUnsupportedDetail)
	}
	e.restoredAtMs = max(e.restoredAtMs, c.RestoredAtMs)
	return &Done{Position: e.position()}
}

// raiseRestoreTimeToActivation moves the restore time to an activation, until which the replaced
// cluster may have started runs. clockToken is ActivateCluster.Token.
func (st *state) raiseRestoreTimeToActivation(clockToken Token) {
	if st.storesRestoreTime() {
		st.restoredAtMs = max(st.restoredAtMs, uint64(min(clockToken, FirstToken(MaxEpoch)))*1000/TokensPerEpoch)
	}
}

func (st *state) storesRestoreTime() bool { return st.clusterVersion >= ClusterVersionRestoreTime }

// LostRunsThrough returns the latest scheduled time whose run record a restore may have lost, or the
// zero time if the cluster has no restore time.
func (st *state) LostRunsThrough() time.Time {
	if st.restoredAtMs == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(st.restoredAtMs)).Add(MaxEarlyRunStart).UTC()
}

// mayHaveLostRun reports whether a restore may have lost the record for a run ID.
func (st *state) mayHaveLostRun(id string) bool {
	return st.restoredAtMs != 0 && isScheduledRunID(id) && !isLaterScheduledTime(id, st.LostRunsThrough().Format(time.RFC3339Nano))
}

// recordLostRun turns an admitted first attempt into the record of a run that a restore may have lost, and
// rejects the start. From then on, clients and operators see it like a run that crashed. The record
// has no nonce, so it cannot be finished.
func (rs *runStore) recordLostRun(r *keyedRecord) Result {
	r.jobRun.Host, r.jobRun.nonceHash = lostRunHost, ""
	rs.insertRecord(r)
	return rs.rejectDuplicateRun(rs.endRun(r, RunUnfinished))
}

// appendRestoreTime encodes the snapshot record that follows the header if storesRestoreTime is true.
// It is separate from the header so that an older release reads the cluster version, and reports
// the snapshot as too new instead of corrupt.
func appendRestoreTime(dst []byte, st *state) []byte {
	return newEncoder(dst).uint(&st.restoredAtMs).data
}
