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
func NewProposal() (p *Proposal, complete func(response any, index, term uint64, err error)) {
	p = &Proposal{done: make(chan struct{})}
	return p, p.complete
}

// Propose submits data to Raft as one entry, blocking until the main loop accepts it. The caller must
// not modify data afterward. Entries from the same goroutine are appended in order. The optional note
// is passed to ProposalInfoReceiver.SetProposalInfo.
func (r *Raft) Propose(data []byte, note ...byte) *Proposal {
	p, _ := NewProposal()
	if size := len(data) + len(note); size > r.cfg.MaxEntryBytes {
		p.complete(nil, 0, 0, fmt.Errorf("%w: %d bytes, limit %d", ErrEntryTooLarge, size, r.cfg.MaxEntryBytes))
		return p
	}
	if !r.pendingProposals.add(p, r.deps.Clocks.Mono.Now()) {
		p.complete(nil, 0, 0, fmt.Errorf("%w: %w", ErrNotLeader, ErrStopped))
		return p
	}
	future := r.raft.ApplyLog(raft.Log{Data: data, Extensions: r.encodeEntryExtensions(note)}, 0 /* no timeout */)
	setFutureShutdownCh(future, r.pendingProposals.raftStoppedCh)
	go r.awaitProposal(p, future)
	return p
}

// minNetworkWait is the shortest wait for followers that is worth the cost of smaller batches.
const minNetworkWait = time.Millisecond

// IsWaitingForNetwork reports whether all pending proposals are on the local disk but not yet committed,
// and commits spend more time waiting for followers than for that disk. Otherwise, proposing another
// entry now would only move it from one queue to another, and split the batch that is building up.
func (r *Raft) IsWaitingForNetwork() bool {
	writeTime, isWriting := r.log.writeTimes.latestWrite()
	if isWriting {
		return false
	}
	age := r.pendingProposals.oldestAge(r.deps.Clocks.Mono.Now())
	r.pendingProposals.mu.Lock()
	defer r.pendingProposals.mu.Unlock()
	return r.CommitIndex()+uint64(len(r.pendingProposals.submitTimes)) <= r.LastIndex() &&
		max(age, r.pendingProposals.lastProposalLatency) >= 2*writeTime+minNetworkWait
}

// setFutureShutdownCh makes future return when ended is closed. If Raft shuts down just as an entry
// commits, it never resolves the future. Futures have a shutdown channel for this case, but Raft
// only sets it on internal ones.
func setFutureShutdownCh(future raft.Future, ended chan struct{}) {
	if f := reflect.ValueOf(future); f.Kind() == reflect.Pointer {
		f.Elem().FieldByName("deferError").FieldByName("ShutdownCh").Set(reflect.ValueOf(ended)) // looking up the promoted field allocates
	}
}

func (r *Raft) awaitProposal(p *Proposal, future raft.ApplyFuture) {
	err := future.Error()
	result, responded := future.Response().(applyResult)
	if err == nil && !responded {
		return // no response means that the process is halting in Apply
	}
	if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		r.transferWatchdog.haltIfStuck()
	}
	r.pendingProposals.remove(p, r.deps.Clocks.Mono.Now())
	if err != nil {
		p.complete(nil, 0, 0, translateProposalError(err))
		return
	}
	p.complete(result.response, future.Index(), result.term, nil)
}

// translateProposalError maps a Raft error to ErrNotLeader if the entry is definitely not in the log, and to
// ErrUnknownOutcome otherwise.
func translateProposalError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		return ErrNotLeader
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		testprobe.Reached(testprobe.RaftProposalRejectedInTransfer)
		return fmt.Errorf("%w: leadership transfer in progress", ErrNotLeader)
	default:
		testprobe.Reached(testprobe.RaftProposalOutcomeUnknown)
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
}

func (p *Proposal) complete(response any, index, term uint64, err error) {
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

// Wait returns the result of StateMachine.Apply and the entry's index. ErrNotLeader and ErrEntryTooLarge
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

type pendingProposals struct {
	mu                  sync.Mutex
	closed              bool
	submitTimes         map[*Proposal]time.Time
	lastProposalLatency time.Duration
	raftStoppedCh       chan struct{}
}

func (p *pendingProposals) add(proposal *Proposal, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	if p.submitTimes == nil {
		p.submitTimes = make(map[*Proposal]time.Time)
	}
	p.submitTimes[proposal] = now
	return true
}

func (p *pendingProposals) remove(proposal *Proposal, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastProposalLatency = now.Sub(p.submitTimes[proposal])
	delete(p.submitTimes, proposal)
}

// oldestAge returns the age of the oldest proposal, or 0 if there is none.
func (p *pendingProposals) oldestAge(now time.Time) (longest time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, submitted := range p.submitTimes {
		longest = max(longest, now.Sub(submitted))
	}
	return longest
}

func (p *pendingProposals) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		close(p.raftStoppedCh)
	}
	p.closed = true
	for proposal := range p.submitTimes {
		proposal.complete(nil, 0, 0, fmt.Errorf("%w: %w", ErrUnknownOutcome, ErrStopped))
	}
	p.submitTimes = nil
}
