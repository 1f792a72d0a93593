package client_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/client/inspect"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes/nodestest"
)

func TestPageTimeoutBoundsEachPageAndNotTheListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, nodestest.Config{NodeCount: 1})
		c, _ := cluster.Connect(t)
		for _, path := range []string{"/a", "/b"} {
			_, err := c.AcquireLease(t.Context(), client.LeaseRequest{Path: path})
			require.NoError(t, err)
		}
		list := inspect.New(c).ListSessions(t.Context(), client.ReadPageSize(1), clientext.ReadPageTimeout(time.Second))
		for _, err := range list.All() {
			require.NoError(t, err)
			cluster.Clocks().Mono.Sleep(2 * time.Second)
		}
		cluster.Crash("n1")
		began := cluster.Clocks().Mono.Now()
		_, err := list.Collect()
		require.ErrorIs(t, err, client.ErrUnavailable)
		assert.Equal(t, time.Second, cluster.Clocks().Mono.Since(began))
	})
}

func TestStaleReadIsTriedOnOtherNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		leader, isolated, other := c.AwaitLeader(), c.Followers()[0], c.Followers()[1]
		cl, _ := c.connect(t, func(cfg *clientapi.Config) { cfg.Endpoints, cfg.PreferEndpoints = []string{c.Address(isolated)}, true })
		stale := client.ReadStale(time.Second)
		require.Equal(t, isolated, readServingNode(t, cl, stale))
		c.Net().Partition(isolated, leader)
		c.Net().Partition(isolated, other)
		testClock.Sleep(2 * time.Second)
		require.NotEqual(t, isolated, readServingNode(t, cl, stale))

		c.Net().Partition(leader, other)
		testClock.Sleep(5 * time.Second)
		require.ErrorIs(t, errorOnly(cl.Value(t.Context(), "/a", stale)), client.ReasonTooStale)
	})
}
