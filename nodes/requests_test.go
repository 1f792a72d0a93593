package nodes_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
)

func TestRetryOnNewLeaderIsDeduplicated(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		g := newRawClient(t, c, "g", leader)
		first := g.acquireFrame("/a", 0, 0)
		grant := g.opsStream.MustCall(first).GetGranted()
		require.NotNil(t, grant)
		c.Crash(leader)
		g.reconnectAndBind(c.AwaitLeader())
		again := g.opsStream.MustCall(first).GetGranted()
		require.NotNil(t, again)
		assert.Equal(t, grant.GetGrant().GetToken(), again.GetGrant().GetToken())
		assert.EqualValues(t, 1, again.GetGrant().GetHoldCount(), "executed once")
		c.StartNode(leader)
		for _, name := range c.Names() {
			c.Await(name+" catches up", func() bool { return c.Node(name).Stats().EngineCounts.Grants == 1 })
		}
	})
}

// Each request takes effect exactly once across leader changes, and a retry resolves an unknown outcome.
func TestEveryRequestTakesEffectOnceOverLeaderChanges(t *testing.T) {
	withCluster(t, nodestest.Config{Latency: time.Millisecond}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.AwaitLeader())
		done := make(chan struct{})
		go func() {
			defer close(done)
			for range 5 {
				sleep(c, 3*time.Second)
				leader := c.AwaitLeader()
				c.Crash(leader)
				sleep(c, 100*time.Millisecond)
				c.StartNode(leader)
			}
		}()
		acquired := 0
		for running := true; running; acquired++ {
			f := g.acquireFrame("/a", 0, 0)
			f.GetAcquire().Header.AckedThrough = g.sequence - 1
			for {
				response, err := g.opsStream.Call(f)
				if err == nil && response.GetGranted() != nil {
					require.EqualValues(t, acquired+1, response.GetGranted().GetGrant().GetHoldCount())
					break
				}
				if err == nil {
					require.NotNil(t, response.GetProblem(), "only what was not decided may be tried again: %v", response)
				}
				g.reconnectAndBind(c.AwaitLeader())
			}
			g.sendHeartbeat()
			sleep(c, 10*time.Millisecond)
			select {
			case <-done:
				running = false
			default:
			}
		}
		assert.Greater(t, acquired, 50)
		g.reconnectAndBind(c.AwaitLeader())
		state := g.getSessionState().GetSessionState()
		require.Len(t, state.GetGrants(), 1)
		assert.EqualValues(t, acquired, state.GetGrants()[0].GetGrant().GetHoldCount())
	})
}

func TestFollowerRelaysRequestsAndEvents(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		follower := c.Followers()[0]
		c.Await("the follower knows the leader", func() bool { return c.Node(follower).CheckReadiness() == nil })
		holder := newRawClient(t, c, "holder", c.AwaitLeader())
		grant := holder.acquire("/a")
		g := newRawClient(t, c, "g", follower)
		queued := g.acquireQueued("/a")
		assert.Equal(t, heartbeatAlive, g.sendHeartbeat())
		holder.release(grant)
		event := g.awaitGrantEvent("/a")
		assert.Equal(t, queued.GetWaiter(), event.GetWaiter())
		assert.EqualValues(t, 2, event.GetToken())
		assert.Len(t, g.getSessionState().GetSessionState().GetGrants(), 1)
		validated := g.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Validate{Validate: &lockstepv1.Validate{
			Session: g.session, Owner: 2, Path: "/a", Token: 2,
		}}}).GetValidated()
		assert.True(t, validated.GetHeld())
	})
}

