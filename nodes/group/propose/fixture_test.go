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

// log is a fake Raft. The test decides the outcome of each entry.
type log struct {
	entries chan *entry
	index   uint64
	// isDistant is returned by IsWaitingForNetwork.
	isDistant atomic.Bool
}

func (l *log) IsWaitingForNetwork() bool { return l.isDistant.Load() }

type entry struct {
	engine.Entry
	data   []byte
	settle func(response any, index, term uint64, err error)
}

func (l *log) Propose(data []byte, note ...byte) *raftwire.Proposal {
	p, settle := raftwire.NewProposal()
	decoded, err := replica.DecodeEntry(0, term, data)
	if err != nil {
		panic(err)
	}
	l.entries <- &entry{Entry: decoded, data: data, settle: settle}
	return p
}

// commit commits an entry in the given term, with a Done result for every command.
func (l *log) commit(e *entry, inTerm uint64) {
	l.index++
	applied := &replica.Applied{Entry: e.Entry}
	for i := range e.Commands {
		applied.Outcome.Results = append(applied.Outcome.Results, &engine.Done{Position: engine.Position{Index: l.index, Ordinal: uint32(i + 1)}})
	}
	e.settle(applied, l.index, inTerm, nil)
}

// tracker is a fake Tracker whose term and clock are controlled by the test.
type tracker struct {
	mu          sync.Mutex
	over        bool
	now         engine.LogTime
	lastRequest uint64
	committed   []uint64
}

func (o *tracker) Valid() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.over
}

func (o *tracker) Now() engine.LogTime {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.now++
	return o.now
}

func (o *tracker) LastRequest() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lastRequest++
	return o.lastRequest
}

func (*tracker) Operator(principal string) bool { return principal == "operator" }

func (o *tracker) Committed(lastRequest, _ uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.committed = append(o.committed, lastRequest)
}

func (o *tracker) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.over = true
}

// response is the outcome of a command.
type response struct {
	result engine.Result
	err    error
}

type waiter chan response

func (w waiter) Decided(r engine.Result) { w <- response{result: r} }
func (w waiter) Failed(err error)        { w <- response{err: err} }

func setUp(tb testing.TB, cfg propose.Config) (*propose.Proposer, *log, *tracker) {
	tb.Helper()
	return setUpOn(tb, cfg, clockwork.NewRealClock())
}

func setUpOn(tb testing.TB, cfg propose.Config, clock clockwork.Clock) (*propose.Proposer, *log, *tracker) {
	tb.Helper()
	l, o := &log{entries: make(chan *entry, 16)}, &tracker{}
	p := propose.New(cfg, l, o, term, clock)
	tb.Cleanup(p.Close)
	return p, l, o
}

func submit(tb testing.TB, p *propose.Proposer, n int) []waiter {
	tb.Helper()
	waiters := make([]waiter, n)
	for i := range waiters {
		waiters[i] = make(waiter, 1)
		require.NoError(tb, p.Submit(tb.Context(), propose.Caller{Principal: "p"}, &engine.Tick{Term: uint64(i)}, waiters[i]))
	}
	return waiters
}
