package quic

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"

	"lockstep/transport"
)

func TestWindowsLimitedPerPrincipal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(windows)
		open := func(peer transport.Peer) (connection context.Context, end func()) {
			ctx, cancel := context.WithCancel(t.Context())
			ctx = s.begin(ctx)
			assert.False(t, s.grow(ctx, 1), "the peer is not authenticated yet")
			s.accept(ctx, peer)
			return ctx, cancel
		}
		greedy, endGreedy := open(transport.Peer{Principal: "greedy"})
		second, _ := open(transport.Peer{Principal: "greedy"})
		assert.True(t, s.grow(greedy, maxGrowth-1))
		assert.True(t, s.grow(second, 1))
		assert.False(t, s.grow(second, 1))
		other, _ := open(transport.Peer{Principal: "other"})
		assert.True(t, s.grow(other, maxGrowth/2))
		assert.False(t, s.grow(other, maxGrowth/2))
		node, _ := open(transport.Peer{Principal: "node/n1", Node: "n1"})
		assert.True(t, s.grow(node, 100*maxGrowth))

		assert.Equal(t, 4, s.open)
		endGreedy()
		synctest.Wait()
		assert.False(t, s.grow(greedy, 1))
		assert.True(t, s.grow(second, maxGrowth/2))
		assert.Equal(t, map[string]int64{"greedy": maxGrowth/2 + 1, "other": maxGrowth / 2}, s.Of)
	})
}

func TestManyConnectionsHaveSmallWindows(t *testing.T) {
	s, all := new(windows), 0
	assert.Equal(t, 1<<20, s.first(1<<20))
	for range 32 << 10 {
		all += s.first(1 << 20)
		s.begin(t.Context())
	}
	assert.Equal(t, minWindow, s.first(1<<20))
	assert.Less(t, all, 1<<30)
}