// A multi-lock request is atomic, even when it is relayed.
func TestMultiLockRequestIsAtomicWhenRelayed(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		follower := c.Followers()[0]
		c.Await("the follower knows the leader", func() bool { return c.Node(follower).CheckReadiness() == nil })
		holder, g := newRawClient(t, c, "holder", c.AwaitLeader()), newRawClient(t, c, "g", follower)
		blockers := holder.acquire("/b")

		several := g.acquireFrame("/a", -1, 0)
		several.GetAcquire().AdditionalLocks = []*lockstepv1.LockRequest{
			{Path: "/b", Mode: lockstepv1.Mode_MODE_SHARED}, {Path: "/c", Mode: lockstepv1.Mode_MODE_PERMIT, Permits: 2, TotalPermits: 5},
		}
		require.NotNil(t, g.opsStream.MustCall(several).GetQueued())
		waiters := g.opsStream.MustCall(&lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_ListWaiters{ListWaiters: &lockstepv1.ListWaiters{}},
		}).GetWaiterList().GetWaiters()
		require.Len(t, waiters, 3, "listed at each lock")
		assert.Equal(t, "/a", waiters[0].GetPath())
		require.Len(t, waiters[0].GetAdditionalLocks(), 2)
		assert.True(t, proto.Equal(several.GetAcquire().GetAdditionalLocks()[1], waiters[0].GetAdditionalLocks()[1]))

		holder.release(blockers)
		first := g.awaitGrantEvent("/a")
		cancel := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Cancel{Cancel: &lockstepv1.Cancel{
			Header: g.nextHeader(), TargetSequence: several.GetAcquire().GetHeader().GetSequence(),
		}}}
		late := g.opsStream.MustCall(cancel).GetCancelled()
		require.Equal(t, lockstepv1.Cancelled_OUTCOME_GRANTED, late.GetOutcome())
		require.Len(t, late.GetAdditionalGrants(), 2, "whoever gives them up must know of all")
		for i, path := range []string{"/a", "/b", "/c"} {
			grant := append([]*lockstepv1.Grant{late.GetGrant()}, late.GetAdditionalGrants()...)[i]
			assert.Equal(t, path, grant.GetPath())
			assert.Equal(t, first.GetToken()+uint64(i), grant.GetToken())
			g.release(grant)
		}

		g.opsStream.TakePushedEvents()
		several.GetAcquire().Header = g.nextHeader()
		at := g.opsStream.MustCall(several).GetGranted()
		require.Len(t, at.GetAdditionalGrants(), 2)
		assert.Equal(t, at.GetGrant().GetToken()+2, at.GetAdditionalGrants()[1].GetToken())
		assert.EqualValues(t, 2, at.GetAdditionalGrants()[1].GetPermits())
	})
}

func TestRelayedClientFindsTheNextLeader(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		follower := c.Followers()[0]
		c.Await("the follower knows the leader", func() bool { return c.Node(follower).CheckReadiness() == nil })
		g := newRawClient(t, c, "g", follower)
		grant := g.acquire("/a")
		c.Crash(c.AwaitLeader())
		g.reconnectAndBind(follower)
		state := g.getSessionState().GetSessionState()
		require.Len(t, state.GetGrants(), 1)
		assert.Equal(t, grant.GetToken(), state.GetGrants()[0].GetGrant().GetToken())
		g.release(grant)
	})
}

func TestQueueAdvancesAndDeadlinesFire(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		a, b, d := newRawClient(t, c, "a", leader), newRawClient(t, c, "b", leader), newRawClient(t, c, "d", leader)
		since := c.Clocks().Mono.Now()
		held := a.opsStream.MustCall(a.acquireFrame("/x", 0, 2*time.Second)).GetGranted()
		require.NotNil(t, held)
		assert.Equal(t, int64(2*time.Second), held.GetHoldRemainingNs())
		waiting := d.opsStream.MustCall(d.acquireFrame("/x", time.Second, 0)).GetQueued()
		require.NotNil(t, waiting)
		b.acquireQueued("/x")

		sleep(c, 500*time.Millisecond)
		left := a.getSessionState().GetSessionState().GetGrants()[0].GetHoldRemainingNs()
		assert.InDelta(t, 1500*time.Millisecond, left, float64(100*time.Millisecond), "by the leader's log clock, not by the last entry")

		c.Await("the wait's end", func() bool {
			for _, pushed := range d.opsStream.TakePushedEvents() {
				for _, e := range pushed.GetEvents() {
					if e.GetReason() == lockstepv1.EndReason_END_REASON_WAIT_TIMED_OUT {
						return true
					}
				}
			}
			return false
		})
		assert.InDelta(t, time.Second, c.Clocks().Mono.Since(since), float64(100*time.Millisecond))
		b.awaitGrantEvent("/x")
		assert.InDelta(t, 2*time.Second, c.Clocks().Mono.Since(since), float64(100*time.Millisecond), "promptly, and never early")
		assert.GreaterOrEqual(t, c.Clocks().Mono.Since(since), 2*time.Second)
	})
}

