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
	// MaxQueuedRequests is the maximum number of waiting requests, beyond which they fail with ErrQueueFull. Half of it
	// is reserved for heartbeats, so that heavy read traffic cannot cause sessions to expire.
	MaxQueuedRequests int
}

// DefaultConfig returns a 50 ms linger, a 250 ms retry interval, a 750 ms timeout and a queue of
// 65,536 requests.
func DefaultConfig() Config {
	return Config{Linger: 50 * time.Millisecond, RetryInterval: 250 * time.Millisecond, Timeout: 750 * time.Millisecond, MaxQueuedRequests: 65536}
}

// VoterClient lists the voting members and sends them confirmation requests.
type VoterClient interface {
	// Term returns this node's current, durable term.
	Term() uint64
	// VoterIDs returns the IDs of the voters in the latest configuration, committed or not.
	VoterIDs() []string
	// CommitIndex returns the highest log index that this node knows to be committed.
	CommitIndex() uint64
	// RequestTerm asks node for its term. The reply goes to Checker.RecordResponse. It must not block, and may
	// drop a request that it cannot send.
	RequestTerm(node string, term, nonce uint64)
}

// ConfirmCallback receives the outcome of a request: the commit index at the start of the successful check, or
// ErrLeadershipLost, ErrNoQuorum or ErrQueueFull. It is called once, without locks held.
type ConfirmCallback func(readIndex uint64, err error)

// Checker runs quorum checks for one leader term. It is safe for concurrent use.
type Checker struct {
	cfg         Config
	selfID      string
	term        uint64
	voterClient VoterClient
	clock       clockwork.Clock

	mu               sync.Mutex
	closed           bool
	lastRequestSeq   uint64 // sequence number of the latest request
	waitingRequests  []confirmRequest
	activeRounds     []*checkRound
	lastNonce        uint64
	hasUrgentRequest bool // set if a request other than a heartbeat is waiting
	timer            clockwork.Timer
}

// confirmRequest is a pending ConfirmLeadership call.
type confirmRequest struct {
	seq       uint64
	arrivedAt time.Time
	onDone    ConfirmCallback
}

// checkRound is a single quorum check, which queries all voters for their term in parallel.
type checkRound struct {
	nonce uint64
	// lastRequestSeq is the sequence number of the last request that arrived before the round started.
	lastRequestSeq uint64
	readIndex      uint64
	startedAt      time.Time
	ackedByVoter   map[string]bool // true once the voter has responded
	ackCount       int
}

// New returns a Checker for node self, the leader of the given term.
func New(cfg Config, self string, term uint64, voters VoterClient, clock clockwork.Clock) *Checker {
	return &Checker{cfg: cfg, selfID: self, term: term, voterClient: voters, clock: clock}
}

// ConfirmLeadership calls done when a quorum check that started after this call succeeds. Non-urgent requests,
// such as heartbeats, may be delayed by up to Config.Linger for batching.
func (r *Checker) ConfirmLeadership(urgent bool, done ConfirmCallback) {
	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		done(0, ErrLeadershipLost)
		return
	}
	limit := r.cfg.MaxQueuedRequests
	if urgent {
		limit = r.urgentQueueLimit()
	}
	if len(r.waitingRequests) >= limit {
		r.mu.Unlock()
		done(0, ErrQueueFull)
		return
	}
	r.lastRequestSeq++
	r.waitingRequests = append(r.waitingRequests, confirmRequest{seq: r.lastRequestSeq, arrivedAt: r.clock.Now(), onDone: done})
	r.hasUrgentRequest = r.hasUrgentRequest || urgent
	callbacks := r.startRoundIfDueLocked()
	r.mu.Unlock()
	runCallbacks(callbacks)
}

// LastRequestSeq returns the sequence number of the latest ConfirmLeadership call, for use with RecordCommit.
func (r *Checker) LastRequestSeq() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lastRequestSeq
}

// RecordCommit records that an entry from this term was committed at index. lastRequestSeq must have been read before
// the entry was proposed. The commit is equivalent to a successful round started at that time.
func (r *Checker) RecordCommit(lastConfirmSeq, index uint64) {
	r.mu.Lock()
	var callbacks []func()
	if !r.closed && r.voterClient.Term() == r.term {
		if len(r.waitingRequests) > 0 && r.waitingRequests[0].seq <= lastConfirmSeq {
			testprobe.Reached(testprobe.QuorumCheckSatisfiedByCommit)
		}
		callbacks = r.completeRequestsLocked(lastConfirmSeq, index)
	}
	r.mu.Unlock()
	runCallbacks(callbacks)
}

