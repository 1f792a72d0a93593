package propose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/api/capacity"
	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/replica"
)

// Config limits the queue and the size of an entry.
type Config struct {
	// Queue is the maximum number of queued commands per principal. The total limit is twice that,
	// shared as described in fairshare.Fits.
	Queue int
	// BatchCommands is the maximum number of client commands in an entry, at most engine.MaxBatchCommands.
	BatchCommands int
	// BatchBytes is the approximate size limit for an entry. No entry is proposed while half as many bytes are in flight.
	BatchBytes int
	// Linger is the maximum time to wait for follow-up commands after responding to several clients. It
	// is tripled for 32 or more clients. Zero disables the wait.
	Linger time.Duration
}

// DefaultConfig returns a queue of 16,384 commands and entries of up to 1,024 commands or about 256
// KiB, with a linger of up to 2 ms.
func DefaultConfig() Config {
	return Config{Queue: 16384, BatchCommands: 1024, BatchBytes: 256 << 10, Linger: 2 * time.Millisecond}
}

// Validate checks that all limits are in range.
func (c Config) Validate() error {
	if c.Queue < 1 || c.BatchCommands < 1 || c.BatchCommands > engine.MaxBatchCommands || c.BatchBytes < 1 {
		return fmt.Errorf("propose: Queue (%d), BatchCommands (%d) and BatchBytes (%d) must be positive, and BatchCommands at most %d",
			c.Queue, c.BatchCommands, c.BatchBytes, engine.MaxBatchCommands)
	}
	if c.Linger < 0 {
		return fmt.Errorf("propose: invalid Linger %v: must not be negative", c.Linger)
	}
	return nil
}

// Raft is the subset of Raft that a Proposer uses.
type Raft interface {
	Propose(data []byte, note ...byte) *raftwire.Proposal
	// IsWaitingForNetwork reports whether another entry would commit sooner by overlapping with those in flight.
	IsWaitingForNetwork() bool
}

// Caller identifies the sender of a command.
type Caller struct {
	Principal string
	replica.Origin
	// Quota is the principal's rate limit in requests per second, or 0 for no limit.
	Quota uint32
	// Exhausted is set if the principal has nearly used up its quota. The command is then held until it
	// can share an entry with other traffic, for at most 20 ms after the previous entry.
	Exhausted bool
	// Batch, if not nil, is filled in before the command's Completion is called, unless the command was never proposed.
	Batch *Batch
	// Access, if not nil, is checked just before the command is proposed.
	Access Access
}

// Access lets a Proposer drop commands whose credentials were revoked while they were queued.
type Access interface {
	// IsRevoked reports whether an applied entry has revoked the caller's credentials. It must not block.
	IsRevoked() bool
}

// Batch describes the log entry that contained a command.
type Batch struct {
	// Closed is when the entry was handed to Raft, on the monotonic clock.
	Closed   time.Time
	Commands int
}

// exhaustedDelay is the minimum gap before an entry that only contains commands from throttled principals.
// Proposing sooner would not raise their throughput, and the extra fsyncs would delay other clients.
const exhaustedDelay = 20 * time.Millisecond

// maxOwn is the maximum number of internal commands per entry, on top of client commands.
const maxOwn = 1024

// Tracker gives a Proposer access to the leader's state for the current term.
type Tracker interface {
	// Valid reports whether this node is still the leader.
	Valid() bool
	// Now returns the current log time.
	Now() engine.LogTime
	// LastRequest returns the sequence number of the latest quorum check request. The Proposer reads it
	// before proposing an entry, and passes it to Committed if the entry commits in the same term.
	LastRequest() uint64
	Committed(lastRequest, index uint64)
	// Operator reports whether a principal may use the capacity reserved for operators.
	Operator(principal string) bool
}

// Completion receives the outcome of a command. Exactly one of its methods is called, on the
// proposer's goroutine, and it must not block.
type Completion interface {
	// Decided receives the command's result from the engine.
	Decided(result engine.Result)
	// Failed is called with ErrOver if the command was not added to the log, or ErrUnknown if it may have been.
	Failed(err error)
}

