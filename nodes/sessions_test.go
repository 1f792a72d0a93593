package nodes_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/nodestest"
)

func hasSessionEnded(c *nodestest.Cluster, id uint64) bool {
	for _, name := range c.Names() {
		if c.Node(name) == nil {
			continue
		}
		gone := false
		c.Node(name).Replica().WithReadLock(func(e *engine.Engine) {
			s, found := e.Session(engine.SessionID(id))
			gone = e.LastToken() > 0 && (!found || s.State == engine.SessionExpired)
		})
		if gone {
			return true
		}
	}
	return false
}

// awaitSessionEnd waits for the session to end and returns the time elapsed since the given start time.
func awaitSessionEnd(c *nodestest.Cluster, id uint64, since time.Time) time.Duration {
	c.Await("the session's end", func() bool { return hasSessionEnded(c, id) })
	return c.Clocks().Mono.Since(since)
}

func TestSessionExpiresAfterHeartbeatsStop(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.AwaitLeader())
		g.acquire("/a")
		var last time.Time
		for range 10 {
			sleep(c, sessionTTL/5)
			last = c.Clocks().Mono.Now()
			require.Equal(t, heartbeatAlive, g.sendHeartbeat())
		}
		lived := awaitSessionEnd(c, g.session, last)
		assert.GreaterOrEqual(t, lived, sessionTTL)
		assert.LessOrEqual(t, lived, sessionTTL+time.Second)
		other := newRawClient(t, c, "other", c.AwaitLeader())
		other.acquire("/a")
	})
}

func TestLeaderChangeNeverEndsASessionEarly(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		g := newRawClient(t, c, "g", leader)
		g.acquire("/a")
		sleep(c, 3*time.Second)
		last := c.Clocks().Mono.Now()
		require.Equal(t, heartbeatAlive, g.sendHeartbeat(), "recorded silence is undone first")
		c.Crash(leader)
		c.AwaitLeader()
		lived := awaitSessionEnd(c, g.session, last)
		assert.GreaterOrEqual(t, lived, sessionTTL)
		assert.LessOrEqual(t, lived, 2*sessionTTL, "a new leadership counts a TTL")
	})
}

// A session must expire even if every leader's term is shorter than the TTL, because the time without
// heartbeats is accumulated in the log.
func TestUnresponsiveTimeAccumulatesAcrossLeaders(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.AwaitLeader())
		g.acquire("/a")
		since := c.Clocks().Mono.Now()
		for !hasSessionEnded(c, g.session) {
			require.Less(t, c.Clocks().Mono.Since(since), 6*sessionTTL, "it never dies")
			leader := c.AwaitLeader()
			sleep(c, sessionTTL/4+500*time.Millisecond)
			c.Shutdown(leader)
			c.StartNode(leader)
		}
		assert.GreaterOrEqual(t, c.Clocks().Mono.Since(since), sessionTTL)
	})
}

// A leader without a quorum must not acknowledge heartbeats, because clients would assume that their
// locks are still valid.
func TestIsolatedLeaderDoesNotAckHeartbeats(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		g := newRawClient(t, c, "g", leader)
		g.acquire("/a")
		require.Equal(t, heartbeatAlive, g.sendHeartbeat())
		c.Isolate(leader)
		assert.NotEqual(t, heartbeatAlive, g.sendHeartbeat())
		f, err := g.opsStream.Call(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Validate{Validate: &lockstepv1.Validate{
			Session: g.session, Owner: 1, Path: "/a", Token: 1,
		}}})
		if err == nil {
			assert.NotNil(t, f.GetProblem(), "%v", f)
		}
		c.Net().HealAll()
		g.reconnectAndBind(c.AwaitLeader())
		c.Await("an acknowledged heartbeat", func() bool { return g.sendHeartbeat() == heartbeatAlive })
	})
}

