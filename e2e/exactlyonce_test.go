//go:build unix

package e2e

import (
	"context"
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

// Drop client and peer connections at random. Each reentrant acquire must increment the count by
// exactly one, no matter how often it is retried.
func TestExactlyOnceAcrossDisconnects(t *testing.T) {
	testenv.SkipIfShort(t, "runs a long load")
	const clients, minRounds, minCuts = 6, 30, 40
	c := harness.StartCluster(t, harness.Options{UseRelay: true})
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()

	var stopped atomic.Bool
	var wg sync.WaitGroup
	var counters [clients]*reentrantHolder
	for i := range counters {
		cl := c.NewClient(t, client.WithRequestTimeout(0))
		session, err := cl.NewSession(ctx, client.WithTTL(time.Minute), client.WithLabel(fmt.Sprintf("counter %d", i)))
		require.NoError(t, err)
		counters[i] = &reentrantHolder{client: cl, session: session, path: fmt.Sprintf("/e2e/count/%d", i)}
	}
	for _, k := range counters {
		wg.Go(func() {
			for k.roundCount < minRounds || !stopped.Load() {
				if !assert.NoError(t, k.runRound(ctx), k.path) {
					return
				}
			}
		})
	}
	dropRandomConnections(t, c, minCuts)
	stopped.Store(true)
	wg.Wait()

	rounds := 0
	for _, k := range counters {
		require.EqualValues(t, k.expectedCount, k.serverHoldCount(t), "acquisitions of %s after %d rounds", k.path, k.roundCount)
		for k.expectedCount > 0 {
			require.NoError(t, k.release(ctx))
		}
		require.Zero(t, k.serverHoldCount(t), "something of %s is left", k.path)
		rounds += k.roundCount
	}
	require.GreaterOrEqual(t, rounds, clients*minRounds)
	t.Logf("%d rounds of %d clients", rounds, clients)
}

// dropRandomConnections interrupts connections at least the given number of times. Some interruptions last long
// enough to cause a disconnect.
func dropRandomConnections(t *testing.T, c *harness.Cluster, minCuts int) {
	t.Helper()
	random := rand.New(rand.NewPCG(1, 0)) // fixed seed; process timing adds enough variation
	cuts := 0
	deadline := time.NewTimer(25 * time.Second)
	defer deadline.Stop()
	for running := true; running || cuts < minCuts; {
		pause := time.NewTimer(time.Duration(200+random.IntN(1200)) * time.Millisecond)
		select {
		case <-pause.C:
		case <-deadline.C:
			running = false
		}
		pause.Stop()
		victim := random.IntN(len(c.Nodes) + 1)
		for i, n := range c.Nodes {
			// Cut the flows of one node, or of all nodes.
			if victim == i || victim == len(c.Nodes) {
				cuts += c.Relay.CutFlows(n.Name, func() time.Duration {
					return 10*time.Millisecond + time.Duration(random.Int64N(int64(2490*time.Millisecond)+1))
				})
			}
		}
	}
	t.Logf("%d flows were cut", cuts)
}

// reentrantHolder acquires and releases a lock as a single owner and tracks the expected count.
type reentrantHolder struct {
	client        *client.Client
	session       *client.Session
	path          string
	grants        []*client.Grant
	expectedCount int
	roundCount    int
}

// runRound acquires three times and releases twice, so that the count reveals every command that took
// effect twice or not at all.
func (r *reentrantHolder) runRound(ctx context.Context) error {
	for range 3 {
		var outer *client.Grant
		if n := len(r.grants); n > 0 {
			outer = r.grants[n-1]
		}
		g, err := r.session.Lock(r.path, client.Within(outer), client.Reentrant()).Acquire(ctx)
		if err != nil {
			return fmt.Errorf("acquire in round %d: %w", r.roundCount, err)
		}
		r.grants = append(r.grants, g)
		r.expectedCount++
	}
	for range 2 {
		if err := r.release(ctx); err != nil {
			return fmt.Errorf("release in round %d: %w", r.roundCount, err)
		}
	}
	r.roundCount++
	return nil
}

func (r *reentrantHolder) release(ctx context.Context) error {
	last := len(r.grants) - 1
	err := r.grants[last].Release(ctx)
	if err == nil {
		r.grants = r.grants[:last]
		r.expectedCount--
	}
	return err
}

func (r *reentrantHolder) serverHoldCount(t *testing.T) uint32 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var n uint32
	for l, err := range r.client.ListLocks(ctx, r.path).All() {
		require.NoError(t, err)
		for _, h := range l.Holders {
			n += h.HoldCount
		}
	}
	return n
}
