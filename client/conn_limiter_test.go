package client

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
)

func TestDialsAreQueuedPerAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := dialLimiter{queuesByAddr: map[string]*dialQueue{}}
		var started atomic.Int32
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		finish := make(chan struct{})
		dial := func(address string) {
			_, _ = limiter.runDial(ctx, clockwork.NewRealClock(), address, func() (*conn, error) {
				started.Add(1)
				select {
				case <-finish:
				case <-ctx.Done():
				}
				return nil, context.Canceled
			})
		}
		for range 1000 {
			go dial("n1:1")
		}
		synctest.Wait()
		require.EqualValues(t, initialDialLimit, started.Load())
		finish <- struct{}{}
		go dial("n2:1")
		synctest.Wait()
		require.EqualValues(t, initialDialLimit+1, started.Load())
		cancel()
		synctest.Wait()
		require.Empty(t, limiter.queuesByAddr)
	})
}

func TestDialLimitAdaptsToTheCPU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 3 * time.Second
		limiter := dialLimiter{queuesByAddr: map[string]*dialQueue{}}
		var running, connected, cost atomic.Int64
		clock := clockwork.NewRealClock()
		cost.Store(int64(500 * time.Millisecond))
		dial := func() (*conn, error) { // concurrent dials share one CPU
			took := time.Duration(running.Add(1) * cost.Load())
			defer running.Add(-1)
			clock.Sleep(min(took, timeout))
			if took > timeout {
				return nil, context.DeadlineExceeded
			}
			connected.Add(1)
			return nil, nil
		}
		const clients = 1000
		for range clients {
			go func() {
				for {
					if _, err := limiter.runDial(t.Context(), clock, "n1:1", dial); err == nil {
						return
					}
				}
			}()
		}
		clock.Sleep(time.Minute)
		overloaded := connected.Load()
		cost.Store(int64(time.Millisecond))
		clock.Sleep(timeout + 2*time.Second)
		require.Greater(t, overloaded, int64(40), "the CPU suffices for 120")
		require.EqualValues(t, clients, connected.Load())
	})
}
