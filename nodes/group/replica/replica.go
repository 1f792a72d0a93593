package replica

import (
	"container/heap"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/raftwire"
)

// AppliedEntry is an entry and its results. It is shared and must not be modified.
type AppliedEntry struct {
	Entry   engine.Entry
	Outcome engine.ApplyResult
	// ProposedAt is the leader's wall-clock time when it proposed the entry, or zero if it was not
	// recorded. It is the same on all nodes.
	ProposedAt time.Time
	// CommandOrigins maps a command's 1-based index in the entry to its origin. Origins are only recorded for
	// certain audited commands.
	CommandOrigins map[uint32]*CommandOrigin
	// HandoffCommandIndexes has one element for each waiter that was granted a lock. The element is
	// the 1-based index of the command that caused the grant. Unlike the events, it remains valid
	// after the next entry is applied.
	HandoffCommandIndexes []uint32
}

func findHandoffCommands(events []engine.Event) (commands []uint32) {
	var last engine.WaiterID // count a multi-lock request once, although it has one event per lock
	for i := range events {
		if e := &events[i]; e.Kind == engine.EventGranted && e.Waiter != 0 && e.Waiter != last && e.Command != 0 {
			commands, last = append(commands, e.Command), e.Waiter
		}
	}
	return commands
}

// ApplySink receives every applied entry, in order, while the replica is locked. Its methods must return
// quickly and must not call the replica.
type ApplySink interface {
	// OnApply is called immediately after each entry is applied to the engine.
	OnApply(e *engine.Engine, a *AppliedEntry)
	// OnRestore is called after a snapshot replaced the whole state.
	OnRestore(e *engine.Engine)
}

// Replica guards an engine with a lock. It is safe for concurrent use.
type Replica struct {
	cfg      engine.Config
	logger   *slog.Logger
	haltFunc func(reason error)
	// nextEntryProposedAt and nextCommandOrigins describe the next entry to be applied. They are only
	// accessed from the apply goroutine.
	nextEntryProposedAt time.Time
	nextCommandOrigins  map[uint32]*CommandOrigin

	mu           sync.RWMutex
	engine       *engine.Engine
	applySinks   []ApplySink
	indexWaiters indexWaiterHeap
	digests      []Digest
	wallClockMap WallClockMap
	epoch        atomic.Uint64
}

var (
	_ raftwire.StateMachine         = (*Replica)(nil)
	_ raftwire.ProposalInfoReceiver = (*Replica)(nil)
)

// New returns a replica with an empty engine. halt is called with a reason if the log contains an
// entry that cannot be applied. It must not return.
func New(cfg engine.Config, logger *slog.Logger, halt func(reason error)) (*Replica, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	return &Replica{cfg: cfg, logger: logger, haltFunc: halt, engine: engine.New(cfg)}, nil
}

// Subscribe adds a sink. It must be called before Raft is opened, so that the sink misses nothing.
func (r *Replica) Subscribe(s ApplySink) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applySinks = append(r.applySinks, s)
}

// SetProposalInfo implements raftwire.ProposalInfoReceiver.
func (r *Replica) SetProposalInfo(wall time.Time, note []byte) {
	r.nextEntryProposedAt, r.nextCommandOrigins = wall, decodeCommandOrigins(note)
}

// Apply implements raftwire.StateMachine. It returns *AppliedEntry.
func (r *Replica) Apply(index, term uint64, data []byte) any {
	entry, err := DecodeEntry(index, term, data)
	if err != nil {
		r.haltFunc(fmt.Errorf("failed to apply entry %d (term %d): %w (state digest %016x at index %d)",
			index, term, err, r.LastDigest().Sum, r.LastDigest().Index))
	}
	applied := &AppliedEntry{Entry: entry, ProposedAt: r.nextEntryProposedAt, CommandOrigins: r.nextCommandOrigins}
	r.mu.Lock()
	before := r.engine.Time()
	applied.Outcome = r.engine.Apply(applied.Entry)
	applied.HandoffCommandIndexes = findHandoffCommands(applied.Outcome.Events)
	r.epoch.Store(r.engine.Epoch())
	r.recordDigestIfDue(before)
	r.wallClockMap.Record(r.engine.Time(), r.nextEntryProposedAt)
	for _, s := range r.applySinks {
		s.OnApply(r.engine, applied)
	}
	callbacks := r.indexWaiters.popCallbacksUpTo(index)
	r.mu.Unlock()
	runCallbacks(callbacks)
	return applied
}

