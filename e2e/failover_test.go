//go:build unix

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// Check mutual exclusion, fencing and liveness while the leader is repeatedly killed with SIGKILL.
func TestLeaderKilledFiveTimesWhile50ClientsShare10Locks(t *testing.T) {
	testenv.SkipIfShort(t, "runs a long load")
	const clients, locks, connections, kills, minRounds = 50, 10, 5, 5, 5
	c := harness.StartCluster(t, harness.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()

	var shared [connections]*client.Client
	for i := range shared {
		shared[i] = c.NewClient(t, client.WithRequestTimeout(0))
	}
	var intervals harness.GrantIntervals
	var stopped atomic.Bool
	var finished, lost atomic.Int32
	var wg sync.WaitGroup
	for i := range clients {
		wg.Go(func() {
			w := lockWorker{
				name: fmt.Sprintf("c%d", i), client: shared[i%connections], path: fmt.Sprintf("/e2e/%d", i%locks),
				intervals: &intervals, lostLockCount: &lost,
			}
			for round := 0; round < minRounds || !stopped.Load(); round++ {
				if !assert.NoError(t, w.runRound(ctx), w.name) {
					return
				}
			}
			assert.NoError(t, w.session.End(ctx), w.name)
			finished.Add(1)
		})
	}
	for range kills {
		leader := c.WaitLeader(t)
		before := len(intervals.All())
		leader.Kill(t)
		c.WaitLeader(t)
		// Grants continue without the old leader before it is restarted.
		harness.Eventually(t, "grants under the new leader", func() bool { return len(intervals.All()) > before+locks })
		leader.Start(t)
		c.WaitCaughtUp(t, leader)
	}
	stopped.Store(true)
	wg.Wait()

	require.EqualValues(t, clients, finished.Load(), "clients that finished")
	all := intervals.All()
	require.Greater(t, len(all), clients*minRounds/2, "too few grants to show anything")
	require.NoError(t, intervals.CheckMutualExclusion())
	t.Logf("%d grants, %d of them lost, %d leaders killed", len(all), lost.Load(), kills)
}

// lockWorker is one client, with a session that repeatedly acquires one lock.
type lockWorker struct {
	name          string
	client        *client.Client
	path          string
	intervals     *harness.GrantIntervals
	lostLockCount *atomic.Int32
	session       *client.Session
}

// runRound acquires the lock, holds it briefly and releases it. If the lock or the session is lost,
// the client starts again; that is not a failure.
func (w *lockWorker) runRound(ctx context.Context) error {
	if w.session == nil {
		session, err := w.client.NewSession(ctx, client.WithLabel(w.name))
		if err != nil {
			return fmt.Errorf("new session: %w", err)
		}
		w.session = session
	}
	grant, err := w.session.Lock(w.path).Acquire(ctx)
	switch {
	case errors.Is(err, client.ErrSessionExpired):
		w.session = nil
		return w.runRound(ctx)
	case errors.Is(err, client.ErrLost):
		w.lostLockCount.Add(1)
		return nil
	case err != nil:
		return fmt.Errorf("acquire: %w", err)
	}
	if !w.intervals.HoldAndRecord(w.name, grant, time.Duration(rand.IntN(20))*time.Millisecond) {
		w.lostLockCount.Add(1)
	}
	err = grant.Release(ctx)
	switch {
	case errors.Is(err, client.ErrSessionExpired):
		w.session = nil
	case errors.Is(err, client.ReasonNotHeld), errors.Is(err, client.ErrLost):
	case err != nil:
		return fmt.Errorf("release: %w", err)
	}
	return nil
}

// TestAllNodesKilledAtOnceAndRestarted checks durability: every grant, waiter and token survives.
func TestAllNodesKilledAtOnceAndRestarted(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cl := c.NewClient(t, client.WithRequestTimeout(0))
	first, err := cl.NewSession(ctx, client.WithTTL(time.Minute), client.WithLabel("first"))
	require.NoError(t, err)
	second, err := cl.NewSession(ctx, client.WithTTL(time.Minute), client.WithLabel("second"))
	require.NoError(t, err)

	var grants []*client.Grant
	for i := range 8 {
		lock := first.Lock(fmt.Sprintf("/e2e/%d", i))
		if i%2 == 1 {
			lock = first.Lock(fmt.Sprintf("/e2e/%d", i), client.WithMode(client.ModeShared))
		}
		g, err := lock.Acquire(ctx)
		require.NoError(t, err)
		grants = append(grants, g)
	}
	again, err := first.Lock("/e2e/twice").Acquire(ctx)
	require.NoError(t, err)
	_, err = first.Lock("/e2e/twice", client.Within(again), client.Reentrant()).Acquire(ctx)
	require.NoError(t, err)
	waited := make(chan *client.Grant, 4)
	for i := range 4 {
		go func() {
			g, err := second.Lock(fmt.Sprintf("/e2e/%d", i)).Acquire(ctx)
			assert.NoError(t, err)
			waited <- g
		}()
	}
	harness.Eventually(t, "four waiters", func() bool { return len(snapshotState(t, cl).Waiters) == 4 })
	before := snapshotState(t, cl)
	last := before.LastToken

	for _, n := range c.Nodes {
		require.NoError(t, killWithoutWaiting(n))
	}
	for _, n := range c.Nodes {
		n.Process.Wait(t)
	}
	for _, n := range c.Nodes {
		n.Start(t)
	}
	c.WaitLeader(t)
	after := snapshotState(t, cl)
	require.Equal(t, before, after)

	require.True(t, again.Held() || first.State() != client.StateAlive)
	for i := range 4 {
		require.NoError(t, grants[i].Release(ctx))
	}
	for range 4 {
		select {
		case g := <-waited:
			require.NotNil(t, g)
			assert.Greater(t, g.Token(), last, "a token rises over the restart")
		case <-ctx.Done():
			require.Fail(t, "a waiter was never granted")
		}
	}
}

// With the default TTL, failover completes before clients need to print a warning.
func TestLockCommandSurvivesFailover(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "restarts nodes many times")
	c := harness.StartCluster(t, harness.Options{})
	for range 2 {
		leader := c.WaitLeader(t)
		// Kill the leader between heartbeats and restart it immediately, as a supervisor would.
		held := c.StartCLI(t, "lock", "/e2e/outlives", "--", "sh", "-c", "sleep 3; echo now; sleep 7; echo finished")
		held.WaitLineWithPrefix(t, "now")
		leader.Kill(t)
		leader.Start(t)
		code := held.Wait(t)
		require.Equal(t, 0, code, held.Output())
		require.Contains(t, held.Output(), "finished")
		c.WaitCaughtUp(t, leader)
	}
}