// RecordResponse records a voter's reply. The voter must have read its term after receiving the request.
func (r *Checker) RecordResponse(node string, term, nonce uint64) {
	r.mu.Lock()
	callbacks := r.recordResponseLocked(node, term, nonce)
	r.mu.Unlock()
	runCallbacks(callbacks)
}

func (r *Checker) recordResponseLocked(node string, term, nonce uint64) []func() {
	if r.closed {
		return nil
	}
	if term != r.term {
		testprobe.Reached(testprobe.QuorumCheckTermMismatch)
		return nil // Raft will discover the higher term on its own
	}
	for _, round := range r.activeRounds {
		if round.nonce != nonce {
			continue
		}
		responded, voter := round.ackedByVoter[node]
		if !voter || responded {
			return nil
		}
		round.ackedByVoter[node] = true
		round.ackCount++
		return r.completeIfMajorityLocked(round)
	}
	testprobe.Reached(testprobe.QuorumCheckLateResponse)
	return nil
}

// Close stops the Checker. Waiting requests fail with ErrLeadershipLost.
func (r *Checker) Close() {
	r.mu.Lock()
	callbacks := r.closeLocked()
	r.mu.Unlock()
	runCallbacks(callbacks)
}

func (r *Checker) closeLocked() []func() {
	if r.closed {
		return nil
	}
	r.closed = true
	if r.timer != nil {
		r.timer.Stop()
	}
	waiting := r.waitingRequests
	r.waitingRequests, r.activeRounds = nil, nil
	return failureCallbacks(waiting, ErrLeadershipLost)
}

// startRoundLocked starts a round for all waiting requests.
func (r *Checker) startRoundLocked() []func() {
	if r.voterClient.Term() != r.term {
		return r.closeLocked()
	}
	if len(r.activeRounds) > 0 {
		testprobe.Reached(testprobe.QuorumCheckRoundsOverlapped)
	}
	r.lastNonce++
	voters := r.voterClient.VoterIDs()
	next := &checkRound{
		nonce: r.lastNonce, lastRequestSeq: r.lastRequestSeq, readIndex: r.voterClient.CommitIndex(), startedAt: r.clock.Now(),
		ackedByVoter: make(map[string]bool, len(voters)),
	}
	for _, v := range voters {
		next.ackedByVoter[v] = false
	}
	r.activeRounds = append(r.activeRounds, next)
	r.hasUrgentRequest = false
	for _, v := range voters {
		if v != r.selfID {
			r.voterClient.RequestTerm(v, r.term, next.nonce)
			testprobe.Reached(testprobe.QuorumCheckRequestSent)
		}
	}
	r.resetTimerLocked()
	if _, voter := next.ackedByVoter[r.selfID]; voter {
		next.ackedByVoter[r.selfID] = true
		next.ackCount++
		return r.completeIfMajorityLocked(next)
	}
	return nil
}

// completeIfMajorityLocked completes the round's requests if a majority has replied and the local term is unchanged.
func (r *Checker) completeIfMajorityLocked(round *checkRound) []func() {
	if round.ackCount*2 <= len(round.ackedByVoter) {
		return nil
	}
	if r.voterClient.Term() != r.term {
		return r.closeLocked()
	}
	lastSeq := round.lastRequestSeq
	return r.completeRequestsLocked(lastSeq, round.readIndex)
}

// completeRequestsLocked completes all requests up to and including the given sequence number. It starts another
// round if urgent requests have arrived in the meantime.
func (r *Checker) completeRequestsLocked(lastSeq, readIndex uint64) []func() {
	var callbacks []func()
	for len(r.waitingRequests) > 0 && r.waitingRequests[0].seq <= lastSeq {
		done := r.waitingRequests[0].onDone
		r.waitingRequests[0] = confirmRequest{}
		r.waitingRequests = r.waitingRequests[1:]
		callbacks = append(callbacks, func() { done(readIndex, nil) })
	}
	kept := r.activeRounds[:0]
	for _, round := range r.activeRounds {
		if round.lastRequestSeq > lastSeq {
			kept = append(kept, round)
		}
	}
	clear(r.activeRounds[len(kept):])
	r.activeRounds = kept
	if len(r.waitingRequests) == 0 {
		r.waitingRequests = nil
	}
	return append(callbacks, r.startRoundIfDueLocked()...)
}

