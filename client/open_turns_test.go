//go:build !wasip1

package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestOpenWaitsForItsTurnButNotForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := make(turns, 1)
		waits := func(ctx context.Context) time.Duration {
			began := mono.Now()
			one.take(ctx, mono)()
			return mono.Since(began)
		}
		assert.Zero(t, waits(t.Context()))
		done := one.take(t.Context(), mono)
		assert.Equal(t, turnPatience, waits(t.Context()))
		hasty, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		assert.Equal(t, time.Second, waits(hasty))
		mono.AfterFunc(time.Millisecond, done)
		assert.Equal(t, time.Millisecond, waits(t.Context()))
	})
}
