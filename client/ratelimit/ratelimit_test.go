package ratelimit_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/client/ratelimit"
	"lockstep/nodes/nodestest"
)

const limiterPath = "/rates/mail"

func TestRateIsEnforcedAtEachStep(t *testing.T) {
	const limit, window = 3, 5 * time.Second
	clienttest.InjectAtEachStep(t, func(t *testing.T, r *clienttest.FaultTrial) {
		var mu sync.Mutex
		var permits []time.Time
		take := func(ctx context.Context, c *client.Client, n int) error {
			for range n {
				if err := ratelimit.New(c, limiterPath, limit, window).Wait(ctx, 1); err != nil {
					return err
				}
				mu.Lock()
				permits = append(permits, r.Clocks().Mono.Now())
				mu.Unlock()
			}
			return nil
		}
		start := r.Clocks().Mono.Now()
		r.Run(func(ctx context.Context) {
			if err := take(ctx, r.Holder, 2); r.HolderSurvives() {
				assert.NoError(t, err)
			}
		}, func(ctx context.Context) { require.NoError(t, take(ctx, r.HealthyClient, 2*limit)) })
		for i, at := range permits {
			assert.GreaterOrEqual(t, at.Sub(start), time.Duration(i+1-limit)*window/limit, "permit %d", i)
		}
	})
}

func TestRetriedRequestIsChargedOnce(t *testing.T) {
	clienttest.InjectAtEachStep(t, func(t *testing.T, r *clienttest.FaultTrial) {
		r.Run(func(ctx context.Context) { _ = ratelimit.New(r.Holder, limiterPath, 2, time.Hour).Wait(ctx, 1) }, func(context.Context) {})
		allowed, err := ratelimit.New(r.HealthyClient, limiterPath, 2, time.Hour).Allow(t.Context(), 1)
		require.NoError(t, err)
		assert.True(t, allowed)
	})
}

func withCluster(t *testing.T, test func(*testing.T, *clienttest.Cluster, *client.Client)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, nodestest.Config{})
		cluster.AwaitLeader()
		c, _ := cluster.Connect(t)
		cluster.Sleep(time.Second) // until the client has found the leader
		test(t, cluster, c)
	})
}

func isAllowed(t *testing.T, l *ratelimit.Limiter, n int) bool {
	t.Helper()
	allowed, err := l.Allow(t.Context(), n)
	require.NoError(t, err)
	return allowed
}

func TestWaitersKeepTheirOrder(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *clienttest.Cluster, c *client.Client) {
		limiter, start := ratelimit.New(c, limiterPath, 1, 4*time.Second, ratelimit.WithBurst(3)), cluster.Clocks().Mono.Now()
		var all sync.WaitGroup
		for _, call := range []struct{ permits, second int }{{3, 0}, {3, 12}, {1, 16}, {2, 24}, {1, 28}} {
			all.Go(func() {
				assert.NoError(t, limiter.Wait(t.Context(), call.permits))
				assert.InDelta(t, call.second, cluster.Clocks().Mono.Since(start).Seconds(), 1)
			})
			synctest.Wait()
		}
		cluster.Sleep(10 * time.Second)
		assert.False(t, isAllowed(t, limiter, 1))
		all.Wait()
	})
}

func TestManyWaitersGetTheFullRate(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *clienttest.Cluster, c *client.Client) {
		limiter, start := ratelimit.New(c, limiterPath, 100, time.Second), cluster.Clocks().Mono.Now()
		var all sync.WaitGroup
		for range 400 {
			all.Go(func() { assert.NoError(t, limiter.Wait(t.Context(), 1)) })
		}
		all.Wait()
		assert.GreaterOrEqual(t, cluster.Clocks().Mono.Since(start), 3*time.Second)
		assert.Less(t, cluster.Clocks().Mono.Since(start), 4*time.Second)
	})
}

func TestWaitLeavesTimeForTheResponse(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *clienttest.Cluster, c *client.Client) {
		limiter := ratelimit.New(c, limiterPath, 1, time.Second)
		require.True(t, isAllowed(t, limiter, 1))
		ctx, cancel := context.WithTimeout(t.Context(), 1001*time.Millisecond)
		defer cancel()
		assert.ErrorIs(t, limiter.Wait(ctx, 1), client.ReasonRateLimited)
		assert.NoError(t, ctx.Err())
	})
}

