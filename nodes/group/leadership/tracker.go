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

// pollInterval is how often the Tracker checks Raft's term and role without a notification. It needs
// this after a failed BecomeLeader. leaderPollInterval applies while a node leads: only a lost notification could matter then.
const (
	pollInterval       = 500 * time.Millisecond
	leaderPollInterval = 10 * time.Second
)

// Raft is the part of Raft that a Tracker needs.
type Raft interface {
	propose.Raft
	Term() uint64
	Leading() bool
	Leader() (node, address string)
	LeaderChanges() <-chan struct{}
}

// Config configures the leaderships of a Tracker.
type Config struct {
	Propose propose.Config
	Confirm quorum.Config
	// FirstToken is the first token of a new cluster. 0 takes it from the time of day, as a restore does.
	FirstToken engine.Token
	// Federation is "" unless the cluster, whose name is Cluster, must serve no path without a confirmed table of routes.
	Federation, Cluster string
}

// Observer measures leaderships. Its methods must return quickly and must not call the leadership.
type Observer interface {
	// Heartbeat is called for each heartbeat that is acknowledged, with the time since it arrived.
	Heartbeat(took time.Duration)
	// Expiry is called for each session that is to expire, with the time since its deadline.
	Expiry(late time.Duration)
}

// Deps holds the dependencies of a Tracker. All fields except Observer are required.
type Deps struct {
	// Voters answers quorum checks.
	Voters quorum.Voters
	Clocks clocks.Clocks
	Logger *slog.Logger
	// Observer, if not nil, is told how quickly the leaderships serve their sessions.
	Observer Observer
	// Changed is called after a leadership has begun or ended, and when Raft may have another leader. It must
	// return quickly.
	Changed func()
	// Operator reports whether a principal may use what is reserved for operators.
	Operator func(principal string) bool
}

// Tracker begins a Leadership when Raft elects this node, and ends it when the term changes. All
// methods may be called from any goroutine.
type Tracker struct {
	node    string
	cfg     Config
	deps    Deps
	clocks  clocks.Clocks
	raft    atomic.Pointer[Raft] // nil until Run
	current atomic.Pointer[Leadership]
	// asked is the last term for which BecomeLeader was proposed. It is 0 if there was none or the
	// proposal failed.
	asked atomic.Uint64
	// ended is set when Run has ended. No leadership may begin afterwards, because nothing would
	// end it.
	ended atomic.Bool
}

var _ replica.Sink = (*Tracker)(nil)

// New returns the Tracker of a node. The caller must subscribe it to the replica before Raft is
// opened, and then call Run.
func New(node string, cfg Config, deps Deps) *Tracker {
	return &Tracker{node: node, cfg: cfg, deps: deps, clocks: deps.Clocks}
}

// Current returns the current leadership, or nil if this node does not serve as leader.
func (o *Tracker) Current() *Leadership {
	t := o.current.Load()
	if t == nil || !t.Valid() {
		return nil
	}
	return t
}

