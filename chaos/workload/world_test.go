package workload_test

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/chaos/workload"
	"lockstep/client"
	"lockstep/linearizability/history"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// world is a real cluster in virtual time, with client processes that run a plan.
type world struct {
	t       *testing.T
	plan    plan.Plan
	cluster *nodestest.Cluster
	record  *recorder
	board   workload.Memory
	guarded resources
	ops     atomic.Uint64
	healed  chan struct{}
	now     func() time.Duration
	// clocks holds per-process clock overrides.
	clocks map[string]clocks.Clocks

	mu        sync.Mutex
	processes map[string]*running
}

// running is one incarnation of a client process.
type running struct {
	stop    context.CancelFunc
	done    chan error
	orders  chan fault.ClientCommand
	network transport.Network
	host    string
	number  int
	clocks  clocks.Clocks
}

// inWorld runs do in virtual time with a cluster of three nodes.
func inWorld(t *testing.T, text string, do func(w *world)) {
	t.Helper()
	p, err := plan.Parse(text)
	require.NoError(t, err)
	playWorld(t, p, do)
}

func playWorld(t *testing.T, p plan.Plan, do func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()                                      //nolint:forbidigo // virtual time
		now := func() time.Duration { return time.Since(began) } //nolint:forbidigo // virtual time
		record := &recorder{now: now}
		w := &world{
			t: t, plan: p, now: now, record: record, guarded: resources{workload.NewGuarded(), record},
			healed: make(chan struct{}), clocks: map[string]clocks.Clocks{}, processes: map[string]*running{},
			cluster: nodestest.Start(t, nodestest.Config{
				Nodes: p.Settings.Voters, Seed: p.Seed, Latency: p.Settings.Latency, ApplySink: record,
			}),
		}
		defer w.cluster.Stop()
		w.cluster.AwaitLeader()
		do(w)
		w.haltAll()
	})
}

// start starts a client process.
func (w *world) start(name string) *running {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := &running{done: make(chan error, 1), orders: make(chan fault.ClientCommand, 8), number: 1, clocks: w.cluster.Clocks()}
	if before := w.processes[name]; before != nil {
		r.network, r.host, r.number = before.network, before.host, before.number+1
	} else {
		r.network, r.host = w.cluster.NewClientHost("worker")
	}
	if own, has := w.clocks[name]; has {
		r.clocks = own
	}
	w.processes[name] = r
	seed := uint64(len(name))<<32 | uint64(name[1])<<8 | uint64(r.number)
	ctx, stop := context.WithCancel(context.Background())
	r.stop = stop
	go func() {
		r.done <- workload.Run(ctx, workload.Config{
			Plan: w.plan, Client: name, Incarnation: r.number,
		}, workload.Deps{
			Open: func(ctx context.Context, _ string) (*client.Client, error) {
				return client.New(ctx, client.DefaultConfig(w.cluster.Addresses()...), client.Deps{
					Network: r.network, Clocks: r.clocks, Rand: rand.New(rand.NewPCG(seed, 1)), Logger: slog.New(slog.DiscardHandler),
				})
			},
			Network: r.network, Address: w.cluster.Address, Clocks: r.clocks, Rand: rand.New(rand.NewPCG(seed, 2)),
			Record: w.record, Now: w.now, NextOp: func() uint64 { return w.ops.Add(1) },
			Board: &w.board, Act: w.guarded.act, Orders: r.orders, Healed: w.healed,
			Crash: func() {
				w.cluster.Net().Crash(r.host)
				r.stop()
			},
		})
	}()
	return r
}

// halt stops a client process and waits for it to exit.
func (w *world) halt(name string) {
	r := w.processes[name]
	r.stop()
	select {
	case err := <-r.done:
		r.done <- err
	case <-time.After(time.Minute): //nolint:forbidigo // virtual time
		w.t.Errorf("%s does not stop", name)
	}
}

// haltAll stops all client processes.
func (w *world) haltAll() {
	for name := range w.processes {
		w.halt(name)
	}
}

// finish ends the safety phase and waits until all processes are done.
func (w *world) finish() {
	w.t.Helper()
	close(w.healed)
	for name, r := range w.processes {
		select {
		case err := <-r.done:
			require.NoError(w.t, err, name)
			r.done <- nil
		case <-time.After(w.plan.Settings.LivenessTimeout): //nolint:forbidigo // virtual time
			w.t.Errorf("%s is not through", name)
		}
	}
}

// pass advances virtual time.
func (w *world) pass(d time.Duration) { <-w.cluster.Clocks().Mono.After(d) }

// history waits for all goroutines to block before returning the history, because session ends are
// recorded asynchronously.
func (w *world) history() *history.Log {
	synctest.Wait()
	return w.record.history()
}

// lines returns the lines of the history.
func (w *world) lines() []history.Line { return w.history().Lines }

// of returns the recorded events of one kind.
func of[T history.Event](w *world) []T {
	var found []T
	for _, l := range w.lines() {
		if e, is := l.Event.(T); is {
			found = append(found, e)
		}
	}
	return found
}

// outcomes counts an operation's results by outcome.
func (w *world) outcomes(op history.Operation) map[history.Outcome]int {
	calls := map[uint64]history.Operation{}
	counts := map[history.Outcome]int{}
	for _, c := range of[history.Call](w) {
		calls[c.Op] = c.Operation
	}
	for _, r := range of[history.Return](w) {
		if calls[r.Op] == op {
			counts[r.Outcome]++
		}
	}
	return counts
}

// whole checks the invariants of a completed history.
func (w *world) whole() {
	t := w.t
	t.Helper()
	open, busy := map[uint64]history.Call{}, map[string]bool{}
	for _, l := range w.lines() {
		switch e := l.Event.(type) {
		case history.Call:
			assert.False(t, busy[e.Worker], "%s has one operation at a time: %+v", e.Worker, e)
			busy[e.Worker] = true
			assert.NotContains(t, open, e.Op)
			open[e.Op] = e
		case history.Return:
			c, called := open[e.Op]
			assert.True(t, called, "%+v was never called", e)
			delete(open, e.Op)
			busy[c.Worker] = false
		}
	}
	assert.Empty(t, open, "what never returned")
	w.exclusive()
	floors := map[string]uint64{}
	for _, a := range of[history.ResourceWrite](w) {
		if a.Accepted {
			assert.Greater(t, a.Token, floors[a.Path], "%+v", a)
			floors[a.Path] = max(floors[a.Path], a.Floor)
		}
	}
}
