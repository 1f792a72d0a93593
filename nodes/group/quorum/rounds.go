package quorum

import (
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/api/capacity"
	"lockstep/internal/testprobe"
)

// Config configures a Checker.
type Config struct {
	// Linger is how long to delay a check so that session heartbeats can be batched. Zero disables the delay.
	Linger time.Duration
	// RetryInterval is how long to wait for a majority before starting another check.
	RetryInterval time.Duration
	// Timeout is how long a request may wait before it fails with ErrNoQuorum.
	Timeout time.Duration
	// Queue is the maximum number of waiting requests, beyond which they fail with ErrFull. Half of it
	// is reserved for heartbeats, so that heavy read traffic cannot cause sessions to expire.
	Queue int
}

// DefaultConfig returns a 50 ms linger, a 250 ms retry interval, a 750 ms timeout and a queue of
// 65,536 requests.
func DefaultConfig() Config {
	return Config{Linger: 50 * time.Millisecond, RetryInterval: 250 * time.Millisecond, Timeout: 750 * time.Millisecond, Queue: 65536}
}

// Voters lists the voting members and sends them confirmation requests.
type Voters interface {
	// Term returns this node's current, durable term.
	Term() uint64
	// Voters returns the IDs of the voters in the latest configuration, committed or not.
	Voters() []string
	// CommitIndex returns the highest log index that this node knows to be committed.
	CommitIndex() uint64
	// Ask asks node for its term. The reply goes to Checker.Response. Ask must not block, and may
	// drop a request that it cannot send.
	Ask(node string, term, nonce uint64)
}

// Done receives the outcome of a request: the commit index at the start of the successful check, or
// ErrOver, ErrNoQuorum or ErrFull. It is called once, without locks held.
type Done func(readIndex uint64, err error)

// Checker runs quorum checks for one leader term. It is safe for concurrent use.
type Checker struct {
	cfg   Config
	self  string
	term  uint64
	with  Voters
	clock clockwork.Clock

	mu      sync.Mutex
	over    bool
	arrived uint64 // sequence number of the latest request
	waiting []request
	running []*round
	nonce   uint64
	urgent  bool // set if a request other than a heartbeat is waiting
	timer   clockwork.Timer
}

// request is a pending Confirm call.
type request struct {
	number uint64
	since  time.Time
	done   Done
}

// round is a single quorum check, which queries all voters for their term in parallel.
type round struct {
	nonce uint64
	// through is the sequence number of the last request that arrived before the round started.
	through   uint64
	readIndex uint64
	began     time.Time
	voters    map[string]bool // true once the voter has responded
	yes       int
}

// New returns a Checker for node self, the leader of the given term.
func New(cfg Config, self string, term uint64, with Voters, clock clockwork.Clock) *Checker {
	return &Checker{cfg: cfg, self: self, term: term, with: with, clock: clock}
}

// Confirm calls done when a quorum check that started after this call succeeds. Non-urgent requests,
// such as heartbeats, may be delayed by up to Config.Linger for batching.
func (r *Checker) Confirm(urgent bool, done Done) {
	r.mu.Lock()
	if r.over {
		r.mu.Unlock()
		done(0, ErrOver)
		return
	}
	room := r.cfg.Queue
	if urgent {
		room = r.urgentLimit()
	}
	if len(r.waiting) >= room {
		r.mu.Unlock()
		done(0, ErrFull)
		return
	}
	r.arrived++
	r.waiting = append(r.waiting, request{number: r.arrived, since: r.clock.Now(), done: done})
	r.urgent = r.urgent || urgent
	fire := r.advanceLocked()
	r.mu.Unlock()
	call(fire)
}

// LastRequest returns the sequence number of the latest Confirm call, for use with Committed.
func (r *Checker) LastRequest() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.arrived
}

// Committed records that an entry from this term was committed at index. lastRequest must have been read before
// the entry was proposed. The commit is equivalent to a successful round started at that time.
func (r *Checker) Committed(lastRequest, index uint64) {
	r.mu.Lock()
	var fire []func()
	if !r.over && r.with.Term() == r.term {
		if len(r.waiting) > 0 && r.waiting[0].number <= lastRequest {
			testprobe.Reached(testprobe.ConfirmServedByACommit)
		}
		fire = r.serveLocked(lastRequest, index)
	}
	r.mu.Unlock()
	call(fire)
}

// Response records a voter's reply. The voter must have read its term after receiving the request.
func (r *Checker) Response(node string, term, nonce uint64) {
	r.mu.Lock()
	fire := r.respondLocked(node, term, nonce)
	r.mu.Unlock()
	call(fire)
}

func (r *Checker) respondLocked(node string, term, nonce uint64) []func() {
	if r.over {
		return nil
	}
	if term != r.term {
		testprobe.Reached(testprobe.ConfirmHeardOfAnotherTerm)
		return nil // Raft will discover the higher term on its own
	}
	for _, round := range r.running {
		if round.nonce != nonce {
			continue
		}
		responded, voter := round.voters[node]
		if !voter || responded {
			return nil
		}
		round.voters[node] = true
		round.yes++
		return r.countLocked(round)
	}
	testprobe.Reached(testprobe.ConfirmAnsweredTooLate)
	return nil
}

// Close stops the Checker. Waiting requests fail with ErrOver.
func (r *Checker) Close() {
	r.mu.Lock()
	fire := r.closeLocked()
	r.mu.Unlock()
	call(fire)
}

func (r *Checker) closeLocked() []func() {
	if r.over {
		return nil
	}
	r.over = true
	if r.timer != nil {
		r.timer.Stop()
	}
	waiting := r.waiting
	r.waiting, r.running = nil, nil
	return rejections(waiting, ErrOver)
}