// Run watches Raft until ctx ends, and begins a leadership when Raft elects this node. It must be
// called once.
func (o *Tracker) Run(ctx context.Context, raft Raft) {
	o.raft.Store(&raft)
	ticker := o.clocks.Mono.NewTicker(pollInterval)
	defer ticker.Stop()
	defer func() {
		o.ended.Store(true)
		if t := o.current.Load(); t != nil {
			o.leave(t)
		}
	}()
	for {
		o.poll(raft)
		if leader, _ := raft.Leader(); o.Current() != nil || leader != "" && leader != o.node {
			ticker.Reset(leaderPollInterval)
		} else {
			ticker.Reset(pollInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-raft.LeaderChanges():
			o.deps.Changed()
		case <-ticker.Chan():
		}
	}
}

func (o *Tracker) poll(raft Raft) {
	if t := o.current.Load(); t != nil && !t.Valid() {
		o.leave(t)
	}
	term := raft.Term()
	if !raft.Leading() || term == o.asked.Load() {
		return
	}
	o.asked.Store(term)
	commands := []engine.Command{&engine.BecomeLeader{Node: o.node, Term: term, Token: o.firstToken() - 1}}
	if o.cfg.Federation != "" {
		commands = append(commands, &engine.RequireRoutes{Federation: o.cfg.Federation, Cluster: o.cfg.Cluster})
	}
	proposal := raft.Propose(replica.AppendEntry(nil, 0 /* no stamp */, engine.Batch{Commands: commands}))
	go o.await(proposal, term)
}

// firstToken returns the token with which the cluster begins if it has issued none yet.
func (o *Tracker) firstToken() engine.Token {
	if o.cfg.FirstToken != 0 {
		return o.cfg.FirstToken
	}
	second := min(max(o.clocks.Wall().Unix(), 1), engine.MaxEpoch)
	return engine.FirstToken(uint64(second))
}

// await waits for a proposed BecomeLeader and, if it failed, allows another one in the same term.
// The leadership itself begins when the entry is applied. A second BecomeLeader in the same term
// would only restart the leadership.
func (o *Tracker) await(proposal *raftwire.Proposal, term uint64) {
	if _, _, err := proposal.Wait(); err != nil {
		testprobe.Reached(testprobe.LeadershipNeverBegan)
		o.deps.Logger.Info("not leading", "term", term, "reason", err)
		o.asked.CompareAndSwap(term, 0)
	}
}

func (o *Tracker) leave(t *Leadership) {
	t.close()
	if o.current.CompareAndSwap(t, nil) {
		o.deps.Changed()
	}
}

// Applied implements replica.Sink. A leadership begins when this node's own engine applies the
// node's BecomeLeader in an entry of the same term.
func (o *Tracker) Applied(e *engine.Engine, a *replica.Applied) {
	events := a.Outcome.Events
	raft := o.raft.Load()
	for i := range events {
		ev := &events[i]
		if ev.Kind == engine.EventLeadershipBegan && ev.Name == o.node && ev.Term == a.Entry.Term &&
			raft != nil && (*raft).Term() == ev.Term {
			o.begin(e, *raft, ev.Term)
		}
	}
	if t := o.current.Load(); t != nil {
		t.follow(e, events)
		t.proposer.Responding()
	}
}

// Restored implements replica.Sink. It has nothing to do, because a node that restores a snapshot
// is no longer leader.
func (*Tracker) Restored(*engine.Engine) {}

func (o *Tracker) begin(e *engine.Engine, raft Raft, term uint64) {
	if old := o.current.Load(); old != nil {
		old.close()
	}
	t := &Leadership{
		tracker: o, raft: raft, term: term, began: e.Time(), origin: o.clocks.Mono.Now(),
		logger: o.deps.Logger, wake: make(chan struct{}, 1),
		reviving: map[engine.SessionID]int{},
	}
	var seeds []expiry.Seed
	for s := range e.Sessions(0) {
		if s.Lease {
			continue // its end is in the log
		}
		if s.State != engine.SessionExpired {
			seeds = append(seeds, expiry.Seed{Session: s.ID, TTL: s.TTL, Silence: s.Unresponsive})
		}
	}
	t.lasts, t.end = context.WithCancel(context.Background())
	t.expiries = expiry.New(0, seeds)
	t.rounds = quorum.New(o.cfg.Confirm, o.node, term, o.deps.Voters, o.clocks.Mono)
	t.proposer = propose.New(o.cfg.Propose, raft, t, term, o.clocks.Mono)
	o.current.Store(t)
	go t.watchDeadlines()
	o.deps.Logger.Info("leading", "term", term, "sessions", len(seeds))
	o.deps.Changed()
	if o.ended.Load() { // Run may have checked before the leadership existed
		o.leave(t)
	}
}
