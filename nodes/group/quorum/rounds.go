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
	// MaxQueuedRequests is the maximum number of waiting requests, beyond which they fail with
	// ErrQueueFull. Half of it is reserved for heartbeats, so that heavy read traffic cannot cause
	// sessions to expire.
	MaxQueuedRequests int
}

// DefaultConfig returns a 50 ms linger, a 250 ms retry interval, a 750 ms timeout and a queue of
// 65,536 requests.
func DefaultConfig() Config {
	return Config{
		Linger: 50 * time.Millisecond, RetryInterval: 250 * time.Millisecond, Timeout: 750 * time.Millisecond, MaxQueuedRequests: 65536,
	}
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

// CheckDoneCallback receives the outcome of a request: the commit index at the start of the successful check, or
// ErrLeadershipLost, ErrNoQuorum or ErrQueueFull. It is called once, without locks held.
type CheckDoneCallback func(readIndex uint64, err error)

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
	waitingRequests  []quorumCheckRequest
	activeRounds     []*quorumCheckRound
	lastNonce        uint64
	hasUrgentRequest bool // set if a request other than a heartbeat is waiting
	roundTimer       clockwork.Timer
}

type quorumCheckRequest struct {
	seq       uint64
	arrivedAt time.Time
	onDone    CheckDoneCallback
}

// quorumCheckRound is a single quorum check, which queries all voters for their term in parallel.
type quorumCheckRound struct {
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
func (c *Checker) ConfirmLeadership(urgent bool, done CheckDoneCallback) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		done(0, ErrLeadershipLost)
		return
	}
	limit := c.cfg.MaxQueuedRequests
	if urgent {
		limit = c.urgentQueueLimit()
	}
	if len(c.waitingRequests) >= limit {
		c.mu.Unlock()
		done(0, ErrQueueFull)
		return
	}
	c.lastRequestSeq++
	c.waitingRequests = append(c.waitingRequests, quorumCheckRequest{seq: c.lastRequestSeq, arrivedAt: c.clock.Now(), onDone: done})
	c.hasUrgentRequest = c.hasUrgentRequest || urgent
	callbacks := c.startRoundIfDueLocked()
	c.mu.Unlock()
	runCallbacks(callbacks)
}

// LastRequestSeq returns the sequence number of the latest ConfirmLeadership call, for use with RecordCommit.
func (c *Checker) LastRequestSeq() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastRequestSeq
}

// RecordCommit records that an entry from this term was committed at index. lastRequestSeq must
// have been read before the entry was proposed. The commit is equivalent to a successful round
// started at that time.
func (c *Checker) RecordCommit(lastConfirmSeq, index uint64) {
	c.mu.Lock()
	var callbacks []func()
	if !c.closed && c.voterClient.Term() == c.term {
		if len(c.waitingRequests) > 0 && c.waitingRequests[0].seq <= lastConfirmSeq {
			testprobe.Reached(testprobe.QuorumCheckSatisfiedByCommit)
		}
		callbacks = c.completeRequestsLocked(lastConfirmSeq, index)
	}
	c.mu.Unlock()
	runCallbacks(callbacks)
}

// RecordResponse records a voter's reply. The voter must have read its term after receiving the request.
func (c *Checker) RecordResponse(node string, term, nonce uint64) {
	c.mu.Lock()
	callbacks := c.recordResponseLocked(node, term, nonce)
	c.mu.Unlock()
	runCallbacks(callbacks)
}

func (c *Checker) recordResponseLocked(node string, term, nonce uint64) []func() {
	if c.closed {
		return nil
	}
	if term != c.term {
		testprobe.Reached(testprobe.QuorumCheckTermMismatch)
		return nil // Raft will discover the higher term on its own
	}
	for _, round := range c.activeRounds {
		if round.nonce != nonce {
			continue
		}
		responded, voter := round.ackedByVoter[node]
		if !voter || responded {
			return nil
		}
		round.ackedByVoter[node] = true
		round.ackCount++
		return c.completeIfMajorityLocked(round)
	}
	testprobe.Reached(testprobe.QuorumCheckLateResponse)
	return nil
}

// Close stops the Checker. Waiting requests fail with ErrLeadershipLost.
func (c *Checker) Close() {
	c.mu.Lock()
	callbacks := c.closeLocked()
	c.mu.Unlock()
	runCallbacks(callbacks)
}

func (c *Checker) closeLocked() []func() {
	if c.closed {
		return nil
	}
	c.closed = true
	if c.roundTimer != nil {
		c.roundTimer.Stop()
	}
	waiting := c.waitingRequests
	c.waitingRequests, c.activeRounds = nil, nil
	return failureCallbacks(waiting, ErrLeadershipLost)
}

func (c *Checker) startRoundLocked() []func() {
	if c.voterClient.Term() != c.term {
		return c.closeLocked()
	}
	if len(c.activeRounds) > 0 {
		testprobe.Reached(testprobe.QuorumCheckRoundsOverlapped)
	}
	c.lastNonce++
	voters := c.voterClient.VoterIDs()
	next := &quorumCheckRound{
		nonce: c.lastNonce, lastRequestSeq: c.lastRequestSeq, readIndex: c.voterClient.CommitIndex(), startedAt: c.clock.Now(),
		ackedByVoter: make(map[string]bool, len(voters)),
	}
	for _, v := range voters {
		next.ackedByVoter[v] = false
	}
	c.activeRounds = append(c.activeRounds, next)
	c.hasUrgentRequest = false
	for _, v := range voters {
		if v != c.selfID {
			c.voterClient.RequestTerm(v, c.term, next.nonce)
			testprobe.Reached(testprobe.QuorumCheckRequestSent)
		}
	}
	c.resetRoundTimerLocked()
	if _, voter := next.ackedByVoter[c.selfID]; voter {
		next.ackedByVoter[c.selfID] = true
		next.ackCount++
		return c.completeIfMajorityLocked(next)
	}
	return nil
}