// Stats holds a Proposer's counters.
type Stats struct {
	// Commands is the total number of committed commands.
	Commands uint64
}

type pending struct {
	Caller // empty for internal commands
	// asker is the caller's context. It is canceled when the caller no longer needs the result.
	asker   context.Context //nolint:containedctx // scoped to the queued command
	command engine.Command
	done    Completion
	own     bool
}

func (w *pending) changesACL() bool {
	_, is := w.command.(*engine.SetACL)
	return is
}

// Proposer batches commands into log entries. One goroutine stamps, proposes and completes the entries,
// so all three happen in log order. It is safe for concurrent use.
type Proposer struct {
	cfg     Config
	raft    Raft
	tracker Tracker
	term    uint64

	mu    sync.Mutex
	queue []pending
	spare []pending
	// own is the queue of internal commands.
	own []pending
	// waiting counts the commands in queue by principal.
	waiting map[string]int
	closed  bool
	urgent  bool          // set if the queued commands can skip exhaustedDelay
	last    time.Time     // when the previous entry was proposed; only used by run
	early   int           // queue length just before the last entry's responses were sent
	wanted  int           // queue length that linger waits for; 0 if it does not wait
	enough  chan struct{} // signaled when the queue length reaches wanted
	arrived chan struct{} // signaled when the queue becomes non-empty or urgent
	ended   chan struct{}
	encoded []byte // scratch buffer for encoding entries; only used by run
	stats   Stats
	clock   clockwork.Clock
	// inFlight holds the entries that have not completed, in log order. It is only used by run.
	inFlight []*entry
}

// New starts a Proposer for the given term. clock must be monotonic.
func New(cfg Config, raft Raft, tracker Tracker, term uint64, clock clockwork.Clock) *Proposer {
	p := &Proposer{
		cfg: cfg, raft: raft, tracker: tracker, term: term, clock: clock, waiting: map[string]int{},
		arrived: make(chan struct{}, 1), enough: make(chan struct{}, 1), ended: make(chan struct{}),
	}
	go p.run()
	return p
}

// Submit queues a client command and reports its outcome to done. It returns ErrFull if the principal
// has reached its queue limit, and ErrOver after Close. In both cases done is not called.
//
// If ctx is canceled while the command is queued, the command is dropped and fails with ErrOver. This
// keeps the log from filling up with abandoned requests when commits take longer than client timeouts.
func (p *Proposer) Submit(ctx context.Context, from Caller, command engine.Command, done Completion) error {
	w := pending{Caller: from, asker: ctx, command: command, done: done}
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return ErrOver
	}
	if !fairshare.FitsOperator(int64(p.waiting[w.Principal]), 1, int64(len(p.queue)),
		int64(p.cfg.Queue), func() bool { return p.tracker.Operator(w.Principal) }) {
		p.mu.Unlock()
		testprobe.Reached(testprobe.ProposeQueueFull)
		return ErrFull
	}
	p.queue = append(p.queue, w)
	p.waiting[w.Principal]++
	urgent := !w.Exhausted || len(p.queue) >= p.cfg.BatchCommands
	first := len(p.queue) == 1 || urgent && !p.urgent
	p.urgent = p.urgent || urgent
	enough := p.wanted > 0 && len(p.queue) >= p.wanted
	p.mu.Unlock()
	if first {
		signal(p.arrived)
	}
	if enough {
		signal(p.enough)
	}
	return nil
}

// SubmitOwn queues an internal command. Internal commands are proposed in order and have a separate
// queue and reserved space in each entry, so client load cannot delay an expiry. Only a few are
// pending per session at any time. It returns ErrOver after Close.
func (p *Proposer) SubmitOwn(command engine.Command, done Completion) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return ErrOver
	}
	p.own = append(p.own, pending{asker: context.Background(), command: command, done: done, own: true})
	signal(p.arrived)
	return nil
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // a signal is already pending
	}
}