func TestAbandonedWaitConsumesNoPermits(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *clienttest.Cluster, c *client.Client) {
		limiter := ratelimit.New(c, limiterPath, 2, time.Hour)
		require.True(t, isAllowed(t, limiter, 1))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		assert.ErrorIs(t, limiter.Wait(ctx, 2), client.ReasonRateLimited)
		assert.NoError(t, ctx.Err(), "a hopeless wait is denied immediately")

		ctx, cancel = context.WithCancel(t.Context())
		cluster.Clocks().Mono.AfterFunc(time.Second, cancel)
		assert.ErrorIs(t, limiter.Wait(ctx, 2), context.Canceled)
		assert.True(t, isAllowed(t, limiter, 1))
	})
}

func TestWaiterFailsAfterTheRequestTimeout(t *testing.T) {
	withCluster(t, func(t *testing.T, cluster *clienttest.Cluster, _ *client.Client) {
		c, host := cluster.Connect(t)
		limiter := ratelimit.New(c, limiterPath, 1, 10*time.Second)
		require.True(t, isAllowed(t, limiter, 1))
		waited := make(chan error, 1)
		go func() { waited <- limiter.Wait(t.Context(), 1) }()
		cluster.Sleep(time.Second)
		cluster.Net().Pause(host)
		cluster.Sleep(30 * time.Second)
		_, err := limiter.Allow(t.Context(), 1)
		assert.ErrorIs(t, err, client.ReasonCircuitOpen)
		cluster.Net().Resume(host)
		assert.ErrorIs(t, <-waited, client.ErrUnavailable)
	})
}

func TestKeysAreIndependent(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *clienttest.Cluster, c *client.Client) {
		long := strings.Repeat("a", 1<<20)
		hashed := fmt.Sprintf("lockstep-sha256:%x", sha256.Sum256([]byte(long)))
		for _, key := range []string{"", "a", "a/..", "a\x00", "\xfe", "\xff", long, long + "b", hashed} {
			limiter := ratelimit.New(c, limiterPath, 1, time.Hour).ForKey(key)
			assert.True(t, isAllowed(t, limiter, 1))
			assert.False(t, isAllowed(t, limiter, 1))
			require.NoError(t, limiter.Reset(t.Context()))
			assert.True(t, isAllowed(t, limiter, 1))
		}
	})
}

func TestTakeAllChargesAllOrNone(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *clienttest.Cluster, c *client.Client) {
		global, user := ratelimit.New(c, limiterPath, 10, time.Hour), ratelimit.New(c, limiterPath, 3, 3*time.Hour).ForKey("anna")
		result, err := ratelimit.TakeAll(t.Context(), 0, global.Cost(1), user.Cost(2))
		require.NoError(t, err)
		assert.Equal(t, ratelimit.Result{Allowed: true, Remaining: 1}, result)
		result, err = ratelimit.TakeAll(t.Context(), 0, global.Cost(1), user.Cost(2))
		require.NoError(t, err)
		assert.False(t, result.Allowed)
		assert.InDelta(t, 60, result.RetryAfter.Minutes(), 2)
		assert.True(t, isAllowed(t, global, 9))
	})
}

func TestInvalidRequestsChargeNothing(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *clienttest.Cluster, c *client.Client) {
		limiter := ratelimit.New(c, limiterPath, 5, time.Hour)
		for name, charge := range map[string]ratelimit.Charge{
			"duplicate":        limiter.Cost(1),
			"zero cost":        limiter.ForKey("a").Cost(0),
			"cost above burst": limiter.ForKey("a").Cost(6),
			"zero period":      ratelimit.New(c, "/a", 1, 0).Cost(1),
			"negative rate":    ratelimit.New(c, "/a", -1, time.Hour).Cost(1),
			"huge rate":        ratelimit.New(c, "/a", math.MaxInt, time.Hour).Cost(1),
			"binary path":      ratelimit.New(c, "/\xff", 1, time.Hour).Cost(1),
		} {
			_, err := ratelimit.TakeAll(t.Context(), 0, limiter.Cost(1), charge)
			assert.ErrorIs(t, err, client.ErrInvalid, name)
		}
		assert.True(t, isAllowed(t, limiter, 5))
	})
}
