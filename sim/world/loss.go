package world

import (
	"bytes"
	"slices"
	"time"

	"lockstep/chaos/fault"
	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/nodes/group/recovery"
	"lockstep/nodes/group/replica"
	"lockstep/sim/historyconv"
)

const (
	// entriesPerBackup is the number of entries between backups in a federation. Route changes also
	// trigger a backup.
	entriesPerBackup = 16
	// minEpochInterval is the minimum time between epochs. Guarantees 20 and 23 require every clock
	// to advance by at least one second. The rest allows for simulated clock error and for the
	// one-second wait in a real restore.
	minEpochInterval = 3 * time.Second
)

// stateBackup is an earlier state of a cluster.
type stateBackup struct {
	history.DataLoss
	engineView  *engine.View
	epoch, term uint64
	// takenAt is in true time, and takenAtWallTime is on the node's wall clock.
	takenAt         time.Duration
	takenAtWallTime time.Time
}

// toHistoryEntry converts a newly applied entry to its history form, attaching the routing table if it
// changed. The caller holds world.mu.
func (w *World) toHistoryEntry(e *engine.Engine, a *replica.AppliedEntry) history.Entry {
	entry := historyconv.ConvertEntry(a)
	first := w.routeTable == history.RouteTable{}
	changed := slices.ContainsFunc(entry.Changes, func(c history.Change) bool { return c.Kind == history.ChangeRoutesSet })
	if e.Routes() == nil || !first && !changed {
		return entry
	}
	replaces := slices.ContainsFunc(entry.Commands, func(c history.Command) bool { return c.OldClusterStopped })
	if changed && (first || replaces) { // the cluster is new or activated
		w.lastTokenEpochAt = w.Now()
	}
	w.routeTable = historyconv.Convert[history.RouteTable](e.Routes())
	entry.Table = w.routeTable
	return entry
}

// saveBackupIfDue saves the current state if a backup is due. The caller holds world.mu.
func (w *World) saveBackupIfDue(n *nodeMachine, e *engine.Engine, entry history.Entry) {
	due := entry.Table.Active || w.routeTable.Active && entry.Index%entriesPerBackup == 0
	if due && len(e.Routes().Clusters) == len(w.clusters) {
		w.backups = append(w.backups, stateBackup{
			history.DataLoss{LogNumber: w.dataLossCount, BackupIndex: entry.Index}, e.View(), e.Epoch(), entry.Term, w.Now(), n.wallTime(),
		})
	}
}

// IsSafeToRestore implements fault.FederationControl. At least one cluster must retain its routes, or the
// federation would have to be recreated.
func (w *World) IsSafeToRestore(r fault.RestoreSpec) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	knowsRoutes := func(cluster *World) bool { return cluster.routeTable.Routes != "" && (cluster != w) == r.StartEmpty }
	return w.Now() >= w.lastTokenEpochAt+minEpochInterval && (r.BackupAge > 0 || slices.ContainsFunc(w.clusters, knowsRoutes))
}

// loadBackupState returns the newest backup that is at least r.BackupAge old, or the oldest backup if there is
// none. The caller holds world.mu.
func (w *World) loadBackupState(r *fault.RestoreSpec) (recovery.SavedState, error) {
	chosen := w.backups[0]
	for _, b := range w.backups {
		if b.takenAt <= w.Now()-r.BackupAge {
			chosen = b
		}
	}
	w.recordLogLoss(chosen.DataLoss)
	var file bytes.Buffer
	if err := chosen.engineView.WriteSnapshot(&file); err != nil {
		return recovery.SavedState{}, err
	}
	e, err := engine.Restore(&file, engine.Config{Epoch: chosen.epoch, Limits: engineLimits(w.plan.Settings)})
	return recovery.SavedState{Engine: e, Index: chosen.BackupIndex, Term: chosen.term, SavedAt: chosen.takenAtWallTime}, err
}

// recordLogLoss resets the cluster's state after its log is lost. The caller holds world.mu.
func (w *World) recordLogLoss(loss history.DataLoss) {
	w.deps.Recorder.Record(loss)
	w.deps.Monitors = w.deps.Monitors.NewChild()
	w.lastRecordedLogIndex = loss.BackupIndex
	w.dataLossCount++
}
