package world

import (
	"errors"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/recovery"
	"lockstep/nodes/group/replica"
	"lockstep/sim/disk"
	"lockstep/sim/monitors/serving"
	"lockstep/sim/sandbox"
)

// keepLeasesDuration is the value that the operator passes to --keep-leases. It lies between the
// workload's shortest and longest lease TTLs.
const keepLeasesDuration = time.Second

// Restore implements fault.IdentityControl. It performs an operator's backup restore procedure instantly.
func (w *World) Restore(r fault.RestoreSpec) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	target, err := w.findNode(r.Node)
	if err != nil {
		return err
	}
	for _, n := range w.nodes {
		if n.sandbox != nil {
			w.recordProcessEvent(n.name, history.ProcessCrashed, "the cluster is restored")
			n.terminateProcess(disk.CrashKeepsWrites)
		}
	}
	initial, err := w.beginRestoredEpoch(target, &r)
	if err != nil {
		return err
	}
	w.routeTable = history.RouteTable{}
	w.updatePeerSettings()
	w.lastTokenEpochAt = w.Now()
	w.isVoterByMember, w.membershipTerm = make(map[string]bool, len(r.Members)), 0
	for _, name := range r.Members {
		w.isVoterByMember[name] = name == r.Node || r.StartEmpty // the others are promoted once they catch up
	}
	for _, n := range w.nodes {
		n.originalDisk, n.initialMembers, n.advertiseAddress = nil, nil, ""
		n.isInitRequested = r.StartEmpty && n.name == r.Node
		if slices.Contains(r.Members, n.name) {
			n.initialMembers = r.Members
		}
		switch n.name {
		case r.Node:
			n.swapDiskContents(initial, history.DiskOriginal)
		case r.UnerasedNode:
			n.originalDisk = new(disk.Contents)
			n.swapDiskContents(n.disk.CopyContents(), history.DiskStaleCopy)
		default:
			n.swapDiskContents(disk.Contents{}, history.DiskOriginal)
		}
	}
	return nil
}

// beginRestoredEpoch returns the initial disk contents for a restored cluster. The caller holds world.mu.
func (w *World) beginRestoredEpoch(target *nodeMachine, r *fault.RestoreSpec) (initial disk.Contents, err error) {
	loadState := w.loadNewestState
	switch {
	case r.StartEmpty:
		w.restoredEpoch = 0
		w.recordLogLoss(history.DataLoss{})
		return initial, nil
	case r.BackupAge > 0:
		loadState = w.loadBackupState
	}
	state, err := loadState(r)
	if err != nil {
		return initial, err
	}
	now := target.wallTime()
	if pending := w.otherEpochAwaitingActivation(); pending != 0 && r.BackupAge == 0 {
		// Of two clusters that are restored with very different clocks, the earlier one cannot be activated.
		// The error tells the operator to correct the clock, so do that in advance.
		now = time.Unix(int64(pending), 0)
		state.SavedAt = now
	}
	initial, begun, err := w.diskContentsForNewEpoch(target, state, w.nodeAddresses(r.Members), now)
	if err != nil {
		return initial, err
	}
	w.restoredEpoch = begun.Epoch
	w.deps.Recorder.Record(history.Epoch{
		Number: begun.Epoch, Node: target.name, Cluster: begun.ClusterID, Index: state.Index, Term: state.Term, FirstToken: begun.FirstToken,
		MinLeaseHold: keepLeasesDuration, RestoredAtMs: uint64(begun.LostRunsThrough.Add(-engine.MaxEarlyRunStart).UnixMilli()),
	})
	w.clusterVersion = engine.MaxClusterVersion // operators upgrade all nodes before they restore with the new version
	w.deps.Monitors.RecordNewEpoch()
	return initial, nil
}

// otherEpochAwaitingActivation returns the highest epoch of any other cluster that has been restored but not
// yet activated, or 0. The caller holds world.mu.
func (w *World) otherEpochAwaitingActivation() (epoch uint64) {
	for _, other := range w.clusters {
		if other != w && !other.routeTable.Active {
			epoch = max(epoch, other.restoredEpoch)
		}
	}
	return epoch
}

// withOfflineDisk opens c on a temporary disk, calls f with its stores, and returns the updated
// contents.
func (w *World) withOfflineDisk(c disk.Contents, f func(raftwire.Stores) error) (disk.Contents, error) {
	cfg := diskConfig(w.plan.Settings)
	cfg.SyncTime, cfg.SyncJitter = 0, 0
	d, err := disk.New(cfg, clockwork.NewRealClock(), random.New(w.plan.Seed, random.StreamDisks, rngOfflineDisk))
	if err != nil {
		return disk.Contents{}, err
	}
	d.ReplaceContents(c)
	openDisk, err := d.Open(disk.ProcessHooks{})
	if err != nil {
		return disk.Contents{}, err
	}
	err = errors.Join(f(openDisk.Stores()), openDisk.Close())
	return d.CopyContents(), err
}

