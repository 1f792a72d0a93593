package client_test

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
)

func TestWaitIncludesTheTimeBehindEarlierCalls(t *testing.T) {
	for wait, want := range map[time.Duration]error{0: client.ErrHeld, 3 * time.Second: client.ErrTimeout} {
		withTimedHolder(t, func(t *testing.T, h timedHolder) {
			require.NoError(t, h.grant.Extend(t.Context(), time.Hour))
			h.delay(50*time.Millisecond, 50*time.Millisecond)
			for _, holder := range []client.Holder{h.client, session(t, h.client)} {
				began := mono.Now()
				var calls sync.WaitGroup
				for range 100 {
					calls.Go(func() { assert.ErrorIs(t, holder.Do(t.Context(), "/a", nothing, client.WithWait(wait)), want) })
				}
				calls.Wait()
				assert.Less(t, mono.Since(began), wait+2*time.Second)
			}
		})
	}
}