func TestAllNodesRestartWithTheSameState(t *testing.T) {
	withCluster(t, nodestest.Config{ConfigureNode: func(cfg *nodes.Config) {
		cfg.SnapshotThreshold, cfg.TrailingLogs, cfg.SnapshotInterval = 8, 4, time.Second
	}}, func(t *testing.T, c *nodestest.Cluster) {
		a, b := newRawClient(t, c, "a", c.AwaitLeader()), newRawClient(t, c, "b", c.AwaitLeader())
		for _, path := range []string{"/1", "/2", "/3", "/4", "/5", "/6", "/7"} {
			a.acquire(path)
		}
		grant := b.acquire("/8")
		sleep(c, 3*time.Second)         // wait for a snapshot
		queued := b.acquireQueued("/3") // last, because an owner can make only one request at a time
		for _, name := range c.Names() {
			c.Crash(name)
		}
		for _, name := range c.Names() {
			c.StartNode(name)
		}
		b.reconnectAndBind(c.AwaitLeader())
		state := b.getSessionState().GetSessionState()
		require.Len(t, state.GetGrants(), 1)
		assert.Equal(t, grant.GetToken(), state.GetGrants()[0].GetGrant().GetToken())
		require.Len(t, state.GetWaiters(), 1)
		assert.Equal(t, queued.GetWaiter(), state.GetWaiters()[0].GetWaiter())
		assert.NotZero(t, c.Node(c.AwaitLeader()).Stats().Raft.SnapshotIndex)
		a.reconnectAndBind(c.AwaitLeader())
		assert.Len(t, a.getSessionState().GetSessionState().GetGrants(), 7)
		assert.Equal(t, grant.GetToken()+1, a.acquire("/9").GetToken())
	})
}

func TestGracefulShutdownTransfersLeadership(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		old := c.AwaitLeader()
		since := c.Clocks().Mono.Now()
		c.Shutdown(old)
		next := c.AwaitLeader()
		assert.NotEqual(t, old, next)
		assert.Less(t, c.Clocks().Mono.Since(since), 500*time.Millisecond, "no election timeout has to pass")
	})
}

func TestRequestsReportNoQuorum(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		g := newRawClient(t, c, "g", leader)
		g.acquire("/a")
		for _, name := range c.Followers() {
			c.Crash(name)
		}
		sleep(c, 3*time.Second)
		g.connect(leader)
		problem := g.opsStream.MustCall(g.bindFrame()).GetProblem()
		if problem == nil { // the node still considers itself leader
			problem = g.opsStream.MustCall(g.acquireFrame("/b", 0, 0)).GetProblem()
		}
		require.NotNil(t, problem)
		assert.Contains(t, []lockstepv1.Code{
			lockstepv1.Code_CODE_NO_LEADER, lockstepv1.Code_CODE_NO_QUORUM, lockstepv1.Code_CODE_UNKNOWN_OUTCOME,
		}, problem.GetCode())
		assert.NotEmpty(t, problem.GetDetail())
		status := g.opsStream.MustCall(&lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_GetStatus{GetStatus: &lockstepv1.GetStatus{}},
		}).GetStatus()
		assert.False(t, status.GetQuorum())
		assert.EqualValues(t, 1, status.GetSessions())
		for _, name := range c.Names() {
			if name != leader {
				c.StartNode(name)
				break
			}
		}
		g.reconnectAndBind(c.AwaitLeader())
		g.acquire("/c")
	})
}

