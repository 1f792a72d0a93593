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
	// backupEvery is the number of entries between backups in a federation. Route changes also trigger a backup.
	backupEvery = 16
	// epochsApart is the minimum time between epochs. Guarantees 20 and 23 require every clock to advance by at
	// least one second. The rest allows for simulated clock error and for the one-second wait in a real restore.
	epochsApart = 3 * time.Second
)

// backup is an earlier state of a cluster.
type backup struct {
	history.DataLoss
	view        *engine.View
	epoch, term uint64
	// at and saved record when the backup was taken, in true time and on the node's wall clock.
	at    time.Duration
	saved time.Time
}

// entryOf converts a newly applied entry to its history form, attaching the routing table if it
// changed. The caller holds world.mu.
func (w *World) entryOf(e *engine.Engine, a *replica.AppliedEntry) history.Entry {
	entry := historyconv.ConvertEntry(a)
	first := w.table == history.RouteTable{}
	changed := slices.ContainsFunc(entry.Changes, func(c history.Change) bool { return c.Kind == history.ChangeRoutesSet })
	if e.Routes() == nil || !first && !changed {
		return entry
	}
	replaces := slices.ContainsFunc(entry.Commands, func(c history.Command) bool { return c.OldClusterStopped })
	if changed && (first || replaces) { // the cluster is new or activated
		w.lastEpoch = w.Now()
	}
	w.table = historyconv.Convert[history.RouteTable](e.Routes())
	entry.Table = w.table
	return entry
}

// keepBackup saves the current state if a backup is due. The caller holds world.mu.
func (w *World) keepBackup(n *node, e *engine.Engine, entry history.Entry) {
	due := entry.Table.Active || w.table.Active && entry.Index%backupEvery == 0
	if due && len(e.Routes().Clusters) == len(w.clusters) {
		w.backups = append(w.backups, backup{
			history.DataLoss{LogNumber: w.losses, BackupIndex: entry.Index}, e.View(), e.Epoch(), entry.Term, w.Now(), n.wall(),
		})
	}
}

// MayRestore implements fault.Federation. At least one cluster must retain its routes, or the
// federation would have to be recreated.
func (w *World) MayRestore(r fault.Restoration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	knowsRoutes := func(cluster *World) bool { return cluster.table.Routes != "" && (cluster != w) == r.Empty }
	return w.Now() >= w.lastEpoch+epochsApart && (r.Age > 0 || slices.ContainsFunc(w.clusters, knowsRoutes))
}

// earlierState returns the newest backup that is at least r.Age old, or the oldest backup if there is
// none. The caller holds world.mu.
func (w *World) earlierState(r *fault.Restoration) (recovery.SavedState, error) {
	chosen := w.backups[0]
	for _, b := range w.backups {
		if b.at <= w.Now()-r.Age {
			chosen = b
		}
	}
	w.loseLog(chosen.DataLoss)
	var file bytes.Buffer
	if err := chosen.view.WriteSnapshot(&file); err != nil {
		return recovery.SavedState{}, err
	}
	e, err := engine.Restore(&file, engine.Config{Epoch: chosen.epoch, Limits: engineLimits(w.plan.Settings)})
	return recovery.SavedState{Engine: e, Index: chosen.BackupIndex, Term: chosen.term, SavedAt: chosen.saved}, err
}

// loseLog resets the cluster's state after its log is lost. The caller holds world.mu.
func (w *World) loseLog(loss history.DataLoss) {
	w.deps.Record.Record(loss)
	w.deps.Monitors = w.deps.Monitors.Another()
	w.entries = loss.BackupIndex
	w.losses++
}
