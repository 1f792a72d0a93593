package raftwire

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Raft is a running Raft node. It is safe for concurrent use.
type Raft struct {
	cfg                Config
	deps               Deps
	raft               *raft.Raft
	transport          *Transport
	fsm                *fsm
	log                *logStore
	stableStore        *stableStore
	snapshots          *snapshotStore
	transferWatchdog   *leaderTransferWatchdog
	pendingProposals   pendingProposals
	slowCommitDetector *slowCommitDetector
	leaderChangeCh     chan struct{}
	// unpersistedLeader is set when a new leader contacts this node while its disk is slow.
	unpersistedLeader  atomic.Pointer[unpersistedLeader]
	membershipCommitCh chan struct{}
	// stopCh is closed by Shutdown to stop the background goroutines.
	stopCh   chan struct{}
	stopOnce sync.Once
}

// Open starts Raft with the given stores and transport, and returns once the term, vote, snapshot and log are
// loaded. It fails if cfg is invalid, the term or vote is corrupt, or entries are missing (ErrLogGap).
func Open(cfg Config, deps Deps) (*Raft, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if err := deps.validate(); err != nil {
		return nil, err
	}
	g := &storeFailureGuard{clock: deps.Clocks.Mono, operationTimeout: cfg.DiskWriteTimeout, halt: deps.Halt}
	r := &Raft{
		cfg: cfg, deps: deps,
		fsm: &fsm{
			stateMachine: deps.StateMachine, storeGuard: g, replayCostTracker: replayCostTracker{snapshotDueCh: make(chan struct{}, 1)},
		},
		log:                newLogStore(deps.Stores.Log, g),
		transferWatchdog:   &leaderTransferWatchdog{clock: deps.Clocks.Mono, callTimeout: cfg.CallTimeout, storeGuard: g},
		leaderChangeCh:     make(chan struct{}, 1),
		membershipCommitCh: make(chan struct{}, 1),
		stopCh:             make(chan struct{}),
		pendingProposals:   pendingProposals{raftStoppedCh: make(chan struct{})},
		slowCommitDetector: newSlowCommitDetector(cfg.HeartbeatTimeout),
	}
	r.log.overdueThreshold, r.log.limitDeletionFunc = cfg.HeartbeatTimeout, r.limitLeaderCompaction
	var err error
	r.stableStore, err = openStableStore(deps.Stores.Stable, g)
	if err != nil {
		return nil, err
	}
	r.stableStore.onBeforeTermWrite, r.stableStore.plannedVoteFunc = r.log.syncBeforeNewTerm, r.predictVoteCandidate
	r.snapshots, err = openSnapshotStore(deps.Stores.Snapshots, g)
	if err != nil {
		return nil, err
	}
	r.fsm.snapshots, r.fsm.onConfigCommit = r.snapshots, r.recordConfigCommit
	if err := reconcileLogWithSnapshot(r.log, r.snapshots.lastSnapshotPosition(), deps.Logger); err != nil {
		return nil, err
	}
	last, _ := r.log.LastIndex()
	if last == 0 && r.snapshots.lastSnapshotPosition().index == 0 {
		r.stableStore.resetIncompleteBootstrap()
	}
	if err := r.log.configTracker.loadPersisted(r.stableStore, r.snapshots); err != nil {
		return nil, err
	}
	r.transport = newTransport(cfg, deps, &rpcDispatcher{
		consumerCh: make(chan raft.RPC), log: r.log, snapshots: r.snapshots, stableStore: r.stableStore, storeGuard: g,
		clock:            deps.Clocks.Mono,
		onAppend:         r.recordUnpersistedLeader,
		leaderActivityCh: make(chan struct{}, 1),
		electionTimer:    &electionTimer{cfg: cfg, clock: deps.Clocks.Mono, stableStore: r.stableStore},
		queueTimeouts: queueTimeouts{
			otherRPC: cfg.CallTimeout, vote: cfg.maxVoteWait(), appendEntries: cfg.AppendTimeout,
			snapshotInstall: cfg.RestoreTimeout, heartbeatDiskWait: cfg.LeaderLease / 8,
		},
	})
	r.transport.onHeartbeat = r.sampleCommitLatency
	r.log.configTracker.onAppend, r.fsm.onRestore = r.recordReceivedConfig, r.recordReceivedSnapshot
	libraryConfig := cfg.libraryConfig(deps)
	if deps.DeferSoleVoterElection && r.isSoleVoterOnDisk() {
		r.transport.dispatcher.electionTimer.isDeferred.Store(true)
		libraryConfig.HeartbeatTimeout, libraryConfig.ElectionTimeout = deferredElectionTimeout, deferredElectionTimeout
	}
	r.raft, err = raft.NewRaft(libraryConfig, r.fsm, r.log, r.stableStore, r.snapshots, r.transport)
	if err != nil {
		r.transport.Close()
		return nil, fmt.Errorf("raftwire: %w", err)
	}
	r.log.configTracker.raft.Store(r.raft)
	r.transport.dispatcher.voteFilter.raft.Store(r.raft)
	r.transport.dispatcher.electionTimer.raft.Store(r.raft)
	r.observeStateChanges()
	go r.snapshotWhenDue()
	return r, nil
}

