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
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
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

func (te *testEnv) startClient(name string) *runningClient {
	te.mu.Lock()
	defer te.mu.Unlock()
	proc := &runningClient{
		exitErrCh: make(chan error, 1), commandCh: make(chan fault.ClientCommand, 8), incarnation: 1, clocks: te.cluster.Clocks(),
	}
	if previous := te.processesByName[name]; previous != nil {
		proc.network, proc.host, proc.incarnation = previous.network, previous.host, previous.incarnation+1
	} else {
		proc.network, proc.host = te.cluster.NewClientHost("worker")
	}
	if override, ok := te.clockOverrides[name]; ok {
		proc.clocks = override
	}
	te.processesByName[name] = proc
	seed := uint64(len(name))<<32 | uint64(name[1])<<8 | uint64(proc.incarnation)
	ctx, stop := context.WithCancel(context.Background())
	proc.cancel = stop
	go func() {
		proc.exitErrCh <- workload.Run(ctx, workload.Config{
			Plan: te.plan, ClientName: name, Incarnation: proc.incarnation,
		}, workload.Deps{
			OpenClient: func(ctx context.Context, _ string) (*client.Client, error) {
				return clientext.New(ctx, clientapi.DefaultConfig(te.cluster.Addresses()...), clientapi.Deps{
					Network: proc.network, Clocks: proc.clocks, Rand: rand.New(rand.NewPCG(seed, 1)), Logger: slog.New(slog.DiscardHandler),
				})
			},
			Network: proc.network, NodeAddress: te.cluster.Address, Clocks: proc.clocks, Rand: rand.New(rand.NewPCG(seed, 2)),
			Recorder: te.recorder, Now: te.now, NextOpID: func() uint64 { return te.opCounter.Add(1) },
			Credentials: &te.credentials, WriteResource: te.resources.writeResource, Commands: proc.commandCh, HealedCh: te.healedCh,
			CrashProcess: func() {
				te.cluster.Net().Crash(proc.host)
				proc.cancel()
			},
		})
	}()
	return proc
}

// stopClient stops a client process and waits for it to exit.
func (te *testEnv) stopClient(name string) {
	proc := te.processesByName[name]
	proc.cancel()
	select {
	case err := <-proc.exitErrCh:
		proc.exitErrCh <- err
	case <-time.After(time.Minute): //nolint:forbidigo // virtual time
		te.t.Errorf("%s does not stop", name)
	}
}

func (te *testEnv) stopAllClients() {
	for name := range te.processesByName {
		te.stopClient(name)
	}
}

// healAndWait ends the safety phase and waits until all processes are done.
func (te *testEnv) healAndWait() {
	te.t.Helper()
	close(te.healedCh)
	for name, proc := range te.processesByName {
		select {
		case err := <-proc.exitErrCh:
			require.NoError(te.t, err, name)
			proc.exitErrCh <- nil
		case <-time.After(te.plan.Settings.LivenessTimeout): //nolint:forbidigo // virtual time
			te.t.Errorf("%s is not through", name)
		}
	}
}

// sleep advances virtual time.
func (te *testEnv) sleep(d time.Duration) { <-te.cluster.Clocks().Mono.After(d) }

// history waits for all goroutines to block before returning the history, because session ends are
// recorded asynchronously.
func (te *testEnv) history() *history.Log {
	synctest.Wait()
	return te.recorder.sortedHistory()
}

func (te *testEnv) historyLines() []history.Line { return te.history().Lines }

func eventsOfType[T history.Event](env *testEnv) []T {
	var found []T
	for _, l := range env.historyLines() {
		if e, ok := l.Event.(T); ok {
			found = append(found, e)
		}
	}
	return found
}

func (te *testEnv) countOutcomes(op history.Operation) map[history.Outcome]int {
	calls := map[uint64]history.Operation{}
	counts := map[history.Outcome]int{}
	for _, c := range eventsOfType[history.Call](te) {
		calls[c.Op] = c.Operation
	}
	for _, r := range eventsOfType[history.Return](te) {
		if calls[r.Op] == op {
			counts[r.Outcome]++
		}
	}
	return counts
}

func (te *testEnv) assertHistoryInvariants() {
	t := te.t
	t.Helper()
	pending, busy := map[uint64]history.Call{}, map[string]bool{}
	for _, l := range te.historyLines() {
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
	te.assertMutualExclusion()
	floors := map[string]uint64{}
	for _, write := range eventsOfType[history.ResourceWrite](te) {
		if write.Accepted {
			assert.Greater(t, write.Token, floors[write.Path], "%+v", write)
			floors[write.Path] = max(floors[write.Path], write.Floor)
		}
	}
}
