package leadership

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/expiry"
	"lockstep/nodes/group/propose"
	"lockstep/nodes/group/quorum"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/replica"
	"lockstep/transport/clocks"
)

// pollInterval is how often the Tracker polls Raft's term and role, so that it can retry a failed BecomeLeader.
// Once there is a leader, polling only guards against a lost notification and slows to slowPollInterval.
const (
	pollInterval     = 500 * time.Millisecond
	slowPollInterval = 10 * time.Second
)

// Raft is the part of Raft that a Tracker needs.
type Raft interface {
	propose.Raft
	Term() uint64
	IsLeader() bool
	Leader() (node, address string)
	LeaderChanges() <-chan struct{}
}

// Config configures a Tracker.
type Config struct {
	Proposer    propose.Config
	QuorumCheck quorum.Config
	// FirstToken is the first fencing token that a new cluster issues. If it is 0, the token is derived
	// from the wall clock.
	FirstToken engine.Token
	// Federation and Cluster name this cluster's federation and the cluster itself. If Federation is
	// set, the cluster serves no paths until it has a confirmed routing table.
	Federation, Cluster string
}

// MetricsObserver receives leader metrics. Its methods must not block or call back into the Leadership.
type MetricsObserver interface {
	// ObserveHeartbeat is called for each heartbeat that is acknowledged, with the time since it arrived.
	ObserveHeartbeat(took time.Duration)
	// ObserveExpiry is called for each expiring session, with the time elapsed since its deadline.
	ObserveExpiry(late time.Duration)
}

// Deps holds the dependencies of a Tracker. All fields except Observer are required.
type Deps struct {
	// VoterClient is used for quorum checks.
	VoterClient quorum.VoterClient
	Clocks      clocks.Clocks
	Logger      *slog.Logger
	// Observer, if not nil, receives heartbeat and expiry latencies.
	Observer MetricsObserver
	// OnLeaderChange is called when this node gains or loses leadership, or when the leader may have changed.
	// It must not block.
	OnLeaderChange func()
	// IsOperator reports whether a principal may use the capacity reserved for operators.
	IsOperator func(principal string) bool
}

// Tracker creates a Leadership when this node is elected and closes it when the term changes. It is
// safe for concurrent use.
type Tracker struct {
	node    string
	cfg     Config
	deps    Deps
	clocks  clocks.Clocks
	raft    atomic.Pointer[Raft] // nil until Run
	current atomic.Pointer[Leadership]
	// lastProposedLeaderTerm is the last term for which BecomeLeader was proposed. It is 0 if there was none or the
	// proposal failed.
	lastProposedLeaderTerm atomic.Uint64
	// stopped is set when Run returns. A Leadership created after that would never be closed.
	stopped atomic.Bool
}

var _ replica.ApplySink = (*Tracker)(nil)

// New returns a Tracker for the given node. The caller must subscribe it to the replica before opening
// Raft, and then call Run.
func New(node string, cfg Config, deps Deps) *Tracker {
	return &Tracker{node: node, cfg: cfg, deps: deps, clocks: deps.Clocks}
}

// Current returns the current Leadership, or nil if this node is not serving as leader.
func (tracker *Tracker) Current() *Leadership {
	t := tracker.current.Load()
	if t == nil || !t.IsStillLeader() {
		return nil
	}
	return t
}