// Close stops the proposer without waiting. Queued commands fail with ErrOver, and in-flight commands
// complete with whatever outcome Raft reports.
func (p *Proposer) Close() {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return
	}
	p.closed = true
	close(p.ended)
	p.mu.Unlock()
}

// Stats returns the current counters.
func (p *Proposer) Stats() Stats {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stats
}

// grab dequeues the next batch, failing any commands that were canceled or whose credentials were revoked.
// It returns nil if none remain.
func (p *Proposer) grab() []pending {
	for {
		batch := p.cut()
		if batch == nil {
			return nil
		}
		wanted := slices.DeleteFunc(p.splitAfterACLChange(batch), func(w pending) bool {
			if w.Access != nil && w.Access.IsRevoked() {
				w.done.Failed(ErrOver)
				return true
			}
			if w.asker.Err() == nil {
				return false
			}
			testprobe.Reached(testprobe.ProposeNobodyWaits)
			w.done.Failed(ErrOver)
			return true
		})
		if len(wanted) > 0 {
			return wanted
		}
	}
}

// splitAfterACLChange requeues the commands that follow an ACL change, and returns the others. The change is
// applied before the next batch is checked, so no command follows the revocation of its credentials in the log.
func (p *Proposer) splitAfterACLChange(batch []pending) []pending {
	for i := 1; i < len(batch); i++ {
		if batch[i-1].changesACL() {
			p.requeue(batch[i:])
			clear(batch[i:])
			return batch[:i]
		}
	}
	return batch
}

// cut dequeues up to one entry's worth of commands, internal commands first. It returns nil if the
// queues are empty or being held for exhaustedDelay.
func (p *Proposer) cut() []pending {
	p.mu.Lock()
	defer p.mu.Unlock()
	own := min(len(p.own), maxOwn)
	if p.closed || own == 0 && (len(p.queue) == 0 || !p.urgent) {
		return nil
	}
	batch := slices.Insert(p.cutClients(min(p.cfg.BatchCommands, engine.MaxBatchCommands-own)), 0, p.own[:own]...)
	p.own = slices.Delete(p.own, 0, own)
	return batch
}

// cutClients removes up to limit client commands from the queue. The caller must hold mu.
func (p *Proposer) cutClients(limit int) []pending {
	n := fitting(p.queue, limit)
	if n == len(p.queue) {
		batch := p.queue
		p.queue = p.spare[:0]
		p.spare = nil
		p.urgent = false
		clear(p.waiting)
		return batch
	}
	testprobe.Reached(testprobe.ProposeMoreThanAnEntryTakes)
	if len(p.waiting) > 1 {
		p.queue, n = roundRobin(p.queue, limit, len(p.waiting))
	}
	batch := append([]pending(nil), p.queue[:n]...)
	for i := range batch {
		p.waiting[batch[i].Principal]--
		if p.waiting[batch[i].Principal] == 0 {
			delete(p.waiting, batch[i].Principal)
		}
	}
	p.queue = append(p.queue[:0], p.queue[n:]...)
	return batch
}

// requeue returns commands that did not fit into an entry to the head of the queue.
func (p *Proposer) requeue(batch []pending) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue, p.urgent = append(append([]pending(nil), batch...), p.queue...), true
	for i := range batch {
		p.waiting[batch[i].Principal]++
	}
}

func (p *Proposer) drain() []pending {
	p.mu.Lock()
	defer p.mu.Unlock()
	rest := slices.Concat(p.own, p.queue)
	p.own, p.queue = nil, nil
	clear(p.waiting)
	return rest
}

