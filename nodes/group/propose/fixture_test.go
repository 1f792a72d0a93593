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

func (l *fakeRaft) IsWaitingForNetwork() bool { return l.isWaitingForNetwork.Load() }

type proposedEntry struct {
	engine.Entry
	data     []byte
	complete func(response any, index, term uint64, err error)
}

func (l *fakeRaft) Propose(data []byte, note ...byte) *raftwire.Proposal {
	p, complete := raftwire.NewProposal()
	decoded, err := replica.DecodeEntry(0, leaderTerm, data)
	if err != nil {
		panic(err)
	}
	l.entries <- &proposedEntry{Entry: decoded, data: data, complete: complete}
	return p
}

// commit commits an entry in the given term, with a Done result for every command.
func (l *fakeRaft) commit(e *proposedEntry, inTerm uint64) {
	l.lastIndex++
	applied := &replica.AppliedEntry{Entry: e.Entry}
	for i := range e.Commands {
		applied.Outcome.Results = append(applied.Outcome.Results, &engine.Done{Position: engine.Position{Index: l.lastIndex, Ordinal: uint32(i + 1)}})
	}
	e.complete(applied, l.lastIndex, inTerm, nil)
}

// The test controls the term and the clock of a fakeLeader.
type fakeLeader struct {
	mu             sync.Mutex
	isDeposed      bool
	now            engine.LogTime
	lastConfirmSeq uint64
	committedSeqs  []uint64
}

func (o *fakeLeader) IsStillLeader() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.isDeposed
}

func (o *fakeLeader) Now() engine.LogTime {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.now++
	return o.now
}

func (o *fakeLeader) LastQuorumRequestSeq() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lastConfirmSeq++
	return o.lastConfirmSeq
}

func (*fakeLeader) IsOperator(principal string) bool { return principal == "operator" }

func (o *fakeLeader) RecordCommit(lastConfirmSeq, _ uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.committedSeqs = append(o.committedSeqs, lastConfirmSeq)
}

func (o *fakeLeader) loseLeadership() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.isDeposed = true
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