// ApplyConfiguration implements raftwire.StateMachine. It advances the engine's index, so that a read
// that waits for the index of a configuration entry does not wait forever.
func (r *Replica) ApplyConfiguration(index uint64) {
	r.mu.Lock()
	r.engine.AdvanceIndex(index)
	r.epoch.Store(r.engine.Epoch())
	callbacks := r.indexWaiters.popCallbacksUpTo(index)
	r.mu.Unlock()
	runCallbacks(callbacks)
}

// Snapshot implements raftwire.StateMachine.
func (r *Replica) Snapshot() (raftwire.SnapshotImage, error) { return r.View(), nil }

// Restore implements raftwire.StateMachine. It reads the whole snapshot and then replaces the state. This
// can change the epoch, since a new node gets its epoch from its first snapshot.
func (r *Replica) Restore(index, term uint64, src io.Reader) error {
	restored, err := engine.Restore(src, engine.Config{Limits: r.cfg.Limits})
	if err != nil {
		return fmt.Errorf("replica: failed to load snapshot at index %d, term %d: %w", index, term, err)
	}
	restored.AdvanceIndex(index)
	r.mu.Lock()
	if r.engine.Index() > 0 {
		testprobe.Reached(testprobe.ReplicaSnapshotReplacedState)
	}
	r.engine = restored
	r.epoch.Store(restored.Epoch())
	r.digests = []Digest{r.currentDigest()}
	for _, s := range r.applySinks {
		s.OnRestore(restored)
	}
	callbacks := r.indexWaiters.popCallbacksUpTo(index)
	r.mu.Unlock()
	runCallbacks(callbacks)
	r.logger.Info("restored state from snapshot", "index", index, "term", term)
	return nil
}

// WallClockMap returns the mapping from log time to wall time.
func (r *Replica) WallClockMap() WallClockMap {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return WallClockMap{r.wallClockMap.Marks()}
}

// WithReadLock calls f with the engine read-locked. f must not modify or retain the engine.
func (r *Replica) WithReadLock(f func(e *engine.Engine)) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	f(r.engine)
}

// WithLock calls f while holding the lock that excludes Apply and all sinks. This lets f read the state
// and subscribe to changes without missing any.
func (r *Replica) WithLock(f func(e *engine.Engine)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(r.engine)
}

// View returns a read-only snapshot of the current state.
func (r *Replica) View() *engine.View {
	r.mu.Lock() // creating a view modifies the engine, so a read lock is not enough
	defer r.mu.Unlock()
	return r.engine.View()
}

// Epoch returns the current epoch, or 0 if the replica has no state yet. It does not acquire the lock.
func (r *Replica) Epoch() uint64 { return r.epoch.Load() }

// AppliedIndex returns the index of the last entry that the engine has applied or skipped.
func (r *Replica) AppliedIndex() uint64 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.engine.Index()
}

// AfterApplied calls f once index has been applied, either immediately or later on the apply goroutine.
// f must not block.
func (r *Replica) AfterApplied(index uint64, f func()) {
	r.mu.Lock()
	if r.engine.Index() < index {
		testprobe.Reached(testprobe.ReplicaReadWaitedForIndex)
		heap.Push(&r.indexWaiters, indexWaiter{index: index, onApplied: f})
		r.mu.Unlock()
		return
	}
	r.mu.Unlock()
	f()
}

func runCallbacks(fs []func()) {
	for _, f := range fs {
		f()
	}
}
