package rwlock_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/client/rwlock"
	"lockstep/nodes/nodestest"
)

func TestSharedReadExclusiveWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		var mu sync.Mutex
		readers, writers, maxReaders := 0, 0, 0
		enter := func(r, w int) {
			mu.Lock()
			defer mu.Unlock()
			readers, writers = readers+r, writers+w
			maxReaders = max(maxReaders, readers)
			assert.True(t, writers == 0 || writers == 1 && readers == 0, "%d readers, %d writers", readers, writers)
		}
		var all sync.WaitGroup
		for range 4 {
			rw := rwlock.New(c.Session(t), "/table")
			for i := range 5 {
				all.Go(func() {
					do, r, w := rw.Read, 1, 0
					if i == 0 {
						do, r, w = rw.Write, 0, 1
					}
					assert.NoError(t, do(t.Context(), func(context.Context, *client.Grant) error {
						enter(r, w)
						<-c.Clocks().Mono.After(100 * time.Millisecond)
						enter(-r, -w)
						return nil
					}))
				})
			}
		}
		all.Wait()
		assert.Greater(t, maxReaders, 1)
	})
}

// Each participant increments the counter if it is below the target. A lost update or stale read would
// change the result.
func TestUpdateIsAtomic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		const target = 5
		count := 0
		var all sync.WaitGroup
		for range 8 {
			rw := rwlock.New(c.Session(t), "/counter")
			all.Go(func() {
				seen := 0
				assert.NoError(t, rw.Update(t.Context(), func(context.Context, *client.Grant) (bool, error) {
					seen = count
					<-c.Clocks().Mono.After(10 * time.Millisecond)
					return seen < target, nil
				}, func(_ context.Context, g *client.Grant) error {
					assert.Equal(t, client.ModeExclusive, g.Mode())
					assert.Equal(t, seen, count, "another writer intervened")
					count = seen + 1
					return nil
				}))
			})
		}
		all.Wait()
		assert.Equal(t, target, count)
	})
}

func TestWaitLimitAppliesToTheUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := clienttest.Start(t, nodestest.Config{}).Session(t)
		_, err := s.Acquire(t.Context(), "/a", client.WithMode(client.ModeShared), client.WithHold(time.Minute))
		require.NoError(t, err)
		err = rwlock.New(s, "/a", client.WithWait(time.Second)).Update(t.Context(),
			func(context.Context, *client.Grant) (bool, error) { return true, nil },
			func(context.Context, *client.Grant) error { return nil })
		require.ErrorIs(t, err, client.ErrTimeout)
	})
}

func TestCallbackErrorsAreReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		rw := rwlock.New(c.Session(t), "/a")
		failure := errors.New("no")
		fails := func(context.Context, *client.Grant) error { return failure }
		require.ErrorIs(t, rw.Read(t.Context(), fails), failure)
		require.ErrorIs(t, rw.Write(t.Context(), fails), failure)
		require.ErrorIs(t, rw.Update(t.Context(), func(context.Context, *client.Grant) (bool, error) { return true, nil }, fails), failure)
		require.ErrorIs(t, rw.Update(t.Context(), func(context.Context, *client.Grant) (bool, error) { return false, failure }, nil), failure)
		require.NoError(t, rw.Write(t.Context(), func(context.Context, *client.Grant) error { return nil }), "nothing is left behind")
	})
}

// Read a value, and upgrade to a write lock only if it needs to change.
func Example() {
	ctx := context.Background()
	session := clienttest.Start(clienttest.ExampleTB{}, nodestest.Config{}).Session(clienttest.ExampleTB{}) // normally client.Open
	defer session.End(ctx)
	price := 17

	err := rwlock.New(session, "/prices/tea").Update(ctx,
		func(context.Context, *client.Grant) (bool, error) { return price < 20, nil },
		func(_ context.Context, g *client.Grant) error {
			price = 20 // a real store would also check g.Token() and g.Floor()
			return nil
		})
	fmt.Println(price, err)
	// Output: 20 <nil>
}
