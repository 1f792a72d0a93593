package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/nodes/nodestest"
)

// partitionHost disconnects a client's host from all nodes until the network is healed.
func (c *testCluster) partitionHost(host string) {
	for _, n := range c.Names() {
		c.Net().Partition(host, n)
		c.Net().CutConnections(host, n) // nothing may remain in flight
	}
}

func lockRequestsFor(paths ...string) []client.LockRequest {
	requested := make([]client.LockRequest, len(paths))
	for i, path := range paths {
		requested[i].Path = path
	}
	return requested
}

type acquireAllResult struct {
	*client.Grants
	err error
}

func acquireAllInBackground(ctx context.Context, l *client.Locks) <-chan acquireAllResult {
	done := make(chan acquireAllResult, 1)
	go func() {
		g, err := l.Acquire(ctx)
		done <- acquireAllResult{g, err}
	}()
	return done
}

func TestMultiLockIsAllOrNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: time.Millisecond})
		mine, _ := c.connect(t)
		others, _ := c.connect(t)
		holder, waiting := mustOpenSession(t, others), mustOpenSession(t, mine)
		blocker, err := holder.Lock("/b").Acquire(t.Context())
		require.NoError(t, err)

		requested := []client.LockRequest{{Path: "/c", Permits: 2, TotalPermits: 5}, {Path: "/a"}, {Path: "/b", Mode: client.ModeShared}}
		_, err = waiting.Locks(requested).TryAcquire(t.Context())
		require.ErrorIs(t, err, client.ErrHeld)
		require.ErrorContains(t, err, "/a, /b and /c")
		done := acquireAllInBackground(t.Context(), waiting.Locks(requested, client.WithHold(time.Minute)))
		<-testClock.After(time.Second)
		free, err := holder.Lock("/c", client.WithPermits(5, 5)).Acquire(t.Context(), client.WithWait(time.Second))
		require.ErrorIs(t, err, client.ErrTimeout, "it stands in the queue of each: %v", free)
		waiters, err := others.ListWaiters(t.Context(), "/b").Collect()
		require.NoError(t, err)
		require.Len(t, waiters, 1)
		assert.Equal(t, client.ModeShared, waiters[0].Mode)
		assert.Equal(t,
			[]client.LockRequest{
				{Path: "/a", Mode: client.ModeExclusive}, {Path: "/c", Mode: client.ModePermit, Permits: 2, TotalPermits: 5},
			}, waiters[0].AdditionalLocks)

		require.NoError(t, blocker.Release(t.Context()))
		g := <-done
		require.NoError(t, g.err)
		require.Len(t, g.All(), 3)
		assert.Equal(t, g.Token("/a")+2, g.Token("/c"))
		assert.Zero(t, g.Token("/d"))
		assert.Greater(t, g.ForPath("/b").Floor(), blocker.Floor())
		assert.True(t, g.Held())
		assert.LessOrEqual(t, testClock.Until(g.HeldUntil()), time.Minute)
		require.NoError(t, g.Validate(t.Context()))
		_, err = holder.Lock("/b", client.WithMode(client.ModeShared)).TryAcquire(t.Context())
		require.NoError(t, err, "a reader beside a reader")

		held := g.Context()
		require.NoError(t, g.Release(t.Context()))
		<-held.Done()
		require.ErrorIs(t, context.Cause(held), client.ReasonReleased)
		require.ErrorIs(t, g.Validate(t.Context()), client.ReasonNotHeld)
		require.ErrorIs(t, g.Release(t.Context()), client.ReasonNotHeld)
	})
}

func TestInvalidMultiLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		cl, _ := c.connect(t)
		s := mustOpenSession(t, cl)
		many := make([]client.LockRequest, client.MaxLocksPerRequest+1)
		for i := range many {
			many[i].Path = fmt.Sprintf("/%d", i)
		}
		for name, r := range map[string]struct {
			requested []client.LockRequest
			wantErr   string
		}{
			"none":                     {nil, "specify at least one"},
			"one twice":                {lockRequestsFor("/a", "/b", "/a"), "/a is listed twice"},
			"too many":                 {many, "maximum 64"},
			"no path":                  {lockRequestsFor("/a", "b"), "must start with a slash"},
			"permits of nothing":       {[]client.LockRequest{{Path: "/a"}, {Path: "/b", Permits: 3}}, "invalid permits 3/0"},
			"a mode that there is not": {[]client.LockRequest{{Path: "/a"}, {Path: "/b", Mode: 99}}, "unknown mode 99"},
		} {
			_, err := s.Locks(r.requested).Acquire(t.Context())
			require.ErrorIs(t, err, client.ErrInvalid, name)
			assert.ErrorContains(t, err, r.wantErr, name)
		}
		locks := s.Locks(many[1:], client.WithOwner(7))
		g, err := locks.Acquire(t.Context())
		require.NoError(t, err)
		_, err = locks.Acquire(t.Context(), client.Within(g), client.Reentrant())
		require.ErrorIs(t, err, client.ReasonDeadlock, "it is not entered again")
		ended, end := context.WithCancel(t.Context())
		end()
		require.ErrorIs(t, g.Release(ended), client.ErrOutcomeUnknown)
		_, err = locks.Acquire(t.Context())
		require.NoError(t, err, "once the service has heard of the release")
	})
}