// The cluster tolerates one failed node, reports an outage with two, and recovers when one returns.
func TestQuorumLossAndRecovery(t *testing.T) {
	t.Parallel()
	testenv.SkipIfShort(t, "waits for timeouts")
	c := harness.StartCluster(t, harness.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cl := c.NewClient(t, client.WithRequestTimeout(3*time.Second))
	session, err := cl.NewSession(ctx, client.WithTTL(time.Minute))
	require.NoError(t, err)
	lock := session.Lock("/e2e/down")
	cycle := func() error {
		g, err := lock.Acquire(ctx)
		if err != nil {
			return err
		}
		return g.Release(ctx)
	}
	require.NoError(t, cycle())

	followers := c.Followers(c.WaitLeader(t))
	followers[0].Kill(t)
	for range 20 {
		require.NoError(t, cycle(), "with one node down")
	}
	code, out := c.RunCLI(t, "status")
	require.Equal(t, 0, code, out)
	require.Contains(t, out, "no response")
	require.Contains(t, out, "DEGRADED: 2 of 3 nodes are up")

	_, err = session.Lock("/e2e/occupied").Acquire(ctx)
	require.NoError(t, err)
	var waiting []*harness.Process
	for _, args := range [][]string{
		{"lock", "/e2e/occupied", "--", "true"}, // no limit on the wait
		{"lock", "/e2e/occupied", "--timeout", "2s", "--wait", "1h", "--", "true"},
		{"lock", "/e2e/occupied", "--timeout", "10m", "--wait", "20s", "--", "true"},
		{"acquire", "/e2e/occupied", "--ttl", "10m", "--timeout", "2s", "--wait", "1h"}, // a lease has no heartbeats
	} {
		p := c.StartCLI(t, args...)
		p.WaitLineWithPrefix(t, "lockstep: waiting for /e2e/occupied, ")
		waiting = append(waiting, p)
	}
	followers[1].Kill(t)
	for _, p := range waiting {
		require.Equal(t, 69, p.Wait(t), p.Output())
		require.Contains(t, p.Output(), "stopped waiting for /e2e/occupied: the cluster is not responding")
		require.NotContains(t, p.Output(), "release the lock", "it never had the lock")
	}
	harness.Eventually(t, "an error that says that the service is not available", func() bool {
		err := cycle()
		return errors.Is(err, client.ErrUnavailable)
	})
	harness.Eventually(t, "status to say that there is no quorum", func() bool {
		code, out := c.RunCLI(t, "status", "--timeout", "3s")
		return code == 69 && containsAll(out, "DOWN: no quorum: 1 of 3 voters are up")
	})
	code, out = c.RunCLI(t, "lock", "/e2e/other", "--timeout", "2s", "--", "true")
	require.Equal(t, 69, code, out)
	require.Contains(t, out, "no leader")
	began := time.Now()
	code, out = c.RunCLI(t, "lock", "/e2e/other", "--timeout", "2m", "--wait", "1s", "--", "true")
	require.Equal(t, 69, code, out)
	require.Less(t, time.Since(began), time.Minute, "--wait holds without a service, too")
	// Commands that don't need a quorum still work and report how stale their data is.
	code, out = c.RunCLI(t, "locks", "--timeout", "2s")
	assert.Equal(t, 69, code, out)
	assert.Contains(t, out, "--stale -1s")
	code, out = c.RunCLI(t, "locks", "--stale", "-1s", "--timeout", "3s")
	require.Equal(t, 0, code, out)

	followers[1].Start(t)
	var last error
	defer func() {
		if last != nil {
			t.Logf("the last attempt: %v", last)
		}
	}()
	harness.Eventually(t, "recovery", func() bool {
		last = cycle()
		return last == nil
	})
}
