package raftwire_test

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
)

// The test simulates a delayed replication goroutine from the previous term.
func TestU17_DeposedLeaderDropsOldTermRequests(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		old, next := c.waitForLeader(), c.anyFollower()
		term, to, sender := old.raft.Term(), raft.ServerID(next.name), old.raft.Transport()
		pipeline, err := sender.AppendEntriesPipeline(to, "")
		require.NoError(t, err)
		defer pipeline.Close()
		require.NoError(t, next.raft.Campaign())
		c.waitUntil("the old leader follows", func() bool { return old.raft.Term() > term })

		late := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 2, Term: term + 1}}}
		require.ErrorContains(t, sender.AppendEntries(to, "", late, new(raft.AppendEntriesResponse)), "no longer the leader")
		err = sender.InstallSnapshot(to, "", &raft.InstallSnapshotRequest{Term: term}, new(raft.InstallSnapshotResponse), strings.NewReader(""))
		require.ErrorContains(t, err, "no longer the leader")
		clock := clockwork.NewRealClock()
		began := clock.Now()
		_, err = pipeline.AppendEntries(late, new(raft.AppendEntriesResponse))
		require.NoError(t, err)
		require.Positive(t, clock.Since(began), "a transfer would repeat the request in a busy loop")
		sleep(time.Second)
		require.Empty(t, pipeline.Consumer(), "a request that was sent would have its response")
	})
}
