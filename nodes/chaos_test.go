package nodes_test

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/engine"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

const (
	chaosSessionTTL  = 4 * time.Second
	chaosFaultCount  = 40
	chaosWorkerCount = 6
	chaosPathCount   = 3
)

// TestChaos has real clients contend for a few locks in virtual time while nodes crash, stop, restart
// and get partitioned. It checks that no two clients ever consider the same lock valid, that tokens
// increase, that all clients make progress once the faults stop, and that all nodes converge.
// NODES_CHAOS_SEEDS sets the number of runs, and NODES_CHAOS_SEED selects a single one.
func TestChaos(t *testing.T) {
	first, last := uint64(1), uint64(4)
	if n, err := strconv.ParseUint(os.Getenv("NODES_CHAOS_SEEDS"), 10, 64); err == nil {
		last = n
	}
	if n, err := strconv.ParseUint(os.Getenv("NODES_CHAOS_SEED"), 10, 64); err == nil {
		first, last = n, n
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runChaos(t, seed) })
		})
	}
}

// exclusionChecker tracks which grants each client considers valid.
type exclusionChecker struct {
	t *testing.T

	mu                sync.Mutex
	validGrantsByPath map[string][]*client.Grant
	lastTokenByPath   map[string]client.Token
	seenTokens        map[client.Token]bool
	grantCount        int
}

func (c *exclusionChecker) lastToken(path string) client.Token {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastTokenByPath[path]
}

// checkGrant checks a new grant. floor is the lock's last token when Acquire was called.
func (c *exclusionChecker) checkGrant(g *client.Grant, floor client.Token) {
	c.mu.Lock()
	defer c.mu.Unlock()
	path := g.Path()
	var valid []*client.Grant
	for _, other := range c.validGrantsByPath[path] {
		if other.Held() {
			valid = append(valid, other)
		}
	}
	if g.Held() && len(valid) > 0 {
		c.t.Errorf("%s is considered by valid %v and %v", path, valid, g)
	}
	c.validGrantsByPath[path] = append(valid, g)
	if g.Token() <= floor || c.seenTokens[g.Token()] {
		c.t.Errorf("%s: token %d after %d", path, g.Token(), floor)
	}
	c.seenTokens[g.Token()] = true
	c.lastTokenByPath[path] = max(c.lastTokenByPath[path], g.Token())
	c.grantCount++
}

func (c *exclusionChecker) grantsSeen() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.grantCount
}

func runChaos(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 1))
	c := nodestest.Start(t, nodestest.Config{
		NodeCount: 3 + 2*random.IntN(2), Seed: seed, Latency: time.Duration(random.IntN(5)) * time.Millisecond,
		ConfigureNode: func(cfg *nodes.Config) {
			cfg.SnapshotThreshold, cfg.TrailingLogs, cfg.SnapshotInterval = 50, 20, 2*time.Second
		},
	})
	defer c.Stop()
	c.AwaitLeader()
	w := &exclusionChecker{
		t: t, validGrantsByPath: map[string][]*client.Grant{}, lastTokenByPath: map[string]client.Token{}, seenTokens: map[client.Token]bool{},
	}
	ctx, stop := context.WithCancel(context.Background())
	var workers sync.WaitGroup
	var hosts []string
	for i := range chaosWorkerCount {
		network, host := c.NewClientHost("worker")
		hosts = append(hosts, host)
		cl, err := clientext.New(ctx, clientapi.DefaultConfig(c.Addresses()...), clientapi.Deps{
			Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(seed, uint64(100+i))),
			Logger: slog.New(slog.DiscardHandler),
		})
		require.NoError(t, err)
		workers.Go(func() {
			defer cl.Close()
			runChaosWorker(ctx, c, cl, w, rand.New(rand.NewPCG(seed, uint64(200+i))))
		})
	}
	for range chaosFaultCount {
		injectRandomFault(c, random, hosts)
		sleep(c, time.Duration(random.IntN(2500))*time.Millisecond)
	}
	healCluster(c)
	before := w.grantsSeen()
	sleep(c, 20*time.Second)
	assert.Greater(t, w.grantsSeen()-before, chaosWorkerCount, "no progress after healing")
	stop()
	workers.Wait()
	sleep(c, 2*chaosSessionTTL) // wait for all sessions to expire and the log to become idle
	requireReplicasConverge(t, c)
	t.Logf("seed %d: %d grants", seed, w.grantsSeen())
}