func TestMalformedRequestsReturnErrors(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		g := newRawClient(t, c, "g", leader)
		long := make([]byte, 600)
		for i := range long {
			long[i] = 'a'
		}
		rejection := func(f *lockstepv1.ClientFrame) lockstepv1.Reason {
			return g.opsStream.MustCall(f).GetRejection().GetReason()
		}
		for _, path := range []string{"", "a", "/", "//", "/a/", "/a//b", "/a/../b", "/a/./b", "/a\x00b", "/" + string(long)} {
			assert.Equal(t, lockstepv1.Reason_REASON_INVALID, rejection(g.acquireFrame(path, 0, 0)), "path %q", path)
		}
		for name, change := range map[string]func(*lockstepv1.Acquire){
			"no mode":          func(a *lockstepv1.Acquire) { a.Mode = 0 },
			"unknown mode":     func(a *lockstepv1.Acquire) { a.Mode = 77 },
			"negative hold":    func(a *lockstepv1.Acquire) { a.HoldNs = -5 },
			"absurd hold":      func(a *lockstepv1.Acquire) { a.HoldNs = 1 << 62 },
			"negative wait":    func(a *lockstepv1.Acquire) { a.WaitNs = -2 },
			"absurd delay":     func(a *lockstepv1.Acquire) { a.LockDelayNs = 1 << 62 },
			"no owner":         func(a *lockstepv1.Acquire) { a.Owner = 0 },
			"no sequence":      func(a *lockstepv1.Acquire) { a.Header.Sequence = 0 },
			"acked the future": func(a *lockstepv1.Acquire) { a.Header.AckedThrough = 1 << 60 },
		} {
			f := g.acquireFrame("/a", 0, 0)
			change(f.GetAcquire())
			response := g.opsStream.MustCall(f)
			assert.NotNil(t, response.GetRejection(), "%s: %v", name, response)
		}
		for name, f := range map[string]*lockstepv1.ClientFrame{
			"no body":        {},
			"a short secret": openSessionFrame([]byte("short")),
			"a long secret":  openSessionFrame(make([]byte, 65)),
		} {
			assert.Equal(t, lockstepv1.Code_CODE_INVALID, g.opsStream.MustCall(f).GetProblem().GetCode(), name)
		}
		unbound := g.acquireFrame("/a", 0, 0)
		unbound.GetAcquire().Header = nil
		assert.Equal(t, lockstepv1.Code_CODE_NOT_BOUND, g.opsStream.MustCall(unbound).GetProblem().GetCode())

		reply, err := g.heartbeatStream.SendHeartbeats(slices.Repeat([]uint64{0}, 5000)...)
		require.NoError(t, err)
		assert.Equal(t, lockstepv1.Code_CODE_INVALID, reply.GetProblem().GetCode())
		reply, err = g.heartbeatStream.Call(listLocksFrame(nil, "/", "", 0))
		require.NoError(t, err)
		assert.Contains(t, reply.GetProblem().GetDetail(), "a heartbeat stream accepts only heartbeats")

		for name, bytes := range map[string][]byte{
			"not a message":   transport.AppendFrame(nil, []byte{0xff, 0x01, 0x02}),
			"huge length":     {0xff, 0xff, 0xff, 0xff, 1, 2, 3},
			"larger than may": transport.AppendFrame(nil, make([]byte, 2<<20)),
		} {
			caller := nodestest.NewRawClient(t, g.conn)
			go caller.Stream.Write(bytes) // may block, because the node need not read everything
			<-caller.Done()
			require.NoError(t, c.Node(leader).CheckLiveness(), name)
		}
		g.acquire("/still/works")
	})
}

func TestOverloadAndRecovery(t *testing.T) {
	withCluster(t, nodestest.Config{Latency: 5 * time.Millisecond, ConfigureNode: func(cfg *nodes.Config) {
		cfg.Proposer.MaxQueuedPerPrincipal, cfg.Proposer.MaxBatchCommands = 4, 2
	}}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.AwaitLeader())
		var responses []<-chan *lockstepv1.NodeFrame
		var frames []*lockstepv1.ClientFrame
		for range 30 {
			f := g.acquireFrame("/a", 0, 0)
			response, err := g.opsStream.Send(f)
			require.NoError(t, err)
			frames, responses = append(frames, f), append(responses, response)
		}
		rejected := 0
		for i, response := range responses {
			f := <-response
			for f.GetGranted() == nil { // the queue may still be full on retry
				require.Equal(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, f.GetProblem().GetCode(), "%v", f)
				require.Positive(t, f.GetProblem().GetRetryAfterNs())
				rejected++
				require.Less(t, rejected, 10*len(frames), "the overload does not pass")
				sleep(c, time.Duration(f.GetProblem().GetRetryAfterNs()))
				f = g.opsStream.MustCall(proto.CloneOf(frames[i]))
			}
		}
		assert.Positive(t, rejected)
		assert.EqualValues(t, 30, g.getSessionState().GetSessionState().GetGrants()[0].GetGrant().GetHoldCount())
	})
}

func TestSessionsExpireUnderAFloodOfRequests(t *testing.T) {
	withCluster(t, nodestest.Config{Latency: time.Millisecond, ConfigureNode: func(cfg *nodes.Config) {
		cfg.Proposer.MaxQueuedPerPrincipal = 1
	}}, func(t *testing.T, c *nodestest.Cluster) {
		dying := newRawClient(t, c, "dying", c.AwaitLeader())
		dying.acquire("/d")
		since := c.Clocks().Mono.Now()
		g := newRawClient(t, c, "g", c.AwaitLeader())
		for !hasSessionEnded(c, dying.session) {
			require.Less(t, c.Clocks().Mono.Since(since), 2*sessionTTL)
			var open []<-chan *lockstepv1.NodeFrame
			for range 5 {
				f := g.acquireFrame("/a", 0, 0)
				f.GetAcquire().Header.AckedThrough = g.sequence - 1
				response, err := g.opsStream.Send(f)
				require.NoError(t, err)
				open = append(open, response)
			}
			for _, response := range open {
				<-response
			}
			g.sendHeartbeat()
			sleep(c, 100*time.Millisecond)
		}
		assert.LessOrEqual(t, c.Clocks().Mono.Since(since), sessionTTL+time.Second)
	})
}
