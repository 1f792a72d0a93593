package inspect_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/client/inspect"
	"lockstep/internal/clientext"
	"lockstep/nodes/nodestest"
)

func TestSearchFindsStuckLocksWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		reader, _ := c.Connect(t)
		holder := c.Session(t, client.WithLabel("ci@Build-7[1] make"), clientext.WithHost("Build-7"))
		waiter := c.Session(t, client.WithLabel("ann@desk[2] build"), clientext.WithHost("desk"))
		for _, path := range []string{"/b", "/a", "/zz/Deploy"} {
			_, err := holder.Lock(path).Acquire(t.Context())
			require.NoError(t, err)
			c.Sleep(time.Second)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _, _ = waiter.Lock("/zz/Deploy").Acquire(ctx) }()
		c.Sleep(time.Minute)

		checkResults := func(opts ...client.ReadOption) {
			locks, err := inspect.New(reader).SearchLocks(ctx, inspect.LockSearch{Order: inspect.LocksByWaiters, Limit: 2}, opts...)
			require.NoError(t, err)
			stuck := locks.Locks[0]
			assert.Equal(t, []any{"/zz/Deploy", "/b", uint64(3), true}, []any{stuck.Path, locks.Locks[1].Path, locks.Total, locks.ReadInfo.More})
			assert.Equal(t, waiter.ID(), stuck.WaitingSession)
			assert.InDelta(t, 1, stuck.WaitingSince.Sub(stuck.Holders[0].GrantedAt).Seconds(), 0.1)
			assert.Equal(t, stuck.Now, locks.ReadInfo.Now)
			assert.Len(t, locks.Sessions, 2)

			sessions, err := inspect.New(reader).SearchSessions(ctx, inspect.SessionSearch{Host: "build"}, opts...)
			require.NoError(t, err)
			assert.Equal(t, []any{holder.ID(), uint64(1)}, []any{sessions.Sessions[0].Session, sessions.Total})

			graph, err := inspect.New(reader).WaitGraph(ctx, "/zz", 0, opts...)
			require.NoError(t, err)
			require.Len(t, graph.Roots, 1)
			assert.Equal(t, holder.ID(), graph.Roots[0].Holders[0].Session)
			assert.Equal(t, waiter.ID(), graph.Roots[0].Requests[0].Waiter.Session)
			assert.Len(t, graph.Sessions, 2)
		}
		checkResults()
		for _, s := range []inspect.LockSearch{
			{Skip: 10_001}, {Limit: -1}, {Order: 99}, {Order: inspect.LocksByAge, AfterPath: "/a"}, {Path: strings.Repeat("x", 513)}, {Host: "\xff"},
		} {
			_, err := inspect.New(reader).SearchLocks(ctx, s)
			require.ErrorIs(t, err, client.ErrInvalid, "%+v", s)
		}
		c.Crash(c.Names()[0])
		c.Crash(c.Names()[1])
		c.Sleep(time.Minute)
		checkResults(client.ReadStale(client.AnyAge))
	})
}

func TestNonWaitingCallersAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		poller, _ := c.Connect(t)
		g, err := c.Session(t).Lock("/job").Acquire(t.Context())
		require.NoError(t, err)
		several := c.Session(t).Locks([]client.LockRequest{{Path: "/free", Mode: client.ModeShared}, {Path: "/job", Mode: client.ModeShared}})
		c.Sleep(time.Minute) // let clients switch to the leader first, so that retries are not counted
		leader := c.Node(c.AwaitLeader())
		assert.Zero(t, leader.BlockingAges())
		for range 10 {
			_, err = several.TryAcquire(t.Context())
			require.ErrorIs(t, err, client.ErrHeld)
			_, err = poller.AcquireLease(t.Context(), client.LeaseRequest{Path: "/job", TTL: time.Minute}, client.WithWait(0))
			require.ErrorIs(t, err, client.ErrHeld)
			c.Sleep(3 * time.Second)
		}
		x, err := inspect.New(poller).Explain(t.Context(), "/job", 1)
		require.NoError(t, err)
		assert.EqualValues(t, 20, x.Lock.Attempts.Rejected)
		graph, err := inspect.New(poller).WaitGraph(t.Context(), "/", 0)
		require.NoError(t, err)
		require.Len(t, graph.Roots, 1)
		assert.Equal(t, x.Lock.Attempts, graph.Roots[0].Attempts)
		blocked := leader.BlockingAges()
		require.Len(t, blocked.GrantAges, 1)
		assert.Equal(t, "/job", blocked.GrantAges[0].Path)
		assert.InDelta(t, 30, blocked.WaitAges[0].Age.Seconds(), 2)
		assert.InDelta(t, 90, blocked.GrantAges[0].Age.Seconds(), 2)

		c.Sleep(20 * time.Second)
		assert.Zero(t, leader.BlockingAges(), "no more attempts are pending")

		_, err = several.TryAcquire(t.Context())
		require.ErrorIs(t, err, client.ErrHeld)
		require.NoError(t, g.Release(t.Context()))
		_, err = several.TryAcquire(t.Context())
		require.NoError(t, err)
		x, err = inspect.New(poller).Explain(t.Context(), "/job", 1)
		require.NoError(t, err)
		assert.EqualValues(t, 1, x.Lock.Attempts.Granted)
	})
}
