package client_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/internal/clientapi"
	"lockstep/nodes/nodestest"
)

func TestCallsOfOneClientExcludeEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		cl, _ := c.Connect(t)
		inside, most := 0, 0
		var mu sync.Mutex
		count := func(n int) {
			mu.Lock()
			defer mu.Unlock()
			inside += n
			most = max(most, inside)
		}
		var all sync.WaitGroup
		for range 5 {
			all.Go(func() {
				assert.NoError(t, cl.Do(t.Context(), "/orders/42", func(ctx context.Context, g *client.Grant) error {
					count(1)
					defer count(-1)
					<-c.Clocks().Mono.After(100 * time.Millisecond)
					assert.NotZero(t, g.Token())
					return ctx.Err()
				}))
			})
		}
		all.Wait()
		assert.Equal(t, 1, most)
	})
}

func TestClientReplacesASessionThatExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		cl, host := c.Connect(t)
		first, err := cl.Acquire(t.Context(), "/a", client.WithMode(client.ModeShared))
		require.NoError(t, err)
		for _, n := range c.Names() {
			c.Net().Partition(host, n)
		}
		<-first.Context().Done()
		<-c.Clocks().Mono.After(15 * time.Second)
		c.Net().HealAll()
		second, err := cl.Acquire(t.Context(), "/a")
		require.NoError(t, err, "a new session takes the place of the expired one")
		assert.Greater(t, second.Token(), first.Token())
		_, err = cl.Acquire(t.Context(), "/a", client.WithWait(0))
		require.ErrorIs(t, err, client.ErrHeld)
	})
}

func TestCloseReleasesLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		one, _ := c.Connect(t)
		other, _ := c.Connect(t)
		_, err := one.Acquire(t.Context(), "/a")
		require.NoError(t, err)
		require.NoError(t, one.Close())
		began := c.Clocks().Mono.Now()
		_, err = other.Acquire(t.Context(), "/a")
		require.NoError(t, err)
		assert.Less(t, c.Clocks().Mono.Since(began), time.Second, "must not wait for the TTL")
		_, err = one.Acquire(t.Context(), "/b")
		require.ErrorIs(t, err, client.ReasonClosed)
	})
}

// Do reports the lost lock even if fn stops cleanly when its context is canceled.
func TestDoReportsALostLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		cl, _ := c.Connect(t)
		for _, result := range []error{nil, context.Canceled} {
			err := cl.Do(t.Context(), "/a", func(ctx context.Context, _ *client.Grant) error {
				<-ctx.Done()
				return result
			}, client.WithHold(time.Second))
			require.ErrorIs(t, err, client.ErrLost)
		}
		err := cl.Do(t.Context(), "/a", func(ctx context.Context, g *client.Grant) error { return g.Release(ctx) })
		require.ErrorIs(t, err, client.ReasonNotHeld, "released twice, and not an unknown outcome")
		assert.False(t, client.Retryable(err))
	})
}

func TestDefaultTTLAndStopMargin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		for ttl, want := range map[time.Duration][2]time.Duration{
			0: {30 * time.Second, 4 * time.Second}, time.Minute: {time.Minute, 24 * time.Second},
		} {
			cl, _ := c.connect(t, func(cfg *clientapi.Config) { cfg.TTL = ttl })
			require.NoError(t, cl.Do(t.Context(), "/a", func(_ context.Context, g *client.Grant) error {
				assert.Equal(t, want, [2]time.Duration{g.Session().TTL(), g.Session().Grace()})
				return nil
			}))
		}
	})
}