// beginLocked starts a round for all waiting requests.
func (r *Checker) beginLocked() []func() {
	if r.with.Term() != r.term {
		return r.closeLocked()
	}
	if len(r.running) > 0 {
		testprobe.Reached(testprobe.ConfirmAskedAgain)
	}
	r.nonce++
	voters := r.with.Voters()
	next := &round{
		nonce: r.nonce, through: r.arrived, readIndex: r.with.CommitIndex(), began: r.clock.Now(),
		voters: make(map[string]bool, len(voters)),
	}
	for _, v := range voters {
		next.voters[v] = false
	}
	r.running = append(r.running, next)
	r.urgent = false
	for _, v := range voters {
		if v != r.self {
			r.with.Ask(v, r.term, next.nonce)
			testprobe.Reached(testprobe.ConfirmAsked)
		}
	}
	r.scheduleLocked()
	if _, voter := next.voters[r.self]; voter {
		next.voters[r.self] = true
		next.yes++
		return r.countLocked(next)
	}
	return nil
}

// countLocked completes the round's requests if a majority has replied and the local term is unchanged.
func (r *Checker) countLocked(won *round) []func() {
	if won.yes*2 <= len(won.voters) {
		return nil
	}
	if r.with.Term() != r.term {
		return r.closeLocked()
	}
	through := won.through
	return r.serveLocked(through, won.readIndex)
}

// serveLocked completes all requests up to and including the given sequence number. It starts another
// round if urgent requests have arrived in the meantime.
func (r *Checker) serveLocked(through, readIndex uint64) []func() {
	var fire []func()
	for len(r.waiting) > 0 && r.waiting[0].number <= through {
		done := r.waiting[0].done
		r.waiting[0] = request{}
		r.waiting = r.waiting[1:]
		fire = append(fire, func() { done(readIndex, nil) })
	}
	kept := r.running[:0]
	for _, round := range r.running {
		if round.through > through {
			kept = append(kept, round)
		}
	}
	clear(r.running[len(kept):])
	r.running = kept
	if len(r.waiting) == 0 {
		r.waiting = nil
	}
	return append(fire, r.advanceLocked()...)
}

// advanceLocked starts a round if one is due, and sets the timer.
func (r *Checker) advanceLocked() []func() {
	if len(r.waiting) > 0 && !r.clock.Now().Before(r.nextRoundLocked()) {
		return r.beginLocked()
	}
	r.scheduleLocked()
	return nil
}

// Rounds overlap, so that a request takes one round trip. They start minSpacing apart, or the age of
// the oldest round divided by roundsPerRoundTrip if that is longer, which limits their number.
const (
	minSpacing         = time.Millisecond
	roundsPerRoundTrip = 16
)

// nextRoundLocked returns when the next round is due. A request must be waiting.
func (r *Checker) nextRoundLocked() time.Time {
	linger := r.cfg.Linger
	if r.urgent {
		linger = 0
	}
	first := r.waiting[0]
	if len(r.running) == 0 {
		return first.since.Add(linger)
	}
	oldest, newest := r.running[0], r.running[len(r.running)-1]
	gap := r.cfg.RetryInterval
	if newest.through < r.arrived {
		uncovered := r.waiting[max(newest.through+1, first.number)-first.number] // the numbers are consecutive
		gap = min(gap, max(minSpacing, newest.began.Sub(oldest.began)/roundsPerRoundTrip, uncovered.since.Add(linger).Sub(newest.began)))
	}
	return newest.began.Add(gap)
}

// scheduleLocked sets the timer for the next event: starting a round, or timing out the oldest request.
func (r *Checker) scheduleLocked() {
	if r.timer != nil {
		r.timer.Stop()
		r.timer = nil
	}
	if r.over || len(r.waiting) == 0 {
		return
	}
	now := r.clock.Now()
	wait := min(r.waiting[0].since.Add(r.cfg.Timeout).Sub(now), r.nextRoundLocked().Sub(now))
	r.timer = r.clock.AfterFunc(max(wait, 0), r.tick)
}

func (r *Checker) tick() {
	r.mu.Lock()
	fire := r.tickLocked()
	r.mu.Unlock()
	call(fire)
}

func (r *Checker) tickLocked() []func() {
	if r.over {
		return nil
	}
	now := r.clock.Now()
	var late []request
	for len(r.waiting) > 0 && now.Sub(r.waiting[0].since) >= r.cfg.Timeout {
		late = append(late, r.waiting[0])
		r.waiting = r.waiting[1:]
	}
	if len(late) > 0 {
		testprobe.Reached(testprobe.ConfirmNoQuorum)
	}
	fire := rejections(late, ErrNoQuorum)
	if len(r.waiting) == 0 {
		r.waiting, r.running = nil, nil
		return fire
	}
	// Discard the rounds whose requests have all timed out.
	r.running = slices.DeleteFunc(r.running, func(old *round) bool { return old.through < r.waiting[0].number })
	return append(fire, r.advanceLocked()...)
}

func rejections(waiting []request, err error) []func() {
	fire := make([]func(), 0, len(waiting))
	for _, w := range waiting {
		fire = append(fire, func() { w.done(0, err) })
	}
	return fire
}

func call(fire []func()) {
	for _, f := range fire {
		f()
	}
}

// urgentLimit is the queue length at which urgent requests are rejected.
func (r *Checker) urgentLimit() int { return (r.cfg.Queue + 1) / 2 }

// Measure reports the usage of the queue.
func (r *Checker) Measure(report capacity.Report) {
	r.mu.Lock()
	defer r.mu.Unlock()
	report.Observe(capacity.QuorumChecks, capacity.Top{Used: int64(len(r.waiting))}, int64(r.urgentLimit()))
}