// propose stamps a batch with the log time and submits it to Raft. The timestamp is taken after the
// last command has arrived. If leadership was lost, the commands fail instead.
func (p *Proposer) propose(batch []pending, buffer *[]engine.Command) {
	if !p.tracker.Valid() {
		fail(batch, ErrOver)
		return
	}
	if len(p.inFlight) > 0 {
		testprobe.Reached(testprobe.ProposeEntriesOverlapped)
	}
	closed := p.clock.Now()
	p.last = closed
	lastRequest := p.tracker.LastRequest()
	commands := (*buffer)[:0]
	for _, w := range batch {
		commands = append(commands, w.command)
	}
	data := replica.AppendEntry(p.encoded[:0], p.term, engine.Batch{Time: p.tracker.Now(), Commands: commands})
	if fit := p.short(data, batch); fit < len(batch) {
		p.requeue(batch[fit:])
		batch, commands = batch[:fit], commands[:fit]
		data = replica.AppendEntry(data[:0], p.term, engine.Batch{Time: p.tracker.Now(), Commands: commands})
	}
	if cap(data) <= p.cfg.BatchBytes {
		p.encoded, data = data, slices.Clone(data)
	}
	clear(commands)
	*buffer = commands
	proposal := p.raft.Propose(data, origins(batch)...)
	p.inFlight = append(p.inFlight, &entry{batch: batch, bytes: len(data), proposal: proposal, lastRequest: lastRequest, closed: closed})
}

// origins encodes where privileged commands, new sessions and lease operations came from. The command
// alone is not enough for auditing, because clients choose their labels and a compromised node could
// impersonate other principals.
func origins(batch []pending) (note []byte) {
	for i, w := range batch {
		switch w.command.(type) {
		case *engine.OpenSession, *engine.AcquireLease, *engine.ReleaseLease, *engine.ChangeKeys,
			*engine.Revoke, *engine.SetRules, *engine.SetACL, *engine.StartRun, *engine.DeleteRun:
			note = replica.AppendOrigin(note, i+1, w.Origin)
		}
	}
	return note
}

// short returns how many commands from the batch fit in about BatchBytes, given its encoding in data.
// The count always includes all internal commands and at least one client command.
func (p *Proposer) short(data []byte, batch []pending) int {
	own := slices.IndexFunc(batch, func(w pending) bool { return !w.own })
	if own < 0 || len(data) <= 2*p.cfg.BatchBytes {
		return len(batch)
	}
	return own + max(1, (len(batch)-own)*p.cfg.BatchBytes/len(data))
}

// settle records that an entry was committed. The commit also serves as a quorum check for all
// requests that arrived before the entry was handed to Raft.
func (p *Proposer) settle(e *entry, index uint64) {
	lastRequest := e.lastRequest
	if e.proposal.Term() == p.term {
		p.tracker.Committed(lastRequest, index)
	}
	p.mu.Lock()
	p.stats.Commands += uint64(len(e.batch))
	p.mu.Unlock()
}

// complete calls the Completion of each command in the entry with its result.
func (p *Proposer) complete(e *entry, response any, err error) {
	for i := range e.batch {
		if b := e.batch[i].Batch; b != nil {
			*b = Batch{Closed: e.closed, Commands: len(e.batch)}
		}
	}
	switch {
	case err == nil:
		applied := response.(*replica.Applied)
		for i, w := range e.batch {
			w.done.Decided(applied.Outcome.Results[i])
		}
	case errors.Is(err, raftwire.ErrNotLeader), errors.Is(err, raftwire.ErrTooLarge):
		fail(e.batch, ErrOver)
	default:
		testprobe.Reached(testprobe.ProposeLostInFlight)
		fail(e.batch, ErrUnknown)
	}
	clear(e.batch)
	p.mu.Lock()
	if p.spare == nil {
		p.spare = e.batch[:0]
	}
	p.mu.Unlock()
}

func fail(batch []pending, err error) {
	for _, w := range batch {
		w.done.Failed(err)
	}
}

// Measure reports the usage of the command queue.
func (p *Proposer) Measure(r capacity.Report) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var top capacity.Top
	for principal, n := range p.waiting {
		top = top.Max(capacity.Principal(principal, int64(n)))
	}
	fairshare.Observe(r, capacity.Commands, top, int64(len(p.queue)), int64(p.cfg.Queue))
}
