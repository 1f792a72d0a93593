package propose_test

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/group/propose"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/replica"
)

// The test decides the outcome of each entry.
type fakeRaft struct {
	entries             chan *proposedEntry
	lastIndex           uint64
	isWaitingForNetwork atomic.Bool
}

func (r *fakeRaft) IsWaitingForNetwork() bool { return r.isWaitingForNetwork.Load() }

type proposedEntry struct {
	engine.Entry
	data     []byte
	complete func(response any, index, term uint64, err error)
}

func (r *fakeRaft) Propose(data []byte, note ...byte) *raftwire.Proposal {
	p, complete := raftwire.NewProposal()
	decoded, err := replica.DecodeEntry(0, leaderTerm, data)
	if err != nil {
		panic(err)
	}
	r.entries <- &proposedEntry{Entry: decoded, data: data, complete: complete}
	return p
}

// commit commits an entry in the given term, with a Done result for every command.
func (r *fakeRaft) commit(e *proposedEntry, inTerm uint64) {
	r.lastIndex++
	applied := &replica.AppliedEntry{Entry: e.Entry}
	for i := range e.Commands {
		applied.Outcome.Results = append(applied.Outcome.Results,
			&engine.Done{Position: engine.Position{Index: r.lastIndex, Ordinal: uint32(i + 1)}})
	}
	e.complete(applied, r.lastIndex, inTerm, nil)
}

// The test controls the term and the clock of a fakeLeader.
type fakeLeader struct {
	mu             sync.Mutex
	isDeposed      bool
	now            engine.LogTime
	lastConfirmSeq uint64
	committedSeqs  []uint64
}

func (l *fakeLeader) IsStillLeader() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.isDeposed
}

func (l *fakeLeader) Now() engine.LogTime {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.now++
	return l.now
}

func (l *fakeLeader) LastQuorumRequestSeq() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastConfirmSeq++
	return l.lastConfirmSeq
}

func (*fakeLeader) IsOperator(principal string) bool { return principal == "operator" }

func (l *fakeLeader) RecordCommit(lastConfirmSeq, _ uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.committedSeqs = append(l.committedSeqs, lastConfirmSeq)
}

func (l *fakeLeader) loseLeadership() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isDeposed = true
}

type commandOutcome struct {
	result engine.Result
	err    error
}

type outcomeWaiter chan commandOutcome

func (w outcomeWaiter) OnResult(r engine.Result) { w <- commandOutcome{result: r} }
func (w outcomeWaiter) OnFailure(err error)      { w <- commandOutcome{err: err} }

func setUpProposer(tb testing.TB, cfg propose.Config) (*propose.Proposer, *fakeRaft, *fakeLeader) {
	tb.Helper()
	return setUpWithClock(tb, cfg, clockwork.NewRealClock())
}

func setUpWithClock(tb testing.TB, cfg propose.Config, clock clockwork.Clock) (*propose.Proposer, *fakeRaft, *fakeLeader) {
	tb.Helper()
	l, o := &fakeRaft{entries: make(chan *proposedEntry, 16)}, &fakeLeader{}
	p := propose.New(cfg, l, o, leaderTerm, clock)
	tb.Cleanup(p.Close)
	return p, l, o
}

func submitTicks(tb testing.TB, p *propose.Proposer, n int) []outcomeWaiter {
	tb.Helper()
	waiters := make([]outcomeWaiter, n)
	for i := range waiters {
		waiters[i] = make(outcomeWaiter, 1)
		require.NoError(tb, p.Submit(tb.Context(), propose.Caller{Principal: "p"}, &engine.Tick{Term: uint64(i)}, waiters[i]))
	}
	return waiters
}
