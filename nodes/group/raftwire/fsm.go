package raftwire

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"lockstep/nodes/snapshotfile"
)

var (
	_ raft.FSM                = (*fsm)(nil)
	_ raft.ConfigurationStore = (*fsm)(nil)
	_ raft.FSMSnapshot        = fsmSnapshot{}
)

type fsm struct {
	stateMachine      StateMachine
	storeGuard        *storeFailureGuard
	snapshots         *snapshotStore
	appliedIndex      atomic.Uint64
	replayCostTracker replayCostTracker
	// onConfigCommit is called with the index of each configuration that is committed.
	onConfigCommit func(index uint64)
	// onRestore is called after the newest snapshot has been restored, before Raft uses its configuration.
	onRestore func()
}

type applyResult struct {
	term     uint64
	response any
}

// Apply executes a committed entry.
func (f *fsm) Apply(e *raft.Log) any {
	if m, timed := f.stateMachine.(ProposalInfoReceiver); timed {
		m.SetProposalInfo(decodeEntryExtensions(e.Extensions))
	}
	began := f.storeGuard.clock.Now()
	response := f.stateMachine.Apply(e.Index, e.Term, e.Data)
	f.replayCostTracker.recordApplyTime(f.storeGuard.clock.Since(began))
	f.appliedIndex.Store(e.Index)
	return applyResult{term: e.Term, response: response}
}

// StoreConfiguration reports a configuration entry to the machine.
func (f *fsm) StoreConfiguration(index uint64, _ raft.Configuration) {
	f.onConfigCommit(index)
	f.stateMachine.ApplyConfiguration(index)
	f.appliedIndex.Store(index)
}

// Snapshot captures the state, which Persist then encodes concurrently with Apply. It fails if nothing
// has been applied since the last snapshot. This check is needed because Raft miscalculates the log
// length after installing a snapshot, and calls Snapshot repeatedly.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	f.replayCostTracker.totalApplyTime = 0
	if f.appliedIndex.Load() <= f.snapshots.lastSnapshotPosition().index {
		return nil, raft.ErrNothingNewToSnapshot
	}
	image, err := f.stateMachine.Snapshot()
	if err != nil {
		return nil, err
	}
	return fsmSnapshot{f, image}, nil
}

// Restore replaces the state. A failure leaves the state undefined, so it halts the process.
func (f *fsm) Restore(source io.ReadCloser) error {
	err := snapshotfile.Read(source, func(index, term uint64, image io.Reader) error {
		if err := f.stateMachine.Restore(index, term, image); err != nil {
			return fmt.Errorf("index %d: %w", index, err)
		}
		f.appliedIndex.Store(index)
		return nil
	})
	if err != nil {
		f.storeGuard.haltf("%w: %w", ErrRestoreSnapshot, err)
	}
	f.onRestore()
	return nil
}

type fsmSnapshot struct {
	fsm   *fsm
	image SnapshotImage
}

// Persist writes the image to sink, which must have been created by snapshotStore.
func (s fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	clock := s.fsm.storeGuard.clock
	began := clock.Now()
	defer func() { s.fsm.replayCostTracker.lastSnapshotNanos.Store(int64(clock.Since(began))) }()
	at := sink.(*snapshotSink).position
	if err := snapshotfile.Write(sink, at.index, at.term, s.image); err != nil {
		sink.Cancel()
		return err
	}
	return sink.Close()
}

// Release does nothing, because images are garbage collected.
func (fsmSnapshot) Release() {}