// An abandoned request must not leak locks that were granted while the client was partitioned.
func TestMultiLockCanceledTooLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: time.Millisecond})
		mine, host := c.connect(t)
		others, _ := c.connect(t)
		holder, waiting := mustOpenSession(t, others), mustOpenSession(t, mine, client.WithTTL(time.Minute))
		blocker, err := holder.Lock("/b").Acquire(t.Context())
		require.NoError(t, err)
		ctx, giveUp := context.WithCancel(t.Context())
		done := acquireAllInBackground(ctx, waiting.Locks(lockRequestsFor("/a", "/b", "/c")))
		<-testClock.After(time.Second)
		c.partitionHost(host)
		require.NoError(t, blocker.Release(t.Context()))
		<-testClock.After(time.Second)
		giveUp()
		g := <-done
		require.ErrorIs(t, g.err, client.ErrOutcomeUnknown)
		_, err = holder.Locks(lockRequestsFor("/a", "/b", "/c")).TryAcquire(t.Context())
		require.ErrorIs(t, err, client.ErrHeld)
		c.Net().HealAll()
		_, err = holder.Locks(lockRequestsFor("/a", "/b", "/c")).Acquire(t.Context(), client.WithWait(20*time.Second))
		require.NoError(t, err, "all three were released")
		require.NoError(t, waiting.End(t.Context()))
	})
}

// A caller that cancels must be told that the lock was granted even if the grant has since expired,
// because a lock delay may be in effect.
func TestCanceledAcquireReportsExpiredGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: time.Millisecond})
		mine, host := c.connect(t)
		others, _ := c.connect(t)
		holder, waiting := mustOpenSession(t, others), mustOpenSession(t, mine, client.WithTTL(time.Minute))
		for _, paths := range [][]string{{"/b"}, {"/a", "/b"}} {
			blocker, err := holder.Lock("/b").Acquire(t.Context())
			require.NoError(t, err)
			ctx, giveUp := context.WithCancel(t.Context())
			done := acquireAllInBackground(ctx, waiting.Locks(lockRequestsFor(paths...), client.WithHold(100*time.Millisecond)))
			<-testClock.After(time.Second)
			c.partitionHost(host)
			require.NoError(t, blocker.Release(t.Context()))
			<-testClock.After(time.Second)
			giveUp()
			c.Net().HealAll()
			require.ErrorIs(t, (<-done).err, client.ErrLost)
		}
	})
}

// One lock is revoked before the client receives the grants.
func TestMultiLockMissedLossEvent(t *testing.T) {
	require.NoError(t, acquireAfterMissedLoss(t), "the others are released before the caller is notified")
}

// acquireAfterMissedLoss revokes one lock in a multi-lock request before the client receives the
// grants. It returns the result of another client's subsequent attempt to acquire the locks.
func acquireAfterMissedLoss(t *testing.T) (err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: time.Millisecond})
		mine, host := c.connect(t)
		others, _ := c.connect(t)
		holder, waiting := mustOpenSession(t, others), mustOpenSession(t, mine, client.WithTTL(time.Minute))
		blocker, rejection := holder.Lock("/a").Acquire(t.Context())
		require.NoError(t, rejection)
		done := acquireAllInBackground(t.Context(), waiting.Locks(lockRequestsFor("/a", "/b", "/c")))
		<-testClock.After(time.Second)
		c.partitionHost(host)
		require.NoError(t, blocker.Release(t.Context()))
		for l, err := range others.ListLocks(t.Context(), "/b").All() {
			require.NoError(t, err)
			require.Len(t, l.Holders, 1)
			require.NoError(t, admin.InSession(holder).Break(t.Context(), "/b", l.Holders[0].Token))
		}
		c.Net().HealAll()
		g := <-done
		require.ErrorIs(t, g.err, client.ErrLost)
		_, err = holder.Locks(lockRequestsFor("/a", "/b", "/c")).TryAcquire(t.Context())
		require.NoError(t, waiting.End(t.Context()))
	})
	return err
}

func TestMultiLockPartlyRevoked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: time.Millisecond})
		cl, _ := c.connect(t)
		operator, holder := mustOpenSession(t, cl), mustOpenSession(t, cl)
		asked := make(chan string, 3)
		locks := holder.Locks(lockRequestsFor("/a", "/b"),
			client.WithYield(time.Minute, func(_ context.Context, g *client.Grant) { asked <- g.Path() }))
		err := locks.Do(t.Context(), func(ctx context.Context, g *client.Grants) error {
			_, err := admin.InSession(operator).Revoke(t.Context(), "/b", g.Token("/b")) // the revocation cancels ctx
			assert.NoError(t, err)
			<-ctx.Done()
			assert.Equal(t, "/b", <-asked)
			assert.False(t, g.Held())
			assert.True(t, g.ForPath("/a").Held(), "the other one is held on")
			assert.ErrorIs(t, g.Validate(t.Context()), client.ErrLost)
			return context.Cause(ctx)
		})
		require.ErrorIs(t, err, client.ReasonRevoked)
		var lost *client.Error
		require.True(t, errors.As(err, &lost))
		assert.Equal(t, "/b", lost.Path)
		_, err = operator.Locks(lockRequestsFor("/a", "/b")).TryAcquire(t.Context())
		require.NoError(t, err)
	})
}

func TestMultiLockAcrossLeaderChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: time.Millisecond})
		mine, _ := c.connect(t)
		others, _ := c.connect(t)
		holder, waiting := mustOpenSession(t, others), mustOpenSession(t, mine)
		blocker, err := holder.Lock("/b").Acquire(t.Context())
		require.NoError(t, err)
		done := acquireAllInBackground(t.Context(), waiting.Locks(lockRequestsFor("/a", "/b")))
		<-testClock.After(time.Second)
		c.Crash(c.AwaitLeader())
		require.NoError(t, blocker.Release(t.Context()))
		g := <-done
		require.NoError(t, g.err)
		require.NoError(t, g.Validate(t.Context()))
		require.NoError(t, g.Release(t.Context()))
	})
}
