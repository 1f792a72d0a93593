package client_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/internal/clientext"
)

func TestWaitIncludesTheTimeBehindEarlierCalls(t *testing.T) {
	for wait, want := range map[time.Duration]error{0: client.ErrHeld, 3 * time.Second: client.ErrTimeout} {
		withTimedHolder(t, func(t *testing.T, h timedHolder) {
			require.NoError(t, h.grant.Extend(t.Context(), time.Hour))
			h.setLatency(50*time.Millisecond, 50*time.Millisecond)
			for _, holder := range []client.Holder{h.client, mustOpenSession(t, h.client)} {
				began := testClock.Now()
				var calls sync.WaitGroup
				for range 100 {
					calls.Go(func() { assert.ErrorIs(t, holder.Do(t.Context(), "/a", noopWork, client.WithWait(wait)), want) })
				}
				calls.Wait()
				assert.Less(t, testClock.Since(began), wait+2*time.Second)
			}
		})
	}
}

func TestWaitLimitAndOrderHoldBehindBacklog(t *testing.T) {
	const backlog = 50
	withBacklog := func(name string, test func(*testing.T, *client.Client)) {
		t.Run(name, func(t *testing.T) {
			withTimedHolder(t, func(t *testing.T, h timedHolder) {
				mustAcquire(t, h.grant.Session(), "/b")
				h.setLatency(50*time.Millisecond, 50*time.Millisecond)
				for range backlog {
					go func() { _ = h.client.Do(t.Context(), "/b", noopWork) }()
				}
				testClock.Sleep(time.Millisecond)
				test(t, h.client)
			})
		})
	}
	withBacklog("a limited wait ends on time", func(t *testing.T, c *client.Client) {
		began := testClock.Now()
		require.ErrorIs(t, c.Do(t.Context(), "/b", noopWork, client.WithWait(time.Second)), client.ErrTimeout)
		assert.Less(t, testClock.Since(began), 2*time.Second)
	})
	withBacklog("a lease keeps its place", func(t *testing.T, c *client.Client) {
		queued, signal := context.WithCancel(t.Context())
		defer signal()
		_, err := c.AcquireLease(queued, client.LeaseRequest{Path: "/b"}, clientext.OnLeaseQueued(func(client.SessionID) { signal() }))
		require.ErrorIs(t, err, context.Canceled)
		waiters, err := c.ListWaiters(t.Context(), "/b").Collect()
		require.NoError(t, err)
		assert.Len(t, waiters, backlog)
	})
}