// runChaosWorker acquires and releases locks until ctx is canceled, replacing its session if it expires.
func runChaosWorker(ctx context.Context, c *nodestest.Cluster, cl *client.Client, w *exclusionChecker, random *rand.Rand) {
	var session *client.Session
	for ctx.Err() == nil {
		if session == nil || session.State() == client.StateExpired {
			var err error
			session, err = cl.NewSession(ctx, client.WithTTL(chaosSessionTTL))
			if err != nil {
				sleep(c, 50*time.Millisecond)
				continue
			}
		}
		path := fmt.Sprintf("/chaos/%d", random.IntN(chaosPathCount))
		floor := w.lastToken(path)
		var options []client.LockOption
		if random.IntN(4) == 0 {
			options = append(options, client.WithHold(time.Duration(1+random.IntN(2000))*time.Millisecond))
		}
		if random.IntN(4) == 0 {
			options = append(options, client.WithLockDelay(300*time.Millisecond))
		}
		g, err := session.Lock(path, options...).Acquire(ctx, client.WithWait(time.Duration(1+random.IntN(5))*time.Second))
		if err != nil {
			sleep(c, 10*time.Millisecond)
			continue
		}
		w.checkGrant(g, floor)
		until := c.Clocks().Mono.Now().Add(time.Duration(random.IntN(300)) * time.Millisecond)
		if random.IntN(6) == 0 {
			until = until.Add(2 * chaosSessionTTL) // longer than a grant remains valid when the cluster is unreachable
		}
		for g.Held() && c.Clocks().Mono.Now().Before(until) && ctx.Err() == nil {
			sleep(c, 10*time.Millisecond)
		}
		release, cancel := context.WithTimeout(ctx, 30*time.Second)
		_ = g.Release(release) // the next grant shows whether it succeeded
		cancel()
	}
}

// injectRandomFault injects one random fault, or heals the network.
func injectRandomFault(c *nodestest.Cluster, random *rand.Rand, hosts []string) {
	names := c.Names()
	node, other := names[random.IntN(len(names))], names[random.IntN(len(names))]
	host := hosts[random.IntN(len(hosts))]
	switch random.IntN(11) {
	case 0:
		if leader := c.CurrentLeader(); leader != "" {
			c.Crash(leader)
		}
	case 1:
		c.Crash(node)
	case 2:
		c.Shutdown(node)
	case 3, 4:
		if c.Node(node) == nil {
			c.StartNode(node)
		}
	case 5:
		if leader := c.CurrentLeader(); leader != "" {
			c.Isolate(leader)
		}
	case 6:
		c.Net().PartitionOneWay(node, other)
	case 7:
		c.Net().Partition(host, node)
	case 8, 9:
		// Partition a client from all nodes, and sometimes crash the leader too.
		for _, name := range names {
			c.Net().PartitionOneWay(host, name)
			if random.IntN(2) == 0 {
				c.Net().PartitionOneWay(name, host)
			}
		}
		if leader := c.CurrentLeader(); leader != "" && random.IntN(2) == 0 {
			c.Crash(leader)
		}
	case 10:
		c.Net().HealAll()
	}
}

func healCluster(c *nodestest.Cluster) {
	c.Net().HealAll()
	for _, name := range c.Names() {
		if c.Node(name) == nil {
			c.StartNode(name)
		}
	}
	c.AwaitLeader()
}

// requireReplicasConverge waits until all nodes have applied the same entries, and compares their states.
func requireReplicasConverge(t *testing.T, c *nodestest.Cluster) {
	t.Helper()
	c.Await("all nodes to come to one index", func() bool {
		index := c.Node(c.Names()[0]).Stats().AppliedIndex
		for _, name := range c.Names() {
			if c.Node(name).Stats().AppliedIndex != index {
				return false
			}
		}
		return true
	})
	digests := map[uint64][]string{}
	for _, name := range c.Names() {
		c.Node(name).Replica().WithReadLock(func(e *engine.Engine) {
			digests[e.Digest()] = append(digests[e.Digest()], name)
			assert.NoError(t, e.CheckInvariants(), name)
			assert.Zero(t, e.Counts().Sessions, "%s: sessions of clients that have gone", name)
		})
	}
	assert.Len(t, digests, 1, "%v", digests)
}
