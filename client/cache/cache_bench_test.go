package cache_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/cache"
	"lockstep/client/clienttest"
	"lockstep/nodes/nodestest"
)

// BenchmarkMillionReads fails if the nodes receive more requests than are needed to keep the cache fresh.
func BenchmarkMillionReads(b *testing.B) {
	const reads, maxStaleness = 1_000_000, time.Second
	cluster := clienttest.Start(b, nodestest.Config{})
	c, _ := cluster.Connect(b)
	require.NoError(b, c.Do(b.Context(), "/config", func(ctx context.Context, g *client.Grant) error {
		return errOf(g.SetValue(ctx, []byte("value")))
	}))
	measure := func(b *testing.B, read func() error) {
		b.Helper()
		require.NoError(b, read())
		before := totalRequestCount(cluster)
		for b.Loop() {
			for range reads {
				if err := read(); err != nil {
					b.Fatal(err)
				}
			}
		}
		sent := float64(totalRequestCount(cluster) - before)
		b.ReportMetric(sent/float64(b.N), "requests/op")
		b.ReportMetric(float64(b.Elapsed())/float64(b.N*reads), "ns/read")
		require.LessOrEqual(b, sent, 3*(1+float64(b.Elapsed())/float64(maxStaleness)))
	}
	b.Run("bounded", func(b *testing.B) {
		k := cache.New(c, "/config", cache.MaxStaleness(maxStaleness))
		defer k.Close()
		measure(b, func() error { return errOf(k.Value(b.Context(), "/config")) })
		require.EqualValues(b, 1, k.Stats().Loads)
	})
	b.Run("guard", func(b *testing.B) {
		load := func(ctx context.Context, _ *client.GrantInfo) (client.Value, error) { return c.Value(ctx, "/config") }
		g := cache.Guard(c, "/config", cache.LeaseTTL(maxStaleness), load)
		defer g.Close()
		measure(b, func() error { return errOf(g.Get(b.Context())) })
	})
}