func (d Deps) validate() error {
	if d.Peers == nil || d.Stores.Log == nil || d.Stores.Stable == nil || d.Stores.Snapshots == nil ||
		d.StateMachine == nil || d.Clocks.Mono == nil || d.Logger == nil || d.Halt == nil {
		return errors.New("raftwire: a dependency is missing")
	}
	return nil
}

func (c Config) libraryConfig(deps Deps) *raft.Config {
	return &raft.Config{
		ProtocolVersion:    raft.ProtocolVersionMax,
		LocalID:            raft.ServerID(c.Node),
		HeartbeatTimeout:   c.HeartbeatTimeout,
		ElectionTimeout:    c.ElectionTimeout,
		LeaderLeaseTimeout: c.LeaderLease,
		CommitTimeout:      c.CommitTimeout,
		MaxAppendEntries:   min(c.MaxAppendEntries, libraryMaxAppendEntries),
		SnapshotThreshold:  c.SnapshotThreshold,
		SnapshotInterval:   c.SnapshotInterval,
		TrailingLogs:       c.TrailingLogs,
		Logger:             NewLogger(deps.Logger, deps.Clocks.Mono),
		NoLegacyTelemetry:  true,
	}
}

func (r *Raft) observeStateChanges() {
	observations := make(chan raft.Observation, raftObserverChanSize)
	r.raft.RegisterObserver(raft.NewObserver(observations, false /* blocking */, func(o *raft.Observation) bool {
		switch data := o.Data.(type) {
		case raft.RequestVoteRequest: // the filter runs on the main loop, before Raft handles the request
			r.stableStore.lastVoteRequest.Store(&data)
		case raft.RaftState, raft.LeaderObservation, raft.RequestPreVoteRequest:
			return true
		}
		return false
	}))
	campaignSlot := make(chan struct{}, 1) // allows only one campaignToCommitDemotion call at a time
	go func() {
		var leader string
		for {
			select {
			case o := <-observations:
				if request, ok := o.Data.(raft.RequestPreVoteRequest); ok {
					select {
					case campaignSlot <- struct{}{}:
						go func() {
							r.campaignToCommitDemotion(request)
							<-campaignSlot
						}()
					default:
					}
					continue
				}
				if now, _ := r.Leader(); now != leader {
					leader = now
					if leader == "" {
						r.deps.Logger.Info("no known leader", "term", r.Term())
					} else {
						r.deps.Logger.Info("leader changed", "leader", leader, "term", r.Term())
					}
				}
				r.notifyLeaderChange()
			case <-r.stopCh:
				return
			}
		}
	}()
}