func TestUnresponsiveSessionEntersJeopardyAndRecovers(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.AwaitLeader())
		g.acquire("/a")
		sleep(c, sessionTTL/2)
		state := g.getSessionState().GetSessionState()
		assert.Equal(t, lockstepv1.SessionStateKind_SESSION_STATE_KIND_JEOPARDY, state.GetSession().GetState())
		require.Equal(t, heartbeatAlive, g.sendHeartbeat())
		state = g.getSessionState().GetSessionState()
		assert.Equal(t, lockstepv1.SessionStateKind_SESSION_STATE_KIND_ALIVE, state.GetSession().GetState())
		assert.Zero(t, state.GetSession().GetUnresponsiveNs())
		var kinds []lockstepv1.EventKind
		for _, pushed := range g.opsStream.TakePushedEvents() {
			for _, e := range pushed.GetEvents() {
				kinds = append(kinds, e.GetKind())
			}
		}
		assert.Contains(t, kinds, lockstepv1.EventKind_EVENT_KIND_SESSION_JEOPARDY)
		assert.Contains(t, kinds, lockstepv1.EventKind_EVENT_KIND_SESSION_ALIVE)
	})
}

// A delayed bind request sent through another node can arrive after the client has reached the leader.
// The client is notified and binds the session again.
func TestLateBindInterruptsPreviousStream(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		holder, g := newRawClient(t, c, "holder", c.AwaitLeader()), newRawClient(t, c, "g", c.AwaitLeader())
		grant := holder.acquire("/a")
		g.acquireQueued("/a")
		stray := *g
		stray.reconnectAndBind(c.Followers()[0])
		stray.conn.Close("it is elsewhere")
		<-stray.opsStream.Done()
		sleep(c, time.Second)
		pushed := g.opsStream.TakePushedEvents()
		require.Len(t, pushed, 1)
		assert.True(t, pushed[0].GetInterrupted())
		require.NotNil(t, g.opsStream.MustCall(g.bindFrame()).GetSessionBound())
		holder.release(grant)
		g.awaitGrantEvent("/a")
	})
}

// A follower becomes leader after relaying clients to the previous leader, which does not know that
// it was deposed. These clients must bind their sessions again to receive events.
func TestRelayedStreamClosesWhenNodeIsElected(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		before := c.AwaitLeader()
		clients := map[string]*rawClient{}
		for _, node := range c.Followers() {
			clients[node] = newRawClient(t, c, "at "+node, node)
		}
		c.Isolate(before)
		var next string
		c.Await("a follower leads", func() bool {
			next = c.AwaitLeader()
			return next != "" && next != before
		})
		g := clients[next]
		_, err := g.opsStream.Call(g.acquireFrame("/a", 0, 0))
		require.ErrorIs(t, err, nodestest.ErrStreamClosed)
		g.reconnectAndBind(next)
		g.acquire("/b")
	})
}

func TestSessionRequiresSecret(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.AwaitLeader())
		g.acquire("/a")
		for _, node := range c.Names() {
			c.Await(node+" is ready", func() bool { return c.Node(node).CheckReadiness() == nil })
			conn := c.Connect(g.network, node)
			ops, beats := nodestest.NewRawClient(t, conn), nodestest.NewHeartbeatClient(t, conn)
			for _, f := range []*lockstepv1.ClientFrame{g.acquireFrame("/b", 0, 0), {Body: &lockstepv1.ClientFrame_GetSession{
				GetSession: &lockstepv1.GetSession{Session: g.session},
			}}} {
				assert.Equal(t, lockstepv1.Code_CODE_NOT_BOUND, ops.MustCall(f).GetProblem().GetCode(), "unbound at %s", node)
			}
			reply, err := beats.SendHeartbeats(g.session)
			require.NoError(t, err)
			if reply.GetProblem() != nil {
				assert.Equal(t, lockstepv1.Code_CODE_NOT_BOUND, reply.GetProblem().GetCode())
			} else {
				assert.Equal(t, lockstepv1.HeartbeatResult_STATE_NOT_BOUND, reply.GetHeartbeatReply().GetResults()[0].GetState())
			}
			bind := g.bindFrame()
			bind.GetBindSession().Secret = append([]byte("x"), g.secret...)
			assert.Equal(t, lockstepv1.Reason_REASON_WRONG_CREDENTIAL, ops.MustCall(bind).GetRejection().GetReason(), "wrong secret at %s", node)
			bind = g.bindFrame()
			bind.GetBindSession().Session = 99
			assert.Equal(t, lockstepv1.Reason_REASON_SESSION_UNKNOWN, ops.MustCall(bind).GetRejection().GetReason())
			network, _ := c.NewClientHost("thief")
			thief := nodestest.NewRawClient(t, c.Connect(network, node))
			assert.Equal(t, lockstepv1.Reason_REASON_WRONG_CREDENTIAL, thief.MustCall(g.bindFrame()).GetRejection().GetReason(),
				"another principal at %s", node)
		}
	})
}
