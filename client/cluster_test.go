package client_test

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/client/inspect"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes/nodestest"
)

// These tests run real nodes with Raft on an in-memory network, in virtual time.

var testClock = clockwork.NewRealClock() // uses virtual time under synctest

type testCluster struct {
	*nodestest.Cluster
	clientCount uint64
}

func startCluster(t *testing.T, cfg nodestest.Config) *testCluster {
	t.Helper()
	return &testCluster{Cluster: nodestest.Start(t, cfg)}
}

// connect starts a client process on its own host.
func (c *testCluster) connect(t *testing.T, change ...func(*clientapi.Config)) (*client.Client, string) {
	t.Helper()
	network, host := c.NewClientHost("operator")
	c.clientCount++
	cfg := clientapi.DefaultConfig(c.Addresses()...)
	cfg.TTL = clienttest.SessionTTL
	for _, f := range change {
		f(&cfg)
	}
	cl, err := clientext.New(t.Context(), cfg, clientapi.Deps{
		Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(1, c.clientCount)),
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		cl.Close()
		<-testClock.After(time.Second)
	})
	return cl, host
}

type clientOrCluster interface {
	NewSession(context.Context, ...client.SessionOption) (*client.Session, error)
	ListLocks(context.Context, string, ...client.ReadOption) *client.List[client.LockInfo]
	Watch(context.Context, string, ...client.WatchOption) iter.Seq2[client.Event, error]
}

func mustOpenSession(t *testing.T, c clientOrCluster, opts ...client.SessionOption) *client.Session {
	t.Helper()
	s, err := c.NewSession(t.Context(), opts...)
	require.NoError(t, err)
	return s
}

func TestClusterAcquireWaitRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		c1, _ := c.connect(t)
		c2, _ := c.connect(t)
		g, err := mustOpenSession(t, c1).Lock("/a").Acquire(t.Context())
		require.NoError(t, err)
		assert.True(t, g.Held())
		require.NoError(t, g.Validate(t.Context()))
		_, err = mustOpenSession(t, c2).Lock("/a").TryAcquire(t.Context())
		require.ErrorIs(t, err, client.ErrHeld)

		granted := make(chan *client.Grant, 1)
		waiter := mustOpenSession(t, c2)
		go func() {
			g, err := waiter.Lock("/a").Acquire(t.Context())
			assert.NoError(t, err)
			granted <- g
		}()
		<-testClock.After(time.Second)
		var waiting []client.WaiterInfo
		for w, err := range c1.ListWaiters(t.Context(), "/").All() {
			require.NoError(t, err)
			waiting = append(waiting, w)
		}
		require.Len(t, waiting, 1)
		assert.Equal(t, waiter.ID(), waiting[0].Session)
		require.NoError(t, g.Release(t.Context()))
		next := <-granted
		assert.Greater(t, next.Token(), g.Token())
		assert.Equal(t, g.Token(), next.Floor())
		require.ErrorIs(t, g.Validate(t.Context()), client.ReasonNotHeld)
		require.NoError(t, waiter.End(t.Context()))
	})
}

func TestClusterSurvivesLeaderCrashes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: time.Millisecond})
		c.AwaitLeader()
		cl, _ := c.connect(t, func(cfg *clientapi.Config) { cfg.Connections = 2 })
		var wg sync.WaitGroup
		const workers, rounds = 8, 30
		counted, inside := 0, 0
		var last client.Token
		for range workers {
			s := mustOpenSession(t, cl)
			wg.Go(func() {
				for range rounds {
					g, err := s.Lock("/counter").Acquire(t.Context())
					if !assert.NoError(t, err) {
						return
					}
					assert.True(t, g.Held())
					assert.Greater(t, g.Token(), last)
					last = g.Token()
					inside++
					assert.Equal(t, 1, inside, "holders")
					<-testClock.After(50 * time.Millisecond)
					inside--
					counted++
					assert.NoError(t, g.Release(t.Context()))
				}
			})
		}
		for range 5 {
			<-testClock.After(3 * time.Second)
			leader := c.AwaitLeader()
			c.Crash(leader)
			<-testClock.After(2 * time.Second)
			c.StartNode(leader)
		}
		wg.Wait()
		assert.Equal(t, workers*rounds, counted)
		for s, err := range inspect.New(cl).ListSessions(t.Context()).All() {
			require.NoError(t, err)
			assert.Equal(t, client.StateAlive, s.State, "session %d", s.Session)
			assert.Zero(t, s.Grants)
		}
	})
}

func TestClusterReportsNoQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		leader := c.AwaitLeader()
		cl, _ := c.connect(t)
		s := mustOpenSession(t, cl, client.WithTTL(time.Minute))
		var down []string
		for _, n := range c.Names() {
			if n != leader {
				c.Crash(n)
				down = append(down, n)
			}
		}
		_, err := s.Lock("/a").Acquire(t.Context())
		require.ErrorIs(t, err, client.ErrUnavailable)
		t.Log(err)
		st, err := admin.New(cl).Status(t.Context(), c.Address(leader))
		require.NoError(t, err)
		assert.False(t, st.Quorum)
		c.StartNode(down[0])
		g, err := s.Lock("/b").Acquire(t.Context())
		require.NoError(t, err)
		assert.True(t, g.Held())
		// The abandoned request is canceled as soon as possible.
		other := mustOpenSession(t, cl)
		_, err = other.Lock("/a").Acquire(t.Context(), client.WithWait(10*time.Second))
		require.NoError(t, err)
	})
}

func TestClusterSessionExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		dead, host := c.connect(t)
		living, _ := c.connect(t)
		s := mustOpenSession(t, dead)
		g, err := s.Lock("/a", client.WithLockDelay(0)).Acquire(t.Context())
		require.NoError(t, err)
		<-testClock.After(5 * time.Second)
		for _, n := range c.Names() {
			c.Net().Partition(host, n)
		}
		cut := testClock.Now()
		ctx := g.Context()
		next, err := mustOpenSession(t, living).Lock("/a").Acquire(t.Context())
		require.NoError(t, err)
		took := testClock.Since(cut)
		assert.Error(t, ctx.Err(), "validity ended before")
		assert.False(t, g.Held())
		assert.GreaterOrEqual(t, took, 8*time.Second, "TTL after the last heartbeat, which was at most TTL/5 before the cut")
		assert.LessOrEqual(t, took, 11*time.Second)
		assert.Greater(t, next.Token(), g.Token())
		c.Net().HealAll()
		<-testClock.After(5 * time.Second)
		assert.Equal(t, client.StateExpired, s.State())
	})
}

func TestClusterMaxHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: 5 * time.Millisecond})
		cl, _ := c.connect(t)
		g, err := mustOpenSession(t, cl).Lock("/a", client.WithHold(5*time.Second)).Acquire(t.Context())
		require.NoError(t, err)
		next, err := mustOpenSession(t, cl).Lock("/a", client.WithHold(5*time.Second)).Acquire(t.Context())
		require.NoError(t, err)
		assert.False(t, g.Held())
		assert.True(t, next.Held())
		left := testClock.Until(next.HeldUntil())
		assert.LessOrEqual(t, left, 4900*time.Millisecond)
		assert.Greater(t, left, 4*time.Second)
	})
}

// A watch receives every event exactly once and in order despite node failures.
func TestClusterWatchHasNoGapsAndNoDuplicates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: time.Millisecond})
		c.AwaitLeader()
		cl, host := c.connect(t)
		s := mustOpenSession(t, cl)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		started := make(chan struct{})
		const rounds = 60
		var tokens []client.Token
		watched := make(chan struct{})
		go func() {
			defer close(watched)
			var last client.Position
			for e, err := range cl.Watch(ctx, "/watched", client.WatchListing()) {
				if !assert.NoError(t, err) {
					return
				}
				if e.Kind == client.EventListing {
					close(started)
					last = e.Position
					continue
				}
				assert.Positive(t, e.Position.Compare(last), "%v after %v", e.Position, last)
				last = e.Position
				if e.Kind == client.EventGranted {
					tokens = append(tokens, e.Token)
					if len(tokens) == rounds {
						return
					}
				}
			}
		}()
		<-started
		var want []client.Token
		for i := range rounds {
			g, err := s.Lock(fmt.Sprintf("/watched/%d", i%3)).Acquire(t.Context())
			require.NoError(t, err)
			want = append(want, g.Token())
			require.NoError(t, g.Release(t.Context()))
			_, err = s.Lock("/elsewhere").TryAcquire(t.Context())
			_ = err
			switch i % 20 {
			case 7:
				for _, n := range c.Names() {
					c.Net().CutConnections(host, n)
				}
			case 15:
				leader := c.AwaitLeader()
				c.Crash(leader)
				<-testClock.After(time.Second)
				c.StartNode(leader)
			}
		}
		<-watched
		assert.Equal(t, want, tokens)
	})
}

// The leader is partitioned from its peers but not from its clients. The clients must find the new
// leader before their sessions become invalid.
func TestClusterGrantSurvivesLeaderPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: time.Millisecond})
		leader := c.AwaitLeader()
		cl, _ := c.connect(t)
		s := mustOpenSession(t, cl)
		g, err := s.Lock("/a").Acquire(t.Context())
		require.NoError(t, err)
		ctx := g.Context()
		c.Isolate(leader)
		<-testClock.After(500 * time.Millisecond)
		began := testClock.Now()
		_, err = s.Lock("/b").Acquire(t.Context())
		require.NoError(t, err)
		t.Logf("a new lock after %v", testClock.Since(began))
		assert.Less(t, testClock.Since(began), 6*time.Second)
		<-testClock.After(10 * time.Second)
		assert.NoError(t, ctx.Err(), "validity never ended")
		assert.True(t, g.Held())
		require.NoError(t, g.Validate(t.Context()))
		c.Net().HealAll()
		<-testClock.After(3 * time.Second)
	})
}

