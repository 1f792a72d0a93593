package cli

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client/clienttest"
	"lockstep/nodes/nodestest"
)

func TestWatchReportsOutageAndRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, nodestest.Config{})
		c, _ := cluster.Connect(t)
		var stderr strings.Builder
		go func() {
			for range Watch(t.Context(), c, Output{Stderr: &stderr}, "/idle") {
				stderr.WriteString("an event")
			}
		}()
		notes := func() string {
			<-cluster.Clocks().Mono.After(20 * time.Second)
			synctest.Wait()
			defer stderr.Reset()
			return stderr.String()
		}
		require.Empty(t, notes())
		first := cluster.AwaitLeader()
		cluster.Crash(first)
		require.Empty(t, notes(), "an election is no outage")
		cluster.Crash(cluster.AwaitLeader())
		require.Equal(t, 1, strings.Count(notes(), "no leader"))
		cluster.StartNode(first)
		require.Equal(t, 1, strings.Count(notes(), "available again"))
	})
}
