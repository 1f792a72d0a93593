package client_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/nodes/nodestest"
)

func readServingNode(t *testing.T, cl *client.Client, opts ...client.ReadOption) string {
	t.Helper()
	listing := cl.ListLocks(t.Context(), "/", opts...)
	require.NoError(t, errorOnly(listing.Collect()))
	return listing.ReadInfo().Node
}

func TestReadsGoToTheNearestNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: 20 * time.Millisecond})
		leader, near, other := c.AwaitLeader(), c.Followers()[0], c.Followers()[1]
		cl, host := c.connect(t, func(cfg *clientapi.Config) { cfg.Endpoints, cfg.NearestReads = []string{c.Address(leader)}, true })
		c.Net().SetLatency(host, near, time.Millisecond)
		c.Net().SetLatency(near, host, time.Millisecond)
		c.Net().SetLatency(other, host, time.Millisecond)
		stale := client.ReadStale(time.Second)
		events := collectEvents(t, cl, "/a")
		<-testClock.After(2 * time.Minute)
		require.Equal(t, near, readServingNode(t, cl, stale))
		require.Equal(t, 1, c.Node(near).Stats().Watches.OpenWatches)
		require.Equal(t, leader, readServingNode(t, cl))
		require.Equal(t, 1, c.Net().CountConnections(host, leader))
		require.Zero(t, c.Net().CountConnections(host, other))

		c.Net().Partition(near, leader)
		c.Net().Partition(near, other)
		require.NoError(t, errorOnly(cl.Acquire(t.Context(), "/a")))
		<-testClock.After(2 * time.Second)
		require.NotEqual(t, near, readServingNode(t, cl, stale))
		require.Equal(t, client.EventGranted, (<-events).Kind)
		require.Equal(t, other, readServingNode(t, cl, stale))

		c.Net().Heal(near, leader)
		<-testClock.After(2 * time.Minute)
		require.Equal(t, near, readServingNode(t, cl, stale))
	})
}

func TestReadsGoToTheLeastLoadedOfEqualNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: time.Millisecond})
		idle := c.Followers()[0]
		for range 20 {
			for _, busy := range []string{c.AwaitLeader(), c.Followers()[1]} {
				c.connect(t, func(cfg *clientapi.Config) { cfg.Endpoints, cfg.PreferEndpoints = []string{c.Address(busy)}, true })
			}
		}
		for range 6 {
			cl, _ := c.connect(t, func(cfg *clientapi.Config) { cfg.NearestReads = true })
			require.Equal(t, idle, readServingNode(t, cl, client.ReadStale(time.Second)))
		}
	})
}
