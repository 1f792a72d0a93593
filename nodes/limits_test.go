package nodes_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes"
	"lockstep/nodes/group/quorum"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
)

func TestOutcomeUnknownAfterLeaderLoss(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		g := newRawClient(t, c, "g", leader)
		c.Isolate(leader)
		first, err := g.opsStream.Send(g.acquireFrame("/a", 0, 0))
		require.NoError(t, err)
		var last <-chan *lockstepv1.NodeFrame
		for i := range 150 { // more than can be in flight
			sleep(c, 2*time.Millisecond)
			last, err = g.opsStream.Send(g.acquireFrame(fmt.Sprint("/b", i), 0, 0))
			require.NoError(t, err)
		}
		assert.Equal(t, lockstepv1.Code_CODE_UNKNOWN_OUTCOME, (<-first).GetProblem().GetCode(), "it may be in the log of the others")
		assert.Equal(t, lockstepv1.Code_CODE_NO_LEADER, (<-last).GetProblem().GetCode(), "it certainly is in no log")
		<-g.opsStream.Done()
	})
}

func TestStalledClientIsDisconnected(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		g := newRawClient(t, c, "g", leader)
		for i := range 200 {
			g.acquire(fmt.Sprintf("/some/rather/long/path/to/make/answers/large/%d", i))
		}
		network, _ := c.NewClientHost("lazy")
		stream, _ := nodestest.OpenStream(t, c.Connect(network, leader), transport.PurposeOps)
		for id := uint64(1); ; id++ {
			f := listLocksFrame(maxStaleness(-1), "/", "", 0)
			f.Id = id
			frame, err := transport.AppendMessage(nil, f)
			require.NoError(t, err)
			if _, err := stream.Write(frame); err != nil {
				break // disconnected
			}
			require.Less(t, id, uint64(100_000), "it may ask forever")
			if id%100 == 0 {
				sleep(c, time.Millisecond)
			}
		}
		assert.Equal(t, heartbeatAlive, g.sendHeartbeat())
		g.acquire("/b")
	})
}

// A client requests more than its stream can buffer and never reads it. The node must eventually free
// those resources.
func TestUnreadResponsesAreDropped(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		g := newRawClient(t, c, "g", leader)
		for i := range 200 {
			header := g.nextHeader()
			header.AckedThrough = header.GetSequence() - 1
			require.NotNil(t, g.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetValue{SetValue: &lockstepv1.SetValue{
				Header: header, Path: fmt.Sprintf("/%d", i), Data: make([]byte, engine.MaxValueBytes),
			}}}).GetValueSet())
		}
		network, _ := c.NewClientHost("lazy")
		stream, _ := nodestest.OpenStream(t, c.Connect(network, leader), transport.PurposeOps)
		f := listLocksFrame(maxStaleness(-1), "/", "", 0)
		f.Id = 1
		frame, err := transport.AppendMessage(nil, f)
		require.NoError(t, err)
		for range 40 { // each page is 64 KiB
			_, err = stream.Write(frame)
			require.NoError(t, err)
		}
		sleep(c, time.Minute)
		_, err = stream.Write(frame)
		require.Error(t, err)
	})
}

// A heartbeat flood from one client must not crowd out other clients' heartbeats.
func TestHeartbeatFloodIsIsolated(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		g, eager := newRawClient(t, c, "g", leader), newRawClient(t, c, "eager", leader)
		var flood []byte
		for id := range uint64(quorum.DefaultConfig().MaxQueuedRequests + 1) {
			var err error
			flood, err = transport.AppendMessage(flood, nodestest.HeartbeatFrame(id+1, eager.session))
			require.NoError(t, err)
		}
		stream, _ := nodestest.OpenStream(t, eager.conn, transport.PurposeHeartbeat)
		go stream.Write(flood)
		for range 20 {
			sleep(c, time.Millisecond)
			require.Equal(t, heartbeatAlive, g.sendHeartbeat())
		}
		stream.Reset()
	})
}

func TestWaitersAreListedInPages(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		holder := newRawClient(t, c, "holder", leader)
		for _, path := range []string{"/a", "/b"} {
			holder.acquire(path)
			for i := range 3 {
				newRawClient(t, c, fmt.Sprintf("waiter%s%d", path, i), leader).acquireQueued(path)
			}
		}
		var waiters []uint64
		list := &lockstepv1.ListWaiters{Limit: 2}
		for more := true; more; {
			page := holder.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListWaiters{ListWaiters: list}}).GetWaiterList()
			require.NotNil(t, page)
			for _, w := range page.GetWaiters() {
				waiters = append(waiters, w.GetWaiter())
				list.AfterPath, list.AfterWaiter = w.GetPath(), w.GetWaiter()
			}
			more = page.GetMore()
		}
		assert.Equal(t, []uint64{1, 2, 3, 4, 5, 6}, waiters)
	})
}

func TestHealthTracksNodeLifecycle(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		node := c.Node(leader)
		require.NoError(t, node.CheckLiveness())
		require.NoError(t, node.CheckReadiness())
		status := node.Status()
		assert.Equal(t, leader, status.GetLeader().GetNode())
		assert.Len(t, status.GetMembers(), 3)
		assert.True(t, status.GetServing())
		c.Shutdown(leader)
		require.ErrorIs(t, node.CheckLiveness(), nodes.ErrNotRunning)
		require.ErrorIs(t, node.CheckReadiness(), nodes.ErrNotRunning)

		isolated := c.Followers()[0]
		for _, name := range c.Names() {
			if name != isolated {
				c.Crash(name)
			}
		}
		c.Await("a node that knows no leader", func() bool {
			return c.Node(isolated).HealthProblems().HasCode(health.NoLeader) && c.Node(isolated).CheckReadiness() != nil &&
				c.Node(isolated).CheckLiveness() == nil
		})
	})
}

func TestConfigValidation(t *testing.T) {
	good := nodes.DefaultConfig()
	good.Node, good.Cluster, good.Epoch = "n1", "c", 1
	good.ListenAddress, good.Address = ":7000", "n1:7000"
	require.NoError(t, good.Validate())
	for name, c := range map[string]struct {
		change      func(*nodes.Config)
		wantMessage string
	}{
		"no node":            {func(c *nodes.Config) { c.Node = "" }, "Node"},
		"no listen address":  {func(c *nodes.Config) { c.ListenAddress = "" }, "Listen"},
		"no own member":      {func(c *nodes.Config) { c.InitialMembers = map[string]string{"n2": "n2:7000"} }, "Members"},
		"another address":    {func(c *nodes.Config) { c.InitialMembers = map[string]string{"n1": "n1:7001"} }, "n1:7001"},
		"lease too long":     {func(c *nodes.Config) { c.LeaderLease = time.Minute }, "LeaderLease"},
		"no queue":           {func(c *nodes.Config) { c.Proposer.MaxQueuedPerPrincipal = 0 }, "MaxQueuedPerPrincipal (0)"},
		"no watches":         {func(c *nodes.Config) { c.WatchConfig.MaxHistoryEvents = 0 }, "Events"},
		"no time to stop":    {func(c *nodes.Config) { c.StopTimeout = 0 }, "StopTimeout"},
		"impatient rounds":   {func(c *nodes.Config) { c.QuorumCheck.Timeout = time.Millisecond }, "QuorumCheck.Timeout"},
		"no sessions at all": {func(c *nodes.Config) { c.EngineLimits.Sessions = 0 }, "sessions"},
	} {
		t.Run(name, func(t *testing.T) {
			bad := good
			c.change(&bad)
			require.ErrorContains(t, bad.Validate(), c.wantMessage)
		})
	}
}