const rngOfflineDisk = 1 << 32

// loadNewestState returns the most recent state on the nodes' disks. It also records unapplied entries,
// which become part of the new epoch even if they were never committed. The caller holds world.mu.
func (w *World) loadNewestState(r *fault.RestoreSpec) (recovery.SavedState, error) {
	var newest recovery.SavedState
	var newestDisk disk.Contents
	for _, name := range r.SourceNodes {
		n, err := w.findNode(name)
		if err != nil {
			return recovery.SavedState{}, err
		}
		contents := n.disk.CopyContents()
		_, err = w.withOfflineDisk(contents, func(stores raftwire.Stores) error {
			s, _, err := recovery.ReadSavedState(stores, engineLimits(w.plan.Settings), w.deps.Logger)
			if errors.Is(err, recovery.ErrNoData) {
				if name == r.UnerasedNode { // a node with an empty disk would simply join the new cluster
					r.UnerasedNode = ""
				}
				return nil
			}
			if err == nil && (s.Term > newest.Term || s.Term == newest.Term && s.Index > newest.Index) {
				newest, newestDisk = s, contents
				newest.SavedAt = n.wallTime()
			}
			return err
		})
		if err != nil {
			return recovery.SavedState{}, err
		}
	}
	if newest.Engine == nil {
		return recovery.SavedState{}, recovery.ErrNoData
	}
	w.restoreSourceDisk, w.restoreSourceTime = newestDisk, newest.SavedAt
	_, err := w.withOfflineDisk(newestDisk, w.recordUnappliedEntries)
	return newest, err
}

func (n *nodeMachine) wallTime() time.Time { return n.clocks.Clocks(sandbox.New()).Wall() }

func (w *World) recordUnappliedEntries(stores raftwire.Stores) error {
	machine, err := replica.New(engine.Config{Epoch: firstEpoch, Limits: engineLimits(w.plan.Settings)},
		w.deps.Logger, func(reason error) { panic("world: " + reason.Error()) })
	if err != nil {
		return err
	}
	machine.Subscribe(unappliedEntryRecorder{w})
	_, err = raftwire.ReplayStores(stores, machine)
	return err
}

// unappliedEntryRecorder records entries that no node has applied. Its methods are called with world.mu held.
type unappliedEntryRecorder struct{ world *World }

var _ replica.ApplySink = unappliedEntryRecorder{}

// OnApply implements replica.ApplySink.
func (r unappliedEntryRecorder) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	r.world.deps.Monitors.WithServingMonitor(func(m *serving.Monitor) { m.ObserveApplied("", e, a, nil) })
	if a.Entry.Index > r.world.lastRecordedLogIndex {
		r.world.lastRecordedLogIndex = a.Entry.Index
		r.world.deps.Recorder.Record(r.world.toHistoryEntry(e, a))
	}
}

// OnRestore implements replica.ApplySink.
func (unappliedEntryRecorder) OnRestore(*engine.Engine) {}

// restoreForIntruder restores the last backup for an intruder and returns its disk contents. The caller
// holds world.mu.
func (w *World) restoreForIntruder(n *nodeMachine, s fault.Intruder) (disk.Contents, error) {
	var state recovery.SavedState
	_, err := w.withOfflineDisk(w.restoreSourceDisk, func(stores raftwire.Stores) (err error) {
		state, _, err = recovery.ReadSavedState(stores, engineLimits(w.plan.Settings), w.deps.Logger)
		return err
	})
	if err != nil {
		return disk.Contents{}, err
	}
	state.SavedAt = w.restoreSourceTime
	members := w.nodeAddresses(s.Members)
	members[n.id] = w.nodeAddress(n.name)
	initial, _, err := w.diskContentsForNewEpoch(n, state, members, n.wallTime())
	return initial, err
}

// diskContentsForNewEpoch returns a node's initial disk contents for the next epoch. members maps nodes to
// addresses. The caller holds world.mu.
func (w *World) diskContentsForNewEpoch(n *nodeMachine, s recovery.SavedState, members map[string]string, now time.Time) (
	initial disk.Contents, begun recovery.EpochInfo, err error,
) {
	cfg := recovery.Config{
		Cluster: w.clusterName, Node: n.id, Members: members, Now: now, MinLeaseRetention: keepLeasesDuration,
		Rand: random.New(w.plan.Seed, random.StreamDisks, rngOfflineDisk+uint64(w.Now())+s.Index),
	}
	if _, err := recovery.NextEpoch(s, cfg.Now, 0); errors.Is(err, recovery.ErrClockBehind) {
		cfg.KnownIssuedToken = max(1, uint64(s.Engine.LastToken())) // set the token explicitly if the clock is unusable; 0 means unset
	}
	initial, err = w.withOfflineDisk(disk.Contents{}, func(stores raftwire.Stores) (err error) {
		begun, err = recovery.BeginEpoch(stores, s, cfg)
		return err
	})
	return initial, begun, err
}
