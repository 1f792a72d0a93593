package serve

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/nodes/group/leadership"
	"lockstep/transport/clocks"
)

type fakeLeaderRaft struct {
	Raft
	leader string
	// onLeaderLookup, if not nil, is called once after the leader has been looked up.
	onLeaderLookup func()
}

func (r *fakeLeaderRaft) Leader() (node, address string) {
	leader, hook := r.leader, r.onLeaderLookup
	r.onLeaderLookup = nil
	if hook != nil {
		hook()
	}
	return leader, ""
}

type joinedClusterStub struct{ ClusterInfo }

func (joinedClusterStub) NotReadyReason() error { return nil }

func TestRequestsWaitInEveryElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		steady := clocks.AllMonotonic()
		raft := &fakeLeaderRaft{}
		s := &Server{
			identity: NodeIdentity{Node: "n1"}, raft: raft, clusterInfo: joinedClusterStub{}, clocks: steady, leaderChangedCh: make(chan struct{}),
			leaderTracker: leadership.New("n1", leadership.Config{}, leadership.Deps{Clocks: steady, Logger: slog.New(slog.DiscardHandler)}),
		}
		waits := func() time.Duration {
			began := steady.Mono.Now()
			assert.Nil(t, s.awaitElection(t.Context()))
			return steady.Mono.Since(began)
		}
		elect := func(leader string) {
			raft.leader = leader
			s.OnLeaderChange()
		}
		raft.onLeaderLookup = func() { elect("n2") }
		assert.Zero(t, waits(), "n2 was elected just after the request had found no leader")
		steady.Mono.Sleep(time.Hour)
		elect("")
		assert.Equal(t, maxElectionWait, waits(), "the next election has just begun")
		assert.Zero(t, waits(), "there has been no leader for long")
	})
}
