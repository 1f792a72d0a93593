package once_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/client/once"
	"lockstep/nodes/nodestest"
)

const report = "/cron/report"

func nothing(context.Context, *client.Grant) error { return nil }

func TestAtMostOnceAtEachStep(t *testing.T) {
	unfinished := 0
	clienttest.EachStep(t, func(t *testing.T, r *clienttest.Trial) {
		var runs atomic.Int32
		r.Run(func(ctx context.Context) {
			_, err := once.Do(ctx, r.Holder, report, "1", func(context.Context, *client.Grant) error {
				runs.Add(1)
				r.Work()
				return nil
			})
			if r.Survives() {
				assert.NoError(t, err)
			}
		}, func(ctx context.Context) {
			_, err := once.Do(ctx, r.Other, report, "1", func(context.Context, *client.Grant) error {
				runs.Add(1)
				return nil
			})
			if errors.Is(err, once.ErrUnfinished) && !r.Survives() {
				unfinished++
			} else {
				require.NoError(t, err)
				assert.EqualValues(t, 1, runs.Load())
			}
			_, err = once.Do(ctx, r.Other, report, "2", nothing)
			require.NoError(t, err)
		})
		assert.LessOrEqual(t, runs.Load(), int32(1))
		ran, err := once.Do(t.Context(), r.Other, report, "2", nothing)
		require.NoError(t, err)
		assert.False(t, ran, "the old holder has overwritten the record")
	})
	assert.Positive(t, unfinished)
}

func TestAtLeastOnceAtEachStep(t *testing.T) {
	clienttest.EachStep(t, func(t *testing.T, r *clienttest.Trial) {
		var finished atomic.Int32
		r.Run(func(ctx context.Context) {
			_, _ = once.Do(ctx, r.Holder, report, "1", func(context.Context, *client.Grant) error {
				if r.Work() {
					finished.Add(1)
				}
				return nil
			}, once.WithRetry())
		}, func(ctx context.Context) {
			_, err := once.Do(ctx, r.Other, report, "1", func(context.Context, *client.Grant) error {
				finished.Add(1)
				return nil
			}, once.WithRetry())
			require.NoError(t, err)
			assert.Positive(t, finished.Load())
		})
		if r.Survives() {
			assert.EqualValues(t, 1, finished.Load())
		}
	})
}

func TestRejections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, ctx := clienttest.Start(t, nodestest.Config{}), t.Context()
		c, _ := cluster.Connect(t)
		rejected := func(want error, path, id string, opts ...once.Option) {
			t.Helper()
			ran, err := once.Do(ctx, c, path, id, nothing, opts...)
			assert.ErrorIs(t, err, want)
			assert.False(t, ran)
		}
		for _, id := range []string{"", "a b", "a\n", "é", strings.Repeat("x", once.MaxID+1)} {
			rejected(client.ErrInvalid, report, id)
		}
		rejected(client.ReasonNotExclusive, report, "1", once.WithLock(client.WithMode(client.ModeShared)))

		_, err := once.Do(ctx, c, report, "1", func(context.Context, *client.Grant) error { return assert.AnError })
		require.ErrorIs(t, err, assert.AnError)
		rejected(once.ErrFailed, report, "1")
		assert.Panics(t, func() { _, _ = once.Do(ctx, c, report, "1", nil, once.WithRetry()) })
		rejected(once.ErrUnfinished, report, "1")

		version, err := cluster.Session(t).SetValue(ctx, "/config", []byte("100"))
		require.NoError(t, err)
		rejected(once.ErrNoRecord, "/config", "1", once.WithRetry())
		value, err := c.Value(ctx, "/config")
		require.NoError(t, err)
		assert.Equal(t, version, value.Version)
	})
}
