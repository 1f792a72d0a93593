package client_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/nodes/nodestest"
)

func TestNoUpdateIsLostOrRepeatedAtEachStep(t *testing.T) {
	const setting = "/config/letters"
	for name, heldFor := range map[string]time.Duration{"free": 0, "held": 100 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			clienttest.EachStep(t, func(t *testing.T, r *clienttest.Trial) {
				if heldFor > 0 {
					_, err := r.Other.Acquire(t.Context(), setting, client.WithMode(client.ModeShared), client.WithHold(heldFor))
					require.NoError(t, err)
				}
				var outcome error
				r.Run(func(ctx context.Context) {
					_, outcome = r.Holder.UpdateValue(ctx, setting, func(old []byte) ([]byte, error) {
						r.Work()
						return append(old, 'a'), nil
					})
				}, func(ctx context.Context) {
					_, err := r.Other.UpdateValue(ctx, setting, func(old []byte) ([]byte, error) { return append(old, 'b'), nil })
					require.NoError(t, err)
				})
				value, err := r.Other.Value(t.Context(), setting)
				require.NoError(t, err)
				switch {
				case outcome == nil || r.Survives():
					assert.NoError(t, outcome)
					assert.Contains(t, []string{"ab", "ba"}, string(value.Data))
				case errors.Is(outcome, client.ErrOutcomeUnknown) || errors.Is(outcome, client.ErrSessionExpired):
					assert.Contains(t, []string{"ab", "ba", "b"}, string(value.Data))
				default:
					assert.Equal(t, "b", string(value.Data), outcome)
				}
			})
		})
	}
}

func TestRivalUpdatesAllCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := clienttest.Start(t, nodestest.Config{Latency: time.Millisecond}).Connect(t)
		var rivals sync.WaitGroup
		for range 30 {
			rivals.Go(func() {
				_, err := c.UpdateValue(t.Context(), "/count", func(old []byte) ([]byte, error) { return append(old, 'x'), nil })
				assert.NoError(t, err)
			})
		}
		rivals.Wait()
		_, err := c.UpdateValue(t.Context(), "/count", func([]byte) ([]byte, error) { return nil, assert.AnError })
		require.ErrorIs(t, err, assert.AnError)
		_, err = c.UpdateValue(t.Context(), "/count", func([]byte) ([]byte, error) { return make([]byte, client.MaxValue+1), nil })
		require.ErrorIs(t, err, client.ErrInvalid)
		value, err := c.Value(t.Context(), "/count")
		require.NoError(t, err)
		assert.Len(t, value.Data, 30)
	})
}
