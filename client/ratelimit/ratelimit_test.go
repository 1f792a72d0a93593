package ratelimit_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/client/ratelimit"
	"lockstep/nodes/nodestest"
)

const mail = "/rates/mail"

func TestTheRateHoldsAtEachStep(t *testing.T) {
	const limit, window = 3, 5 * time.Second
	clienttest.EachStep(t, func(t *testing.T, r *clienttest.Trial) {
		var mu sync.Mutex
		var permits []time.Time
		take := func(ctx context.Context, c *client.Client, n int) error {
			for range n {
				if err := ratelimit.New(c, mail, limit, window).Wait(ctx, 1); err != nil {
					return err
				}
				mu.Lock()
				permits = append(permits, r.Clocks().Mono.Now())
				mu.Unlock()
			}
			return nil
		}
		began := r.Clocks().Mono.Now()
		r.Run(func(ctx context.Context) {
			if err := take(ctx, r.Holder, 2); r.Survives() {
				assert.NoError(t, err)
			}
		}, func(ctx context.Context) { require.NoError(t, take(ctx, r.Other, 2*limit)) })
		for i, at := range permits {
			assert.GreaterOrEqual(t, at.Sub(began), time.Duration(i/limit)*window, "permit %d", i)
		}
	})
}

func TestARepeatedRequestIsChargedOnce(t *testing.T) {
	clienttest.EachStep(t, func(t *testing.T, r *clienttest.Trial) {
		r.Run(func(ctx context.Context) { _ = ratelimit.New(r.Holder, mail, 2, time.Hour).Wait(ctx, 1) }, func(context.Context) {})
		allowed, err := ratelimit.New(r.Other, mail, 2, time.Hour).Allow(t.Context(), 1)
		require.NoError(t, err)
		assert.True(t, allowed)
	})
}

func TestTheWindowSlidesAndWaitersKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, nodestest.Config{})
		cluster.Leader()
		c, _ := cluster.Connect(t)
		limiter, began := ratelimit.New(c, mail, 3, 10*time.Second), cluster.Clocks().Mono.Now()
		var all sync.WaitGroup
		for _, call := range []struct{ permits, second int }{{1, 0}, {1, 2}, {3, 12}, {1, 22}} {
			all.Go(func() {
				assert.NoError(t, limiter.Wait(t.Context(), call.permits))
				assert.Equal(t, call.second, int(cluster.Clocks().Mono.Since(began).Seconds()))
			})
			cluster.Sleep(2 * time.Second)
		}
		allowed, err := limiter.Allow(t.Context(), 1)
		assert.NoError(t, err)
		assert.False(t, allowed)
		all.Wait()
	})
}

func TestManyWaitersUnderEachDeadlockScheme(t *testing.T) {
	for _, scheme := range []client.Deadlocks{client.DeadlocksDetect, client.DeadlocksWaitDie, client.DeadlocksWoundWait} {
		synctest.Test(t, func(t *testing.T) {
			cluster := clienttest.Start(t, nodestest.Config{})
			c, _ := cluster.Connect(t)
			require.NoError(t, admin.New(c).SetRules(t.Context(), "/rates", admin.RuleDeadlocks(scheme)))
			limiter, began := ratelimit.New(c, mail, 100, time.Second), cluster.Clocks().Mono.Now()
			var all sync.WaitGroup
			for range 400 {
				all.Go(func() { assert.NoError(t, limiter.Wait(t.Context(), 1)) })
			}
			all.Wait()
			assert.GreaterOrEqual(t, cluster.Clocks().Mono.Since(began), 3*time.Second, scheme)
			assert.Less(t, cluster.Clocks().Mono.Since(began), 15*time.Second, scheme)
		})
	}
}

func TestRejections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := clienttest.Start(t, nodestest.Config{}).Connect(t)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		require.NoError(t, ratelimit.New(c, "/largest", ratelimit.MaxLimit, ratelimit.MaxWindow).Wait(ctx, 1))
		for _, call := range []struct {
			n, limit int
			window   time.Duration
			want     error
		}{
			{1, 5, time.Minute, nil},
			{1, 6, time.Minute, ratelimit.ErrOtherRate},
			{1, 5, time.Second, ratelimit.ErrOtherRate},
			{1, 1005, 59 * time.Second, ratelimit.ErrOtherRate},
			{0, 5, time.Minute, client.ErrInvalid},
			{6, 5, time.Minute, client.ErrInvalid},
			{1, 5, 0, client.ErrInvalid},
			{1, -1, time.Minute, client.ErrInvalid},
			{5, 5, time.Minute, client.ErrTimeout},
		} {
			assert.ErrorIs(t, ratelimit.New(c, mail, call.limit, call.window).Wait(ctx, call.n), call.want, "%+v", call)
		}
	})
}
