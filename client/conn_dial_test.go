package client_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
)

type slowDialNetwork struct {
	transport.Network
	node  string
	delay time.Duration
}

func (n slowDialNetwork) Dial(ctx context.Context, address string) (transport.Conn, error) {
	if strings.HasPrefix(address, n.node+":") {
		select {
		case <-testClock.After(n.delay):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return n.Network.Dial(ctx, address)
}

func TestNewClientConnectsToAnyNodeAndMovesToTheLeader(t *testing.T) {
	for name, delay := range map[string]time.Duration{"quick leader": 0, "busy leader": time.Second, "frozen leader": time.Hour} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, nodestest.Config{})
				leader := c.AwaitLeader()
				<-testClock.After(time.Second)
				for seed := range uint64(6) {
					network, _ := c.NewClientHost("operator")
					began := testClock.Now()
					cl, err := clientext.New(t.Context(), clientapi.DefaultConfig(c.Addresses()...), clientapi.Deps{
						Network: slowDialNetwork{network, leader, delay}, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(1, seed)),
					})
					require.NoError(t, err)
					assert.Less(t, testClock.Since(began), min(delay, 300*time.Millisecond)+50*time.Millisecond)
					<-testClock.After(2 * time.Second)
					status, err := admin.New(cl).Status(t.Context(), "")
					require.NoError(t, err)
					assert.Equal(t, delay < time.Hour, status.Node == leader)
					cl.Close()
				}
			})
		})
	}
}

func TestOnlyFollowerClientsPollForLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		requests := func(node string) uint64 {
			cl, _ := c.connect(t, func(cfg *clientapi.Config) { cfg.Endpoints, cfg.PreferEndpoints = []string{c.Address(node)}, true })
			mustOpenSession(t, cl)
			before := c.Node(node).Stats().RequestCount
			<-testClock.After(25 * time.Second)
			return c.Node(node).Stats().RequestCount - before
		}
		assert.Zero(t, requests(c.AwaitLeader()))
		assert.EqualValues(t, 2, requests(c.Followers()[0]))
	})
}

func TestSlowHandshakeLeavesTimeForTheWelcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{NodeCount: 1, Latency: 100 * time.Millisecond})
		network, _ := c.NewClientHost("operator")
		began := testClock.Now()
		probe, err := network.Dial(t.Context(), c.Address("n1"))
		require.NoError(t, err)
		probe.Close("measured")
		cfg := clientapi.DefaultConfig(c.Addresses()...)
		slow := slowDialNetwork{network, "n1", cfg.DialTimeout - testClock.Since(began) - 50*time.Millisecond}
		cl, err := clientext.New(t.Context(), cfg, clientapi.Deps{Network: slow, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(1, 1))})
		require.NoError(t, err)
		cl.Close()
	})
}

func TestLocksWaitersAndWatchesShareOneConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := startCluster(t, nodestest.Config{NodeCount: 1}), t.Context()
		cl, host := c.connect(t)
		const paths = 200
		for i := range paths {
			path := fmt.Sprint("/a/", i)
			require.NoError(t, errorOnly(cl.Acquire(ctx, path)))
			collectEvents(t, cl, path)
			go func() { _, _ = cl.Acquire(ctx, path) }()
			go func() { _, _ = cl.AcquireLease(ctx, client.LeaseRequest{Path: path}, client.WithWait(time.Minute)) }()
		}
		testClock.Sleep(5 * time.Second)
		waiters, err := cl.ListWaiters(ctx, "/").Collect()
		require.NoError(t, err)
		require.Len(t, waiters, 2*paths)
		require.Equal(t, paths, c.Node("n1").Stats().Watches.OpenWatches)
		require.Equal(t, 1, c.Net().CountConnections(host, "n1"))
	})
}

// failingDialNetwork counts dials, and fails them as busy or unreachable.
type failingDialNetwork struct {
	transport.Network
	busy      atomic.Bool
	dialCount atomic.Int64
}

func (n *failingDialNetwork) Dial(context.Context, string) (transport.Conn, error) {
	n.dialCount.Add(1)
	if n.busy.Load() {
		return nil, transport.ErrBusy
	}
	return nil, transport.ErrUnreachable
}

func TestDialRateFallsOnlyWhileNodesAreBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, network := startCluster(t, nodestest.Config{NodeCount: 1}), new(failingDialNetwork)
		cfg := clientapi.DefaultConfig(c.Addresses()...)
		cfg.BackgroundConnect = true
		cl, err := clientext.New(t.Context(), cfg, clientapi.Deps{Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(1, 1))})
		require.NoError(t, err)
		defer cl.Close()
		dialsPerMinute := func(busy bool) int {
			network.busy.Store(busy)
			testClock.Sleep(20 * time.Second)
			network.dialCount.Store(0)
			testClock.Sleep(time.Minute)
			return int(network.dialCount.Load())
		}
		assert.Less(t, dialsPerMinute(true), 15)
		assert.GreaterOrEqual(t, dialsPerMinute(false), int(time.Minute/cfg.BackoffMax))
	})
}

type recoveringNetwork struct {
	transport.Network
	recoverAt time.Time
}

func (n recoveringNetwork) Dial(ctx context.Context, address string) (transport.Conn, error) {
	if testClock.Now().Before(n.recoverAt) {
		return nil, transport.ErrUnreachable
	}
	return n.Network.Dial(ctx, address)
}

func TestDialQueueOfDeadNodeDoesNotBlockRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{NodeCount: 1})
		network, _ := c.NewClientHost("operator")
		cfg := clientapi.DefaultConfig(c.Address("n1"), "dead:1")
		cfg.BackgroundConnect = true
		restarting := recoveringNetwork{network, testClock.Now().Add(time.Second)}
		deps := clientapi.Deps{Network: slowDialNetwork{restarting, "dead", time.Hour}, Clocks: c.Clocks(), LimitDials: true}
		var calls sync.WaitGroup
		for seed := range uint64(20) {
			deps.Rand = rand.New(rand.NewPCG(1, seed))
			cl, err := clientext.New(t.Context(), cfg, deps)
			require.NoError(t, err)
			calls.Go(func() {
				defer cl.Close()
				assert.NoError(t, errorOnly(cl.Value(t.Context(), "/a")))
			})
		}
		calls.Wait()
	})
}