// Several owners increment a counter under a lock while connections are dropped at random. The log
// must show that each acquire took effect exactly once.
func TestClusterExactlyOnceAcrossDisconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: 2 * time.Millisecond})
		c.AwaitLeader()
		cl, host := c.connect(t, func(cfg *clientapi.Config) { cfg.Connections = 2 })
		observer, _ := c.connect(t)
		watching, stopWatching := context.WithCancel(t.Context())
		grants := make(map[client.Token]int)
		ends := make(map[client.Token]int)
		listed, watched := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(watched)
			for e, err := range observer.Watch(watching, "/counter", client.WatchListing()) {
				assert.NoError(t, err)
				switch e.Kind {
				case client.EventListing:
					close(listed)
				case client.EventGranted:
					grants[e.Token]++
				case client.EventGrantEnded:
					ends[e.Token]++
				default:
					assert.NotEqual(t, client.EventReentered, e.Kind, "an acquire took effect twice")
				}
			}
		}()
		<-listed
		var wg sync.WaitGroup
		const workers, rounds = 8, 25
		used := make(map[client.Token]bool)
		for range workers {
			s := mustOpenSession(t, cl, client.WithTTL(time.Minute))
			lock := s.Lock("/counter")
			wg.Go(func() {
				for range rounds {
					g, err := lock.Acquire(t.Context())
					if !assert.NoError(t, err) {
						return
					}
					assert.False(t, used[g.Token()])
					used[g.Token()] = true
					<-testClock.After(3 * time.Millisecond)
					assert.NoError(t, g.Release(t.Context()))
				}
			})
		}
		done := make(chan struct{})
		go func() { wg.Wait(); close(done) }()
		rng := rand.New(rand.NewPCG(5, 6))
		cuts := 0
		for running := true; running; {
			select {
			case <-done:
				running = false
			case <-testClock.After(time.Duration(rng.IntN(60)) * time.Millisecond):
				for _, n := range c.Names() {
					cuts += c.Net().CutConnections(host, n)
				}
			}
		}
		assert.Greater(t, cuts, 20)
		<-testClock.After(2 * time.Second)
		stopWatching()
		<-watched
		assert.Len(t, used, workers*rounds)
		assert.Len(t, grants, workers*rounds, "every grant was reported to a client")
		for token := range used {
			assert.Equal(t, 1, grants[token], "token %d", token)
			assert.Equal(t, 1, ends[token], "token %d", token)
		}
	})
}

func TestReplicaServesWatchesAndStaleReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		defer c.Stop()
		operator, _ := c.connect(t)
		defer operator.Close()
		_, err := admin.New(operator).AddReplica(t.Context(), "n4", "n4:1")
		require.NoError(t, err)
		c.PrepareNode(nodestest.NodeSpec{Host: "n4"})
		c.StartNode("n4")
		c.Await("the replica has joined", func() bool { return c.Node("n4").CheckReadiness() == nil })

		for name, prefers := range map[string]bool{"prefers it": true, "prefers the leader": false} {
			reader, _ := c.connect(t, func(cfg *clientapi.Config) {
				cfg.Endpoints, cfg.PreferEndpoints = []string{"n4:1"}, prefers
			})
			ctx, cancel := context.WithCancel(t.Context())
			events := make(chan client.Event, 100)
			go func() {
				defer close(events)
				for event, err := range reader.Watch(ctx, "/watched") {
					if err == nil {
						events <- event
					}
				}
			}()
			<-testClock.After(15 * time.Second) // the client looks up an unknown leader every 10s
			grant, err := operator.Acquire(t.Context(), "/watched")
			require.NoError(t, err)
			assert.Equal(t, grant.Token(), (<-events).Token, name)
			assert.Equal(t, prefers, c.Node("n4").Stats().Watches.OpenWatches > 0, name)

			list := reader.ListLocks(t.Context(), "/watched", client.ReadStale(time.Second))
			locks, err := list.Collect()
			require.NoError(t, err, name)
			assert.Len(t, locks, 1, name)
			assert.Equal(t, prefers, list.ReadInfo().Node == "n4", name)
			require.NoError(t, grant.Release(t.Context()))
			cancel()
			for range events { // until the watch has ended
			}
			reader.Close()
			<-testClock.After(time.Second) // wait for the release to replicate
		}
	})
}
