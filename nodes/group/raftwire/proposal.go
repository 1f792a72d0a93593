package raftwire

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/testprobe"
)

// Proposal is an entry that was proposed to Raft. It is safe for concurrent use.
type Proposal struct {
	done chan struct{}

	once     sync.Once
	response any
	index    uint64
	term     uint64
	err      error
}

// NewProposal returns a proposal and a function that completes it, for use in fake Raft implementations.
func NewProposal() (p *Proposal, settle func(response any, index, term uint64, err error)) {
	p = &Proposal{done: make(chan struct{})}
	return p, p.settle
}

// Propose submits data to Raft as one entry, blocking until the main loop accepts it. The caller must
// not modify data afterward. Entries from the same goroutine are appended in order. The optional note
// is passed to Timed.ProposedAt.
func (r *Raft) Propose(data []byte, note ...byte) *Proposal {
	p, _ := NewProposal()
	if size := len(data) + len(note); size > r.cfg.MaxEntry {
		p.settle(nil, 0, 0, fmt.Errorf("%w: %d bytes, limit %d", ErrTooLarge, size, r.cfg.MaxEntry))
		return p
	}
	if !r.pending.add(p, r.deps.Clocks.Mono.Now()) {
		p.settle(nil, 0, 0, fmt.Errorf("%w: %w", ErrNotLeader, ErrStopped))
		return p
	}
	future := r.raft.ApplyLog(raft.Log{Data: data, Extensions: r.extensions(note)}, 0 /* no timeout */)
	endWith(future, r.pending.ended)
	go r.await(p, future)
	return p
}

// minNetworkWait is the shortest wait for followers that is worth the cost of smaller batches.
const minNetworkWait = time.Millisecond

// IsWaitingForNetwork reports whether all pending proposals are on the local disk but not yet committed,
// and commits spend more time waiting for followers than for that disk. Otherwise, proposing another
// entry now would only move it from one queue to another, and split the batch that is building up.
func (r *Raft) IsWaitingForNetwork() bool {
	writeTime, isWriting := r.log.times.latestWrite()
	if isWriting {
		return false
	}
	age := r.pending.longestWait(r.deps.Clocks.Mono.Now())
	r.pending.mu.Lock()
	defer r.pending.mu.Unlock()
	return r.CommitIndex()+uint64(len(r.pending.all)) <= r.LastIndex() && max(age, r.pending.lastLatency) >= 2*writeTime+minNetworkWait
}

// endWith makes future return when ended is closed. If Raft shuts down just as an entry commits, it never
// resolves the future. Futures have a shutdown channel for this case, but Raft only sets it on internal ones.
func endWith(future raft.Future, ended chan struct{}) {
	if f := reflect.ValueOf(future); f.Kind() == reflect.Pointer {
		f.Elem().FieldByName("deferError").FieldByName("ShutdownCh").Set(reflect.ValueOf(ended)) // looking up the promoted field allocates
	}
}

// await completes p when the future resolves.
func (r *Raft) await(p *Proposal, future raft.ApplyFuture) {
	err := future.Error()
	answer, responded := future.Response().(applied)
	if err == nil && !responded {
		return // no response means that the process is halting in Apply
	}
	r.transfers.note(errors.Is(err, raft.ErrLeadershipTransferInProgress))
	r.pending.remove(p, r.deps.Clocks.Mono.Now())
	if err != nil {
		p.settle(nil, 0, 0, proposalError(err))
		return
	}
	p.settle(answer.response, future.Index(), answer.term, nil)
}

// proposalError maps a Raft error to ErrNotLeader if the entry is definitely not in the log, and to
// ErrUnknownOutcome otherwise.
func proposalError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		return ErrNotLeader
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		testprobe.Reached(testprobe.RaftRejectedInATransfer)
		return fmt.Errorf("%w: leadership transfer in progress", ErrNotLeader)
	default:
		testprobe.Reached(testprobe.RaftOutcomeUnknown)
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
}

func (p *Proposal) settle(response any, index, term uint64, err error) {
	p.once.Do(func() {
		p.response = response
		p.index = index
		p.term = term
		p.err = err
		close(p.done)
	})
}

// Done returns a channel that is closed when the proposal completes.
func (p *Proposal) Done() <-chan struct{} { return p.done }

// Wait returns the result of Machine.Apply and the entry's index. ErrNotLeader and ErrTooLarge
// guarantee that the entry will never be in the log, while ErrUnknownOutcome means that it may be.
// Wait can be called more than once.
func (p *Proposal) Wait() (response any, index uint64, err error) {
	<-p.done
	return p.response, p.index, p.err
}

// Term returns the entry's term in the log. It is valid once Wait has returned without an error. It
// may be later than the term in which the entry was proposed.
func (p *Proposal) Term() uint64 {
	<-p.done
	return p.term
}

// pending tracks outstanding proposals.
type pending struct {
	mu     sync.Mutex
	closed bool
	// all maps each proposal to the time it was submitted.
	all map[*Proposal]time.Time
	// lastLatency is how long the last completed proposal took.
	lastLatency time.Duration
	// ended is closed when Raft has stopped.
	ended chan struct{}
}

func (p *pending) add(one *Proposal, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	if p.all == nil {
		p.all = make(map[*Proposal]time.Time)
	}
	p.all[one] = now
	return true
}

func (p *pending) remove(one *Proposal, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastLatency = now.Sub(p.all[one])
	delete(p.all, one)
}

// longestWait returns the age of the oldest proposal, or 0 if there is none.
func (p *pending) longestWait(now time.Time) (longest time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, submitted := range p.all {
		longest = max(longest, now.Sub(submitted))
	}
	return longest
}

func (p *pending) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		close(p.ended)
	}
	p.closed = true
	for one := range p.all {
		one.settle(nil, 0, 0, fmt.Errorf("%w: %w", ErrUnknownOutcome, ErrStopped))
	}
	p.all = nil
}
