package client_test

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

// withPartitionableClient calls f with a client and a function that disconnects it from all nodes.
func withPartitionableClient(t *testing.T, f func(t *testing.T, c *clienttest.Cluster, cl *client.Client, cut func())) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		cl, host := c.Connect(t)
		f(t, c, cl, func() {
			for _, n := range c.Names() {
				c.Net().Partition(host, n)
			}
		})
		c.Net().HealAll()
	})
}

// Clients must find a cluster that was restored at new addresses without being restarted.
func TestClientRefreshesEndpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		network, _ := c.NewClientHost("operator")
		asked := 0
		cl, err := clientext.New(t.Context(), clientapi.DefaultConfig("gone:1"), clientapi.Deps{
			Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(7, 1)),
			LoadEndpoints: func() []string {
				asked++
				if asked == 1 {
					return nil // the file is being written
				}
				return c.Addresses()
			},
		})
		require.NoError(t, err)
		defer cl.Close()
		assert.Equal(t, 2, asked)
		_, err = cl.Acquire(t.Context(), "/a")
		require.NoError(t, err)
	})
}

// Log time stops while there is no leader, but reported durations must include the outage.
func TestHeldDurationIncludesLeaderlessTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{ConfigureNode: func(cfg *nodes.Config) { cfg.RecordWallTime = true }})
		cl, _ := c.Connect(t)
		_, err := mustOpenSession(t, cl, client.WithTTL(10*time.Minute)).Lock("/a").Acquire(t.Context())
		require.NoError(t, err)
		held := func(options ...client.ReadOption) time.Duration {
			list := cl.ListLocks(t.Context(), "/a", options...)
			locks, err := list.Collect()
			require.NoError(t, err)
			require.Len(t, locks, 1)
			read := list.ReadInfo()
			return read.WallTimeBetween(locks[0].Holders[0].GrantedAt, locks[0].Now).Round(time.Second)
		}
		testClock.Sleep(5 * time.Second)
		assert.Equal(t, 5*time.Second, held())
		for _, n := range c.Names() {
			c.Isolate(n)
		}
		testClock.Sleep(time.Minute)
		assert.Equal(t, 65*time.Second, held(client.ReadStale(client.AnyAge)))
		c.Net().HealAll()
		testClock.Sleep(5 * time.Second)
		assert.Equal(t, 70*time.Second, held())
		status, err := admin.New(cl).Status(t.Context(), "")
		require.NoError(t, err)
		assert.WithinDuration(t, c.Clocks().Wall(), status.LogWallTime, 6*time.Second)
	})
}

// Owner IDs from an expired session must not be reused in its replacement.
func TestOwnersAreNotReused(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, cut func()) {
		old, err := cl.Acquire(t.Context(), "/a")
		require.NoError(t, err)
		cut()
		testClock.Sleep(15 * time.Second)
		c.Net().HealAll()
		testClock.Sleep(5 * time.Second)
		_, err = cl.Acquire(t.Context(), "/b")
		require.NoError(t, err)
		_, err = cl.Acquire(t.Context(), "/b", client.WithOwner(old.Owner()), client.WithWait(0))
		require.ErrorIs(t, err, client.ErrHeld)
	})
}

func TestNestedDoWithTheSameOwner(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, _ *clienttest.Cluster, cl *client.Client, _ func()) {
		inner := func(context.Context, *client.Grant) error { return nil }
		require.NoError(t, cl.Do(t.Context(), "/orders", func(ctx context.Context, g *client.Grant) error {
			return cl.Do(ctx, "/orders/42", inner, client.Within(g))
		}))
	})
}

// A release timeout must not fail Do, or the caller might repeat work that has already completed.
func TestDoIgnoresReleaseTimeout(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, _ *clienttest.Cluster, cl *client.Client, cut func()) {
		require.NoError(t, cl.Do(t.Context(), "/a", func(ctx context.Context, _ *client.Grant) error {
			cut()
			testClock.Sleep(4 * time.Second)
			return ctx.Err()
		}))
	})
}

