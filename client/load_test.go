package client_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/engine"
	"lockstep/nodes/group/expiry"
	"lockstep/nodes/nodestest"
)

func TestTTLIsLongerWhileTheLeaderIsBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, nodestest.Config{})
		cl, _ := c.connect(t)
		const asked = 3 * time.Second
		s := session(t, cl, client.WithTTL(asked))
		g, err := s.Lock("/a").Acquire(t.Context())
		require.NoError(t, err)
		mono.Sleep(2 * expiry.LoadPeriod)
		require.Equal(t, asked, s.TTL())

		leader := c.Leader()
		slow := func(latency time.Duration) {
			for _, follower := range c.Followers() {
				c.Net().SetLatency(leader, follower, latency)
				c.Net().SetLatency(follower, leader, latency)
			}
		}
		slow(150 * time.Millisecond)
		mono.Sleep(5 * time.Second)
		require.Equal(t, leader, c.Leader())
		assert.Equal(t, 4*asked, s.TTL())
		assert.Greater(t, c.Node(leader).Stats().Behind, 300*time.Millisecond)
		c.Node(leader).Replica().Read(func(e *engine.Engine) {
			info, _ := e.Session(engine.SessionID(s.ID()))
			assert.Equal(t, 4*asked, info.TTL, "the log has it, and with it any leader")
		})

		slow(0)
		mono.Sleep(expiry.LoadPeriod - 5*time.Second)
		assert.Equal(t, 4*asked, s.TTL(), "the load may come back")
		mono.Sleep(expiry.LoadPeriod + 10*time.Second)
		assert.Equal(t, asked, s.TTL())
		assert.True(t, g.Held())
	})
}