// startRoundIfDueLocked starts a round if one is due, and sets the timer.
func (r *Checker) startRoundIfDueLocked() []func() {
	if len(r.waitingRequests) > 0 && !r.clock.Now().Before(r.nextRoundTimeLocked()) {
		return r.startRoundLocked()
	}
	r.resetTimerLocked()
	return nil
}

// Rounds overlap, so that a request takes one round trip. They start minRoundSpacing apart, or the age of
// the oldest round divided by maxRoundsPerRTT if that is longer, which limits their number.
const (
	minRoundSpacing = time.Millisecond
	maxRoundsPerRTT = 16
)

// nextRoundTimeLocked returns when the next round is due. A request must be waiting.
func (r *Checker) nextRoundTimeLocked() time.Time {
	linger := r.cfg.Linger
	if r.hasUrgentRequest {
		linger = 0
	}
	first := r.waitingRequests[0]
	if len(r.activeRounds) == 0 {
		return first.arrivedAt.Add(linger)
	}
	oldest, newest := r.activeRounds[0], r.activeRounds[len(r.activeRounds)-1]
	gap := r.cfg.RetryInterval
	if newest.lastRequestSeq < r.lastRequestSeq {
		uncovered := r.waitingRequests[max(newest.lastRequestSeq+1, first.seq)-first.seq] // the numbers are consecutive
		gap = min(gap, max(minRoundSpacing, newest.startedAt.Sub(oldest.startedAt)/maxRoundsPerRTT, uncovered.arrivedAt.Add(linger).Sub(newest.startedAt)))
	}
	return newest.startedAt.Add(gap)
}

// resetTimerLocked sets the timer for the next event: starting a round, or timing out the oldest request.
func (r *Checker) resetTimerLocked() {
	if r.timer != nil {
		r.timer.Stop()
		r.timer = nil
	}
	if r.closed || len(r.waitingRequests) == 0 {
		return
	}
	now := r.clock.Now()
	wait := min(r.waitingRequests[0].arrivedAt.Add(r.cfg.Timeout).Sub(now), r.nextRoundTimeLocked().Sub(now))
	r.timer = r.clock.AfterFunc(max(wait, 0), r.onTimer)
}

func (r *Checker) onTimer() {
	r.mu.Lock()
	callbacks := r.onTimerLocked()
	r.mu.Unlock()
	runCallbacks(callbacks)
}

func (r *Checker) onTimerLocked() []func() {
	if r.closed {
		return nil
	}
	now := r.clock.Now()
	var late []confirmRequest
	for len(r.waitingRequests) > 0 && now.Sub(r.waitingRequests[0].arrivedAt) >= r.cfg.Timeout {
		late = append(late, r.waitingRequests[0])
		r.waitingRequests = r.waitingRequests[1:]
	}
	if len(late) > 0 {
		testprobe.Reached(testprobe.QuorumCheckTimedOut)
	}
	callbacks := failureCallbacks(late, ErrNoQuorum)
	if len(r.waitingRequests) == 0 {
		r.waitingRequests, r.activeRounds = nil, nil
		return callbacks
	}
	// Discard the rounds whose requests have all timed out.
	r.activeRounds = slices.DeleteFunc(r.activeRounds, func(old *checkRound) bool { return old.lastRequestSeq < r.waitingRequests[0].seq })
	return append(callbacks, r.startRoundIfDueLocked()...)
}

func failureCallbacks(waiting []confirmRequest, err error) []func() {
	callbacks := make([]func(), 0, len(waiting))
	for _, w := range waiting {
		callbacks = append(callbacks, func() { w.onDone(0, err) })
	}
	return callbacks
}

func runCallbacks(callbacks []func()) {
	for _, f := range callbacks {
		f()
	}
}

// urgentQueueLimit is the queue length at which urgent requests are rejected.
func (r *Checker) urgentQueueLimit() int { return (r.cfg.MaxQueuedRequests + 1) / 2 }

// MeasureCapacity reports the usage of the queue.
func (r *Checker) MeasureCapacity(report capacity.UsageReport) {
	r.mu.Lock()
	defer r.mu.Unlock()
	report.Observe(capacity.QuorumChecks, capacity.TopConsumer{Used: int64(len(r.waitingRequests))}, int64(r.urgentQueueLimit()))
}
