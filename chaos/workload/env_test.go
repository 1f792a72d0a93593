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

// testEnv is a real cluster in virtual time, with client processes that run a plan.
type testEnv struct {
	t              *testing.T
	plan           plan.Plan
	cluster        *nodestest.Cluster
	recorder       *orderedRecorder
	credentials    workload.MemoryCredentialStore
	resources      testResources
	opCounter      atomic.Uint64
	healedCh       chan struct{}
	now            func() time.Duration
	clockOverrides map[string]clocks.Clocks

	mu              sync.Mutex
	processesByName map[string]*runningClient
}

// runningClient is one incarnation of a client process.
type runningClient struct {
	cancel      context.CancelFunc
	exitErrCh   chan error
	commandCh   chan fault.ClientCommand
	network     transport.Network
	host        string
	incarnation int
	clocks      clocks.Clocks
}

// withPlanText runs do in virtual time with a cluster of three nodes.
func withPlanText(t *testing.T, text string, do func(env *testEnv)) {
	t.Helper()
	p, err := plan.Parse(text)
	require.NoError(t, err)
	withPlan(t, p, do)
}

func withPlan(t *testing.T, p plan.Plan, do func(env *testEnv)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		startTime := time.Now()                                      //nolint:forbidigo // virtual time
		now := func() time.Duration { return time.Since(startTime) } //nolint:forbidigo // virtual time
		rec := &orderedRecorder{now: now}
		env := &testEnv{
			t: t, plan: p, now: now, recorder: rec, resources: testResources{workload.NewGuardedResources(), rec},
			healedCh: make(chan struct{}), clockOverrides: map[string]clocks.Clocks{}, processesByName: map[string]*runningClient{},
			cluster: nodestest.Start(t, nodestest.Config{
				NodeCount: p.Settings.Voters, Seed: p.Seed, Latency: p.Settings.Latency, ApplySink: rec,
			}),
		}
		defer env.cluster.Stop()
		env.cluster.AwaitLeader()
		do(env)
		env.stopAllClients()
	})
}

func (w *testEnv) startClient(name string) *runningClient {
	w.mu.Lock()
	defer w.mu.Unlock()
	proc := &runningClient{exitErrCh: make(chan error, 1), commandCh: make(chan fault.ClientCommand, 8), incarnation: 1, clocks: w.cluster.Clocks()}
	if previous := w.processesByName[name]; previous != nil {
		proc.network, proc.host, proc.incarnation = previous.network, previous.host, previous.incarnation+1
	} else {
		proc.network, proc.host = w.cluster.NewClientHost("worker")
	}
	if override, ok := w.clockOverrides[name]; ok {
		proc.clocks = override
	}
	w.processesByName[name] = proc
	seed := uint64(len(name))<<32 | uint64(name[1])<<8 | uint64(proc.incarnation)
	ctx, stop := context.WithCancel(context.Background())
	proc.cancel = stop
	go func() {
		proc.exitErrCh <- workload.Run(ctx, workload.Config{
			Plan: w.plan, ClientName: name, Incarnation: proc.incarnation,
		}, workload.Deps{
			OpenClient: func(ctx context.Context, _ string) (*client.Client, error) {
				return client.New(ctx, client.DefaultConfig(w.cluster.Addresses()...), client.Deps{
					Network: proc.network, Clocks: proc.clocks, Rand: rand.New(rand.NewPCG(seed, 1)), Logger: slog.New(slog.DiscardHandler),
				})
			},
			Network: proc.network, NodeAddress: w.cluster.Address, Clocks: proc.clocks, Rand: rand.New(rand.NewPCG(seed, 2)),
			Recorder: w.recorder, Now: w.now, NextOpID: func() uint64 { return w.opCounter.Add(1) },
			Credentials: &w.credentials, WriteResource: w.resources.writeResource, Commands: proc.commandCh, HealedCh: w.healedCh,
			CrashProcess: func() {
				w.cluster.Net().Crash(proc.host)
				proc.cancel()
			},
		})
	}()
	return proc
}

// stopClient stops a client process and waits for it to exit.
func (w *testEnv) stopClient(name string) {
	proc := w.processesByName[name]
	proc.cancel()
	select {
	case err := <-proc.exitErrCh:
		proc.exitErrCh <- err
	case <-time.After(time.Minute): //nolint:forbidigo // virtual time
		w.t.Errorf("%s does not stop", name)
	}
}

func (w *testEnv) stopAllClients() {
	for name := range w.processesByName {
		w.stopClient(name)
	}
}

// healAndWait ends the safety phase and waits until all processes are done.
func (w *testEnv) healAndWait() {
	w.t.Helper()
	close(w.healedCh)
	for name, proc := range w.processesByName {
		select {
		case err := <-proc.exitErrCh:
			require.NoError(w.t, err, name)
			proc.exitErrCh <- nil
		case <-time.After(w.plan.Settings.LivenessTimeout): //nolint:forbidigo // virtual time
			w.t.Errorf("%s is not through", name)
		}
	}
}

// sleep advances virtual time.
func (w *testEnv) sleep(d time.Duration) { <-w.cluster.Clocks().Mono.After(d) }

// history waits for all goroutines to block before returning the history, because session ends are
// recorded asynchronously.
func (w *testEnv) history() *history.Log {
	synctest.Wait()
	return w.recorder.sortedHistory()
}

func (w *testEnv) historyLines() []history.Line { return w.history().Lines }

// eventsOfType returns the recorded events of one kind.
func eventsOfType[T history.Event](env *testEnv) []T {
	var found []T
	for _, l := range env.historyLines() {
		if e, ok := l.Event.(T); ok {
			found = append(found, e)
		}
	}
	return found
}

// countOutcomes counts an operation's results by outcome.
func (w *testEnv) countOutcomes(op history.Operation) map[history.Outcome]int {
	calls := map[uint64]history.Operation{}
	counts := map[history.Outcome]int{}
	for _, c := range eventsOfType[history.Call](w) {
		calls[c.Op] = c.Operation
	}
	for _, r := range eventsOfType[history.Return](w) {
		if calls[r.Op] == op {
			counts[r.Outcome]++
		}
	}
	return counts
}

func (w *testEnv) assertHistoryInvariants() {
	t := w.t
	t.Helper()
	pending, busy := map[uint64]history.Call{}, map[string]bool{}
	for _, l := range w.historyLines() {
		switch e := l.Event.(type) {
		case history.Call:
			assert.False(t, busy[e.Worker], "%s has one operation at a time: %+v", e.Worker, e)
			busy[e.Worker] = true
			assert.NotContains(t, pending, e.Op)
			pending[e.Op] = e
		case history.Return:
			c, called := pending[e.Op]
			assert.True(t, called, "%+v was never called", e)
			delete(pending, e.Op)
			busy[c.Worker] = false
		}
	}
	assert.Empty(t, pending, "what never returned")
	w.assertMutualExclusion()
	floors := map[string]uint64{}
	for _, write := range eventsOfType[history.ResourceWrite](w) {
		if write.Accepted {
			assert.Greater(t, write.Token, floors[write.Path], "%+v", write)
			floors[write.Path] = max(floors[write.Path], write.Floor)
		}
	}
}
