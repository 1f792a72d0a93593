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

// keepLeases is the value that the operator passes to --keep-leases. It lies between the workload's shortest and longest lease TTLs.
const keepLeases = time.Second

// Restore implements fault.Exchanges. It performs an operator's backup restore procedure instantly.
func (w *World) Restore(r fault.Restoration) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	one, err := w.node(r.Node)
	if err != nil {
		return err
	}
	for _, n := range w.nodes {
		if n.gate != nil {
			w.recordProcess(n.name, history.ProcessCrashed, "the cluster is restored")
			n.end(disk.CrashKeepsWrites)
		}
	}
	first, err := w.beginEpoch(one, &r)
	if err != nil {
		return err
	}
	w.table = history.RouteTable{}
	w.lastEpoch = w.Now()
	w.configuration, w.newest = make(map[string]bool, len(r.Members)), 0
	for _, name := range r.Members {
		w.configuration[name] = name == r.Node || r.Empty // the others are promoted once they catch up
	}
	for _, n := range w.nodes {
		n.own, n.members, n.advertise = nil, nil, ""
		n.needsInit = r.Empty && n.name == r.Node
		if slices.Contains(r.Members, n.name) {
			n.members = r.Members
		}
		switch n.name {
		case r.Node:
			n.insert(first, history.DiskOriginal)
		case r.Forgotten:
			n.own = new(disk.Contents)
			n.insert(n.disk.CopyContents(), history.DiskStaleCopy)
		default:
			n.insert(disk.Contents{}, history.DiskOriginal)
		}
	}
	return nil
}

// beginEpoch returns the initial disk contents for a restored cluster. The caller holds world.mu.
func (w *World) beginEpoch(one *node, r *fault.Restoration) (first disk.Contents, err error) {
	stateOf := w.newestState
	switch {
	case r.Empty:
		w.loseLog(history.DataLoss{})
		return first, nil
	case r.Age > 0:
		stateOf = w.earlierState
	}
	state, err := stateOf(r)
	if err != nil {
		return first, err
	}
	first, begun, err := w.newEpochDisk(one, state, w.addresses(r.Members))
	if err != nil {
		return first, err
	}
	w.deps.Record.Record(history.Epoch{
		Number: begun.Epoch, Node: one.name, Cluster: begun.ClusterID, Index: state.Index, Term: state.Term, FirstToken: begun.FirstToken,
		MinLeaseHold: keepLeases,
	})
	w.deps.Monitors.Renewed()
	return first, nil
}

// offline opens c on a temporary disk, calls do with its stores, and returns the updated contents.
func (w *World) offline(c disk.Contents, do func(raftwire.Stores) error) (disk.Contents, error) {
	cfg := diskConfig(w.plan.Settings)
	cfg.SyncTime, cfg.SyncJitter = 0, 0
	d, err := disk.New(cfg, clockwork.NewRealClock(), random.New(w.plan.Seed, random.ForDisks, offlineDisks))
	if err != nil {
		return disk.Contents{}, err
	}
	d.ReplaceContents(c)
	life, err := d.Open(disk.ProcessHooks{})
	if err != nil {
		return disk.Contents{}, err
	}
	err = errors.Join(do(life.Stores()), life.Close())
	return d.CopyContents(), err
}

// offlineDisks is the random stream ID for temporary disks.
const offlineDisks = 1 << 32

// newestState returns the most recent state on the nodes' disks. It also records unapplied entries,
// which become part of the new epoch even if they were never committed. The caller holds world.mu.
func (w *World) newestState(r *fault.Restoration) (recovery.SavedState, error) {
	var newest recovery.SavedState
	var has disk.Contents
	for _, name := range r.From {
		n, err := w.node(name)
		if err != nil {
			return recovery.SavedState{}, err
		}
		contents := n.disk.CopyContents()
		_, err = w.offline(contents, func(stores raftwire.Stores) error {
			s, _, err := recovery.ReadSavedState(stores, engineLimits(w.plan.Settings), w.deps.Logger)
			if errors.Is(err, recovery.ErrNoData) {
				if name == r.Forgotten { // a node with an empty disk would simply join the new cluster
					r.Forgotten = ""
				}
				return nil
			}
			if err == nil && (s.Term > newest.Term || s.Term == newest.Term && s.Index > newest.Index) {
				newest, has = s, contents
				newest.SavedAt = n.wall()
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
	w.backup, w.saved = has, newest.SavedAt
	_, err := w.offline(has, w.recordRest)
	return newest, err
}

// wall returns the machine's wall-clock time.
func (n *node) wall() time.Time { return n.clocks.Clocks(sandbox.New()).Wall() }

// recordRest records any log entries that were never applied.
func (w *World) recordRest(stores raftwire.Stores) error {
	machine, err := replica.New(engine.Config{Epoch: firstEpoch, Limits: engineLimits(w.plan.Settings)},
		w.deps.Logger, func(reason error) { panic("world: " + reason.Error()) })
	if err != nil {
		return err
	}
	machine.Subscribe(unappliedRecorder{w})
	_, err = raftwire.ReplayStores(stores, machine)
	return err
}

// unappliedRecorder records entries that no node has applied. Its methods are called with world.mu held.
type unappliedRecorder struct{ world *World }

var _ replica.Sink = unappliedRecorder{}

// OnApply implements replica.Sink.
func (r unappliedRecorder) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	r.world.deps.Monitors.Serving(func(m *serving.Monitor) { m.Applied("", e, a, nil) })
	if a.Entry.Index > r.world.entries {
		r.world.entries = a.Entry.Index
		r.world.deps.Record.Record(r.world.entryOf(e, a))
	}
}

// OnRestore implements replica.Sink.
func (unappliedRecorder) OnRestore(*engine.Engine) {}

// restoreAgain restores the last backup for an intruder and returns its disk contents. The caller
// holds world.mu.
func (w *World) restoreAgain(n *node, s fault.Intruder) (disk.Contents, error) {
	var state recovery.SavedState
	_, err := w.offline(w.backup, func(stores raftwire.Stores) (err error) {
		state, _, err = recovery.ReadSavedState(stores, engineLimits(w.plan.Settings), w.deps.Logger)
		return err
	})
	if err != nil {
		return disk.Contents{}, err
	}
	state.SavedAt = w.saved
	members := w.addresses(s.Members)
	members[n.id] = w.address(n.name)
	first, _, err := w.newEpochDisk(n, state, members)
	return first, err
}

// newEpochDisk returns a node's initial disk contents for the next epoch. members maps nodes to
// addresses. The caller holds world.mu.
func (w *World) newEpochDisk(n *node, s recovery.SavedState, members map[string]string) (first disk.Contents, begun recovery.EpochInfo, err error) {
	cfg := recovery.Config{
		Cluster: w.name, Node: n.id, Members: members, Now: n.wall(), MinLeaseRetention: keepLeases,
		Rand: random.New(w.plan.Seed, random.ForDisks, offlineDisks+uint64(w.Now())+s.Index),
	}
	if _, err := recovery.NextEpoch(s, cfg.Now, 0); errors.Is(err, recovery.ErrClockBehind) {
		cfg.KnownIssuedToken = max(1, uint64(s.Engine.LastToken())) // set the token explicitly if the clock is unusable; 0 means unset
	}
	first, err = w.offline(disk.Contents{}, func(stores raftwire.Stores) (err error) {
		begun, err = recovery.BeginEpoch(stores, s, cfg)
		return err
	})
	return first, begun, err
}