// Run follows Raft's leader changes until ctx is canceled. It must be called exactly once.
func (tracker *Tracker) Run(ctx context.Context, raft Raft) {
	tracker.raft.Store(&raft)
	ticker := tracker.clocks.Mono.NewTicker(pollInterval)
	defer ticker.Stop()
	defer func() {
		tracker.stopped.Store(true)
		if t := tracker.current.Load(); t != nil {
			tracker.endLeadership(t)
		}
	}()
	for {
		tracker.pollRaft(raft)
		if leader, _ := raft.Leader(); tracker.Current() != nil || leader != "" && leader != tracker.node {
			ticker.Reset(slowPollInterval)
		} else {
			ticker.Reset(pollInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-raft.LeaderChanges():
			tracker.deps.OnLeaderChange()
		case <-ticker.Chan():
		}
	}
}

func (tracker *Tracker) pollRaft(raft Raft) {
	if t := tracker.current.Load(); t != nil && !t.IsStillLeader() {
		tracker.endLeadership(t)
	}
	term := raft.Term()
	if !raft.IsLeader() || term == tracker.lastProposedLeaderTerm.Load() {
		return
	}
	tracker.lastProposedLeaderTerm.Store(term)
	commands := []engine.Command{&engine.BecomeLeader{Node: tracker.node, Term: term, Token: tracker.firstToken() - 1}}
	if tracker.cfg.Federation != "" {
		commands = append(commands, &engine.RequireRoutes{Federation: tracker.cfg.Federation, Cluster: tracker.cfg.Cluster})
	}
	proposal := raft.Propose(replica.AppendEntry(nil, 0 /* no stamp */, engine.Batch{Commands: commands}))
	go tracker.awaitBecomeLeaderCommit(proposal, term)
}

// firstToken returns the initial fencing token for a cluster that has not issued any yet.
func (tracker *Tracker) firstToken() engine.Token {
	if tracker.cfg.FirstToken != 0 {
		return tracker.cfg.FirstToken
	}
	second := min(max(tracker.clocks.Wall().Unix(), 1), engine.MaxEpoch)
	return engine.FirstToken(uint64(second))
}

// awaitBecomeLeaderCommit waits for a BecomeLeader proposal and allows a retry in the same term if it failed. A
// duplicate is harmless, since it only recreates the Leadership.
func (tracker *Tracker) awaitBecomeLeaderCommit(proposal *raftwire.Proposal, term uint64) {
	if _, _, err := proposal.Wait(); err != nil {
		testprobe.Reached(testprobe.LeadershipBecomeLeaderFailed)
		tracker.deps.Logger.Info("failed to establish leadership", "term", term, "reason", err)
		tracker.lastProposedLeaderTerm.CompareAndSwap(term, 0)
	}
}

func (tracker *Tracker) endLeadership(t *Leadership) {
	t.close()
	if tracker.current.CompareAndSwap(t, nil) {
		tracker.deps.OnLeaderChange()
	}
}

// OnApply implements replica.ApplySink. It creates the Leadership when this node's BecomeLeader is applied
// in the term it was proposed for.
func (tracker *Tracker) OnApply(e *engine.Engine, a *replica.AppliedEntry) {
	events := a.Outcome.Events
	raft := tracker.raft.Load()
	for i := range events {
		ev := &events[i]
		if ev.Kind == engine.EventLeadershipBegan && ev.Name == tracker.node && ev.Term == a.Entry.Term &&
			raft != nil && (*raft).Term() == ev.Term {
			tracker.beginLeadership(e, *raft, ev.Term)
		}
	}
	if t := tracker.current.Load(); t != nil {
		t.updateDeadlines(e, events)
		t.proposer.RecordQueueLenBeforeReply()
	}
}

// OnRestore implements replica.ApplySink. It has nothing to do, because a node that restores a snapshot
// is no longer leader.
func (*Tracker) OnRestore(*engine.Engine) {}

func (tracker *Tracker) beginLeadership(e *engine.Engine, raft Raft, term uint64) {
	if old := tracker.current.Load(); old != nil {
		old.close()
	}
	t := &Leadership{
		tracker: tracker, raft: raft, term: term, startLogTime: e.Time(), startMonoTime: tracker.clocks.Mono.Now(),
		logger: tracker.deps.Logger, wakeCh: make(chan struct{}, 1),
		pendingAliveCommands: map[engine.SessionID]int{},
	}
	var sessions []expiry.ExistingSession
	for s := range e.Sessions(0) {
		if s.IsLease {
			continue // lease deadlines are stored in the log
		}
		if s.State != engine.SessionExpired {
			sessions = append(sessions, expiry.ExistingSession{ID: s.ID, TTL: s.TTL, UnresponsiveFor: s.Unresponsive})
		}
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.expiryTable = expiry.New(0, sessions)
	t.quorumChecker = quorum.New(tracker.cfg.QuorumCheck, tracker.node, term, tracker.deps.VoterClient, tracker.clocks.Mono)
	t.proposer = propose.New(tracker.cfg.Proposer, raft, t, term, tracker.clocks.Mono)
	tracker.current.Store(t)
	go t.runDeadlineLoop()
	tracker.deps.Logger.Info("became leader", "term", term, "sessions", len(sessions))
	tracker.deps.OnLeaderChange()
	if tracker.stopped.Load() { // Run may have exited before t was stored, without closing it
		tracker.endLeadership(t)
	}
}