func TestDoWithSeveralLocksReportsALostOneInAnOutage(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, cut func()) {
		s, other := mustOpenSession(t, cl), c.Session(t)
		err := s.Locks(lockRequestsFor("/a", "/b")).Do(t.Context(), func(_ context.Context, g *client.Grants) error {
			assert.NoError(t, admin.InSession(other).Break(t.Context(), "/a", g.Token("/a")))
			testClock.Sleep(time.Second)
			cut()
			return nil
		})
		require.ErrorIs(t, err, client.ErrLost)
	})
}

func TestNoBreakAfterContextDone(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		g, err := cl.Acquire(t.Context(), "/a")
		require.NoError(t, err)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, admin.InSession(c.Session(t)).Break(ended, "/a", g.Token()), client.ErrUnavailable)
		testClock.Sleep(time.Second)
		assert.True(t, g.Held())
	})
}

// A request canceled by the loss of another lock must not itself report ErrLost.
func TestCanceledRequestDoesNotReportErrLost(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		s := c.Session(t)
		_, err := s.Lock("/b").Acquire(t.Context())
		require.NoError(t, err)
		err = cl.Do(t.Context(), "/a", func(ctx context.Context, g *client.Grant) error {
			go func() { _ = admin.InSession(s).Break(t.Context(), "/a", g.Token()) }()
			_, err := cl.Acquire(ctx, "/b")
			require.ErrorIs(t, err, client.ErrTimeout)
			require.ErrorIs(t, err, context.Canceled)
			require.NotErrorIs(t, err, client.ErrLost)
			assert.False(t, client.Retryable(err))
			return nil
		})
		require.ErrorIs(t, err, client.ErrLost)
	})
}

func TestClosingSessionIsReplaced(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, cut func()) {
		g, err := cl.Acquire(t.Context(), "/a")
		require.NoError(t, err)
		cut()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, g.Session().End(ctx), client.ErrOutcomeUnknown)
		c.Net().HealAll()
		next, err := cl.Acquire(t.Context(), "/b", client.WithWait(time.Minute))
		require.NoError(t, err)
		assert.NotEqual(t, g.Session().ID(), next.Session().ID())
	})
}

func TestAgentLengthIsLimited(t *testing.T) {
	cfg := clientapi.DefaultConfig("n1:1")
	cfg.Agent = strings.Repeat("a", 257)
	_, err := clientext.New(t.Context(), cfg, clientapi.Deps{Rand: rand.New(rand.NewPCG(1, 2))})
	require.ErrorContains(t, err, "Agent is too long: 257 bytes")
}

type nodeSearchCounter struct {
	slog.Handler
	count atomic.Int64
}

func (*nodeSearchCounter) Enabled(context.Context, slog.Level) bool { return true }

func (s *nodeSearchCounter) Handle(_ context.Context, r slog.Record) error {
	if r.Message == "looking for another node" {
		s.count.Add(1)
	}
	return nil
}

func TestTimeoutsAdaptToIncreasedLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: time.Millisecond})
		c.AwaitLeader()
		network, host := c.NewClientHost("operator")
		searches := &nodeSearchCounter{Handler: slog.DiscardHandler}
		cl, err := clientext.New(t.Context(), clientapi.DefaultConfig(c.Addresses()...), clientapi.Deps{
			Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(1, 2)), Logger: slog.New(searches),
		})
		require.NoError(t, err)
		mustOpenSession(t, cl)
		testClock.Sleep(15 * time.Second)
		require.Zero(t, searches.count.Load())
		for _, n := range c.Names() {
			c.Net().SetLatency(host, n, 300*time.Millisecond)
			c.Net().SetLatency(n, host, 300*time.Millisecond)
		}
		testClock.Sleep(5 * time.Minute)
		assert.LessOrEqual(t, searches.count.Load(), int64(1))
		cl.Close()
		<-testClock.After(time.Second)
	})
}
