package client_test

import (
	"iter"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

func TestFollowValueSkipsToCurrentValueAfterGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, nodestest.Config{ConfigureNode: func(c *nodes.Config) { c.WatchConfig.MaxHistoryEvents = 16 }})
		writer, _ := cluster.Connect(t)
		follower, host := cluster.Connect(t)
		set := func(path, data string) {
			_, err := writer.SetValue(t.Context(), path, []byte(data))
			require.NoError(t, err)
		}
		missEvents := func(path string) {
			for _, node := range cluster.Names() {
				cluster.Net().Partition(host, node)
				cluster.Net().ResetConnections(host, node)
			}
			for i := range 40 {
				set(path, strconv.Itoa(i))
			}
			cluster.Sleep(time.Second) // let every node apply the writes
			cluster.Net().HealAll()
			cluster.Sleep(10 * time.Second)
		}
		next, stop := iter.Pull2(follower.FollowValue(t.Context(), "/a"))
		defer stop()
		expect := func(want string) {
			value, err, _ := next()
			require.NoError(t, err)
			require.Equal(t, want, string(value.Data))
		}
		expect("")
		missEvents("/a")
		expect("39")
		missEvents("/other")
		set("/a", "next")
		expect("next")

		require.NoError(t, follower.Close())
		_, err, _ := next()
		require.ErrorIs(t, err, client.ReasonClosed)
	})
}

func TestFollowValueDoesNotStartFromLaggingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, nodestest.Config{})
		writer, _ := cluster.Connect(t)
		follower, host := cluster.Connect(t)
		stale := cluster.Followers()[0]
		for _, node := range cluster.Names() {
			if node != stale {
				cluster.Net().Partition(host, node)
			}
		}
		cluster.Sleep(20 * time.Second)
		for _, node := range cluster.Names() {
			cluster.Net().Partition(stale, node)
		}
		_, err := writer.SetValue(t.Context(), "/a", []byte("new"))
		require.NoError(t, err)
		cluster.Clocks().Mono.AfterFunc(20*time.Second, cluster.Net().HealAll)
		for value, err := range follower.FollowValue(t.Context(), "/a") {
			require.NoError(t, err)
			require.Equal(t, "new", string(value.Data))
			break
		}
	})
}