func (r *Raft) notifyLeaderChange() {
	trySignal(r.leaderChangeCh)
	trySignal(r.transport.dispatcher.leaderActivityCh)
	r.log.changeNotifier.notify()
}

func trySignal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Term returns the node's current term, which is already durable.
func (r *Raft) Term() uint64 { return r.raft.CurrentTerm() }

// IsLeader reports whether Raft considers this node the leader. The result may be stale, so use package
// leadership to decide whether the node may act as leader.
func (r *Raft) IsLeader() bool { return r.state() == StateLeader }

// Leader returns the node that this node considers the leader, or "" if it knows of no leader. The
// address is empty if the latest configuration does not contain the leader.
func (r *Raft) Leader() (node, address string) {
	id := r.leaderID()
	if id == "" {
		return "", ""
	}
	for _, s := range r.raft.GetConfiguration().Configuration().Servers { // hot path: avoid the copy in Members
		if s.ID == id {
			leader := decodeServer(s)
			return leader.Node, leader.Address
		}
	}
	return string(id), ""
}

// LeaderChanges returns a channel that is signaled whenever IsLeader or Leader changes. Signals are coalesced.
func (r *Raft) LeaderChanges() <-chan struct{} { return r.leaderChangeCh }

// LastContact returns when Raft last processed a message from the leader. The value does not come from
// Deps.Clocks, so only compare it with other LastContact results.
func (r *Raft) LastContact() time.Time { return r.raft.LastContact() }

// LastIndex returns the index of the last entry in the log or in the newest snapshot. A leader may still be writing it.
func (r *Raft) LastIndex() uint64 { return r.raft.LastIndex() }

// LastTerm returns the term of the entry at LastIndex. The log with the greater (LastTerm, LastIndex)
// pair contains every committed entry of the other.
func (r *Raft) LastTerm() uint64 {
	newest := r.snapshots.lastSnapshotPosition()
	if last := r.LastIndex(); last > newest.index {
		if term, found := r.log.termAt(last); found {
			return term
		}
	}
	return newest.term
}

// CommitIndex returns the highest index that this node knows to be committed.
func (r *Raft) CommitIndex() uint64 { return r.raft.CommitIndex() }

// Snapshot takes a snapshot now. It returns ErrNothingToSnapshot if the last snapshot is still current.
func (r *Raft) Snapshot(ctx context.Context) error {
	return r.awaitFuture(ctx, func() raft.Future { return r.raft.Snapshot() })
}

// Shutdown stops Raft and its transport, and waits until they exit or ctx is canceled. The caller must
// close the stores.
func (r *Raft) Shutdown(ctx context.Context) error {
	r.stopOnce.Do(func() { close(r.stopCh) })
	r.transport.Close()
	ended := make(chan error, 1)
	future := r.raft.Shutdown()
	go func() {
		err := future.Error()
		r.log.drainWrites() // wait for any background write (rule E6)
		ended <- err
	}()
	defer r.pendingProposals.close()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// awaitFuture calls begin and waits until the future resolves or ctx is canceled.
func (r *Raft) awaitFuture(ctx context.Context, begin func() raft.Future) error {
	ended := make(chan error, 1)
	go func() {
		future := begin()
		setFutureShutdownCh(future, r.pendingProposals.raftStoppedCh)
		ended <- future.Error()
	}()
	select {
	case err := <-ended:
		return translateFutureError(err)
	case <-r.stopCh:
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, ErrStopped)
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, context.Cause(ctx))
	}
}

func translateFutureError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	case errors.Is(err, raft.ErrLeadershipLost):
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	case errors.Is(err, raft.ErrRaftShutdown):
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, ErrStopped)
	case errors.Is(err, raft.ErrNothingNewToSnapshot):
		return ErrNothingToSnapshot
	case errors.Is(err, raft.ErrCantBootstrap):
		return ErrAlreadyBootstrapped
	default:
		return fmt.Errorf("raftwire: %w", err)
	}
}
