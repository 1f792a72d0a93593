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

// electingRaft is a fake Raft whose leader can be changed by the test.
type electingRaft struct {
	Raft
	leader string
	// asked, if not nil, is called once after the leader has been looked up.
	asked func()
}

func (e *electingRaft) Leader() (node, address string) {
	leader, asked := e.leader, e.asked
	e.asked = nil
	if asked != nil {
		asked()
	}
	return leader, ""
}

// member is a node that has joined its cluster.
type member struct{ Cluster }

func (member) NotReadyReason() error { return nil }

func TestRequestsWaitInEveryElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		steady := clocks.Steady()
		raft := &electingRaft{}
		s := &Server{
			id: Identity{Node: "n1"}, raft: raft, cluster: member{}, clocks: steady, changed: make(chan struct{}),
			tracker: leadership.New("n1", leadership.Config{}, leadership.Deps{Clocks: steady, Logger: slog.New(slog.DiscardHandler)}),
		}
		waits := func() time.Duration {
			began := steady.Mono.Now()
			assert.Nil(t, s.leading(t.Context()))
			return steady.Mono.Since(began)
		}
		elect := func(leader string) {
			raft.leader = leader
			s.LeadershipChanged()
		}
		raft.asked = func() { elect("n2") }
		assert.Zero(t, waits(), "n2 was elected just after the request had found no leader")
		steady.Mono.Sleep(time.Hour)
		elect("")
		assert.Equal(t, electionWait, waits(), "the next election has just begun")
		assert.Zero(t, waits(), "there has been no leader for long")
	})
}