// completeIfMajorityLocked completes the round's requests if a majority has replied and the local
// term is unchanged.
func (c *Checker) completeIfMajorityLocked(round *quorumCheckRound) []func() {
	if round.ackCount*2 <= len(round.ackedByVoter) {
		return nil
	}
	if c.voterClient.Term() != c.term {
		return c.closeLocked()
	}
	lastSeq := round.lastRequestSeq
	return c.completeRequestsLocked(lastSeq, round.readIndex)
}

// completeRequestsLocked completes all requests up to and including the given sequence number. It starts another
// round if urgent requests have arrived in the meantime.
func (c *Checker) completeRequestsLocked(lastSeq, readIndex uint64) []func() {
	var callbacks []func()
	for len(c.waitingRequests) > 0 && c.waitingRequests[0].seq <= lastSeq {
		done := c.waitingRequests[0].onDone
		c.waitingRequests[0] = quorumCheckRequest{}
		c.waitingRequests = c.waitingRequests[1:]
		callbacks = append(callbacks, func() { done(readIndex, nil) })
	}
	kept := c.activeRounds[:0]
	for _, round := range c.activeRounds {
		if round.lastRequestSeq > lastSeq {
			kept = append(kept, round)
		}
	}
	clear(c.activeRounds[len(kept):])
	c.activeRounds = kept
	if len(c.waitingRequests) == 0 {
		c.waitingRequests = nil
	}
	return append(callbacks, c.startRoundIfDueLocked()...)
}

func (c *Checker) startRoundIfDueLocked() []func() {
	if len(c.waitingRequests) > 0 && !c.clock.Now().Before(c.nextRoundTimeLocked()) {
		return c.startRoundLocked()
	}
	c.resetRoundTimerLocked()
	return nil
}

// Rounds overlap, so that a request takes one round trip. They start minRoundSpacing apart, or the age of
// the oldest round divided by maxRoundsPerRTT if that is longer, which limits their number.
const (
	minRoundSpacing = time.Millisecond
	maxRoundsPerRTT = 16
)

// nextRoundTimeLocked returns when the next round is due. A request must be waiting.
func (c *Checker) nextRoundTimeLocked() time.Time {
	linger := c.cfg.Linger
	if c.hasUrgentRequest {
		linger = 0
	}
	first := c.waitingRequests[0]
	if len(c.activeRounds) == 0 {
		return first.arrivedAt.Add(linger)
	}
	oldest, newest := c.activeRounds[0], c.activeRounds[len(c.activeRounds)-1]
	gap := c.cfg.RetryInterval
	if newest.lastRequestSeq < c.lastRequestSeq {
		uncovered := c.waitingRequests[max(newest.lastRequestSeq+1, first.seq)-first.seq] // the numbers are consecutive
		gap = min(gap, max(minRoundSpacing, newest.startedAt.Sub(oldest.startedAt)/maxRoundsPerRTT,
			uncovered.arrivedAt.Add(linger).Sub(newest.startedAt)))
	}
	return newest.startedAt.Add(gap)
}

// resetRoundTimerLocked sets the timer for the next event: starting a round, or timing out the oldest request.
func (c *Checker) resetRoundTimerLocked() {
	if c.roundTimer != nil {
		c.roundTimer.Stop()
		c.roundTimer = nil
	}
	if c.closed || len(c.waitingRequests) == 0 {
		return
	}
	now := c.clock.Now()
	wait := min(c.waitingRequests[0].arrivedAt.Add(c.cfg.Timeout).Sub(now), c.nextRoundTimeLocked().Sub(now))
	c.roundTimer = c.clock.AfterFunc(max(wait, 0), c.onRoundTimer)
}

func (c *Checker) onRoundTimer() {
	c.mu.Lock()
	callbacks := c.onRoundTimerLocked()
	c.mu.Unlock()
	runCallbacks(callbacks)
}

func (c *Checker) onRoundTimerLocked() []func() {
	if c.closed {
		return nil
	}
	now := c.clock.Now()
	var late []quorumCheckRequest
	for len(c.waitingRequests) > 0 && now.Sub(c.waitingRequests[0].arrivedAt) >= c.cfg.Timeout {
		late = append(late, c.waitingRequests[0])
		c.waitingRequests = c.waitingRequests[1:]
	}
	if len(late) > 0 {
		testprobe.Reached(testprobe.QuorumCheckTimedOut)
	}
	callbacks := failureCallbacks(late, ErrNoQuorum)
	if len(c.waitingRequests) == 0 {
		c.waitingRequests, c.activeRounds = nil, nil
		return callbacks
	}
	// Discard the rounds whose requests have all timed out.
	c.activeRounds = slices.DeleteFunc(c.activeRounds,
		func(old *quorumCheckRound) bool { return old.lastRequestSeq < c.waitingRequests[0].seq })
	return append(callbacks, c.startRoundIfDueLocked()...)
}

func failureCallbacks(waiting []quorumCheckRequest, err error) []func() {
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

func (c *Checker) urgentQueueLimit() int { return (c.cfg.MaxQueuedRequests + 1) / 2 }

// MeasureCapacity reports the usage of the queue.
func (c *Checker) MeasureCapacity(report capacity.UsageReport) {
	c.mu.Lock()
	defer c.mu.Unlock()
	report.Observe(capacity.QuorumChecks, capacity.TopConsumer{Used: int64(len(c.waitingRequests))}, int64(c.urgentQueueLimit()))
}
