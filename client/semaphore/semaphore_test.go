package semaphore_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/client/semaphore"
	"lockstep/nodes/nodestest"
)

func TestPermitLimitIsEnforced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		const permits = 5
		var mu sync.Mutex
		held, maxHeld := uint32(0), uint32(0)
		addHeld := func(n uint32) {
			mu.Lock()
			defer mu.Unlock()
			held += n // a release passes the two's complement
			maxHeld = max(maxHeld, held)
			assert.LessOrEqual(t, held, uint32(permits))
		}
		var all sync.WaitGroup
		for range 3 {
			s := semaphore.New(c.Session(t), "/pool", permits)
			for n := range uint32(permits) {
				all.Go(func() {
					assert.NoError(t, s.Do(t.Context(), n+1, func(context.Context, *client.Grant) error {
						addHeld(n + 1)
						<-c.Clocks().Mono.After(100 * time.Millisecond)
						addHeld(-(n + 1))
						return nil
					}))
				})
			}
		}
		all.Wait()
		assert.EqualValues(t, permits, maxHeld)
	})
}

func TestSessionExpiryReleasesPermits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		victim, host := c.Connect(t)
		session, err := victim.NewSession(t.Context())
		require.NoError(t, err)
		g, err := semaphore.New(session, "/pool", 3).Acquire(t.Context(), 2)
		require.NoError(t, err)
		others := semaphore.New(c.Session(t), "/pool", 3)
		small, err := others.TryAcquire(t.Context(), 1)
		require.NoError(t, err)
		_, err = others.TryAcquire(t.Context(), 1)
		require.ErrorIs(t, err, client.ErrHeld)
		for _, n := range c.Names() {
			c.Net().Partition(host, n)
		}
		_, err = others.Acquire(t.Context(), 2)
		require.NoError(t, err)
		assert.False(t, g.Held(), "a partitioned holder knows that it must stop")
		require.NoError(t, small.Release(t.Context()))
		c.Net().HealAll()
	})
}

func TestInvalidPermits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		s := c.Session(t)
		_, err := semaphore.New(s, "/pool", 3).Acquire(t.Context(), 4)
		require.ErrorIs(t, err, client.ErrInvalid)
		_, err = semaphore.New(s, "/pool", 3).Acquire(t.Context(), 1)
		require.NoError(t, err)
		_, err = semaphore.New(s, "/pool", 4).TryAcquire(t.Context(), 1)
		require.ErrorIs(t, err, client.ReasonPermitsMismatch, "all must agree on how many there are")
	})
}

// Allow at most two concurrent downloads across all machines.
func Example() {
	ctx := context.Background()
	session := clienttest.Start(clienttest.ExampleTB{}, nodestest.Config{}).Session(clienttest.ExampleTB{}) // normally client.Open
	defer session.End(ctx)
	downloads := semaphore.New(session, "/downloads", 2)

	err := downloads.Do(ctx, 1, func(context.Context, *client.Grant) error {
		_, err := downloads.TryAcquire(ctx, 2)
		fmt.Println(err != nil)
		return nil
	})
	fmt.Println(err)
	// Output:
	// true
	// <nil>
}
