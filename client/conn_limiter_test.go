package client

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestDialsAreQueuedPerAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var limiter dialLimiter
		var started atomic.Int32
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		finish := make(chan struct{})
		dial := func(address string) {
			_, _ = limiter.do(ctx, address, func() (*conn, error) {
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
		require.EqualValues(t, maxConcurrentDials, started.Load())
		finish <- struct{}{}
		go dial("n2:1")
		synctest.Wait()
		require.EqualValues(t, maxConcurrentDials+2, started.Load())
		cancel()
		synctest.Wait()
		require.Empty(t, limiter.queues)
	})
}
