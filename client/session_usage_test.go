package client_test

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/client/inspect"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes/nodestest"
)

// Session listings show which clients generate load and whether a holder is still alive.
func TestSessionsReportClientUsage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		cl, _ := c.Connect(t)
		busy, err := cl.NewSession(t.Context())
		require.NoError(t, err)
		other, _ := c.Connect(t)
		silent, err := other.NewSession(t.Context())
		require.NoError(t, err)
		_, err = silent.Lock("/kept").Acquire(t.Context())
		require.NoError(t, err)
		require.NoError(t, other.Close())
		for range 100 {
			grant, err := busy.Lock("/busy").Acquire(t.Context())
			require.NoError(t, err)
			require.NoError(t, grant.Release(t.Context()))
			<-c.Clocks().Mono.After(50 * time.Millisecond)
		}
		list := inspect.New(cl).ListSessions(t.Context())
		all, err := list.Collect()
		require.NoError(t, err)
		require.Len(t, all, 2)
		assert.Greater(t, all[0].RequestsPerSecond, 10.0)
		assert.Less(t, all[1].RequestsPerSecond, 1.0)
		assert.NotEmpty(t, all[0].Address)
		assert.Less(t, all[0].HeartbeatAge, 5*time.Second)
		assert.Greater(t, all[1].HeartbeatAge, 4*time.Second)
		assert.Equal(t, client.StateJeopardy, all[1].State)
	})
}

// An application can start before the cluster does.
func TestClientOpensDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		names := append(c.Followers(), c.AwaitLeader())
		for _, name := range names {
			c.Crash(name)
		}
		network, _ := c.NewClientHost("operator")
		cfg := clientapi.DefaultConfig(c.Addresses()...)
		cfg.BackgroundConnect = true
		cl, err := clientext.New(t.Context(), cfg, clientapi.Deps{Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(1, 2))})
		require.NoError(t, err)
		defer cl.Close()
		_, err = cl.NewSession(t.Context())
		require.ErrorIs(t, err, client.ErrUnavailable)
		for _, name := range names {
			c.StartNode(name)
		}
		c.AwaitLeader()
		session, err := cl.NewSession(t.Context())
		require.NoError(t, err)
		_, err = session.Lock("/a").Acquire(t.Context())
		require.NoError(t, err)
	})
}

// If latency is too high for the nodes to elect a leader, the status must show why.
func TestStatusReportsLatencies(t *testing.T) {
	for _, latency := range []time.Duration{50 * time.Millisecond, 400 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := clienttest.StartAsync(t, nodestest.Config{Latency: latency})
			cl, _ := c.Connect(t)
			status, err := admin.New(cl).Status(t.Context(), "")
			// Nodes measure latency on demand, and may drop clients while still joining.
			for tries := 0; len(status.PeerLatencies) < 2 && tries < 10; tries++ {
				<-c.Clocks().Mono.After(2 * time.Second)
				status, err = admin.New(cl).Status(t.Context(), "")
			}
			require.NoError(t, err)
			require.Len(t, status.PeerLatencies, 2)
			for _, d := range status.PeerLatencies {
				assert.InDelta(t, 2*latency.Milliseconds(), d.RoundTrip.Milliseconds(), 20, d.Node)
			}
			assert.Positive(t, status.HeartbeatTimeout)
		})
	}
}
