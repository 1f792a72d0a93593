package nodes_test

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/engine"
	"lockstep/nodes"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/nodestest"
)

type countingObserver struct {
	nodestest.CountingMeter
	mu                                              sync.Mutex
	leadershipCount, openedSessionCount, grantCount int
	heartbeatCount, expiryCount                     int
}

func (o *countingObserver) ObserveLeaderApply(e *engine.Engine, a *replica.AppliedEntry, now engine.LogTime) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if now < a.Entry.Time || e.Index() != a.Entry.Index {
		panic("told at another moment")
	}
	for _, ev := range a.Outcome.Events {
		switch ev.Kind {
		case engine.EventLeadershipBegan:
			o.leadershipCount++
		case engine.EventSessionOpened:
			o.openedSessionCount++
		case engine.EventGranted:
			o.grantCount++
		}
	}
}

func (o *countingObserver) ObserveExpiry(time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.expiryCount++
}

func (o *countingObserver) ObserveHeartbeat(time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.heartbeatCount++
}

// If followers or log replay notified the observer, metrics would count each event once per node and
// again after every restart.
func TestOnlyTheLeaderObservesAnEntryAndOnlyOnce(t *testing.T) {
	observer := &countingObserver{}
	cfg := nodestest.Config{NewObserver: func(string) nodes.MetricsObserver { return observer }}
	withCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		network, _ := c.NewClientHost("operator")
		conn := c.Connect(network, leader)
		caller := nodestest.NewRawClient(t, conn)
		session := caller.MustCall(defaultOpenSessionFrame()).GetSessionOpened().GetSession()
		caller.MustCall(newAcquireFrame(session, 1, "/a", 0))
		_, err := nodestest.NewHeartbeatClient(t, conn).SendHeartbeats(session)
		assert.NoError(t, err)
		assert.EqualValues(t, 2, c.Node(leader).Stats().RequestCount)
		assert.Equal(t, 1, c.Node(leader).Stats().DirectClients)
		assert.EqualValues(t, 2, c.Node(leader).Status().GetRequests())
		c.Crash(leader)
		c.Await("another leader", func() bool { return c.CurrentLeader() != "" })
		c.StartNode(leader) // replays its log
		c.Await("the old leader has caught up", func() bool { return c.Node(leader).Stats().EngineCounts.Grants == 1 })
		c.Await("the end of the session", func() bool { return c.Node(leader).Stats().EngineCounts.Grants == 0 })
		observer.mu.Lock()
		defer observer.mu.Unlock()
		assert.Equal(t, []int{2, 1, 1, 1, 1},
			[]int{observer.leadershipCount, observer.openedSessionCount, observer.grantCount, observer.heartbeatCount, observer.expiryCount})
	})
}
