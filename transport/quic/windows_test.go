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
		s := new(windowLimiter)
		open := func(peer transport.Peer) (connection context.Context, end func()) {
			ctx, cancel := context.WithCancel(t.Context())
			ctx = s.registerConn(ctx)
			assert.False(t, s.tryGrow(ctx, 1), "the peer is not authenticated yet")
			s.markAuthenticated(ctx, peer)
			return ctx, cancel
		}
		greedy, endGreedy := open(transport.Peer{Principal: "greedy"})
		second, _ := open(transport.Peer{Principal: "greedy"})
		assert.True(t, s.tryGrow(greedy, maxWindowGrowth-1))
		assert.True(t, s.tryGrow(second, 1))
		assert.False(t, s.tryGrow(second, 1))
		other, _ := open(transport.Peer{Principal: "other"})
		assert.True(t, s.tryGrow(other, maxWindowGrowth/2))
		assert.False(t, s.tryGrow(other, maxWindowGrowth/2))
		node, _ := open(transport.Peer{Principal: "node/n1", Node: "n1"})
		assert.True(t, s.tryGrow(node, 100*maxWindowGrowth))

		assert.Equal(t, 4, s.openConnCount)
		endGreedy()
		synctest.Wait()
		assert.False(t, s.tryGrow(greedy, 1))
		assert.True(t, s.tryGrow(second, maxWindowGrowth/2))
		assert.Equal(t, map[string]int64{"greedy": maxWindowGrowth/2 + 1, "other": maxWindowGrowth / 2}, s.ByKey)
	})
}

func TestManyConnectionsHaveSmallWindows(t *testing.T) {
	s, all := new(windowLimiter), 0
	assert.Equal(t, 1<<20, s.initialWindow(1<<20))
	for range 32 << 10 {
		all += s.initialWindow(1 << 20)
		s.registerConn(t.Context())
	}
	assert.Equal(t, minInitialWindow, s.initialWindow(1<<20))
	assert.Less(t, all, 1<<30)
}
