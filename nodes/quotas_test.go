package nodes_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
)

func setQuota(t *testing.T, g *rawClient, quota *lockstepv1.Quota) {
	t.Helper()
	f := g.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetAcl{SetAcl: &lockstepv1.SetACL{
		Header: g.nextHeader(), Acl: &lockstepv1.ACL{Quotas: []*lockstepv1.Quota{quota}},
	}}})
	require.NotNil(t, f.GetDone(), "%v", f)
}

// A principal over its quota gets a retry delay and can still release its locks.
func TestRequestRateIsLimited(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		other := newRawClient(t, c, "other", c.AwaitLeader())
		setQuota(t, other, &lockstepv1.Quota{Principal: "hasty", Requests: 10})
		g := newRawClient(t, c, "hasty", c.AwaitLeader())
		grant := g.acquire("/x")
		list := listLocksFrame(nil, "/", "", 0)
		var wait time.Duration
		for n := 0; wait == 0; n++ {
			require.Less(t, n, 10)
			if p := g.opsStream.MustCall(list).GetProblem(); p != nil {
				assert.Equal(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, p.GetCode())
				assert.Contains(t, p.GetDetail(), "exceeded its quota of 10 requests per second")
				wait = time.Duration(p.GetRetryAfterNs())
			}
		}
		for range 100 {
			bound := g.opsStream.MustCall(g.bindFrame())
			require.NotNil(t, bound.GetSessionBound(), "a session that cannot be bound expires: %v", bound)
		}
		g.release(grant)
		assert.Nil(t, other.opsStream.MustCall(list).GetProblem(), "others go on")
		sleep(c, wait+100*time.Millisecond) // the release was charged too
		assert.Nil(t, g.opsStream.MustCall(list).GetProblem())
		assert.NotNil(t, g.opsStream.MustCall(list).GetProblem())
	})
}

// A principal that has exhausted its quota must not generate many log entries. Every entry requires an
// fsync on each node, which delays other clients' commands.
func TestExhaustedQuotaLimitsLogEntries(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		// A pending release could otherwise be batched with the cluster version upgrade.
		c.Await("the cluster version is raised", func() bool { return c.Node(c.AwaitLeader()).ClusterVersion() == engine.MaxClusterVersion })
		setQuota(t, newRawClient(t, c, "other", c.AwaitLeader()), &lockstepv1.Quota{Principal: "hasty", Requests: 20})
		g := newRawClient(t, c, "hasty", c.AwaitLeader())
		clock := clockwork.NewRealClock() // virtual time, because this runs under synctest
		twoReleases := func(before func()) time.Duration {
			first, second := g.acquire("/x"), g.acquire("/y")
			before()
			g.release(first)
			began := clock.Now()
			g.release(second)
			return clock.Since(began)
		}
		assert.Less(t, twoReleases(func() {}), 10*time.Millisecond)
		assert.Greater(t, twoReleases(func() {
			for n := 0; g.opsStream.MustCall(listLocksFrame(nil, "/", "", 0)).GetProblem() == nil; n++ {
				require.Less(t, n, 40)
			}
		}), 15*time.Millisecond)
	})
}

// A request uses quota in proportion to its engine.CommandWeight.
func TestQuotaIsChargedByCommandWeight(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		setQuota(t, newRawClient(t, c, "other", c.AwaitLeader()), &lockstepv1.Quota{Principal: "busy", Requests: 100})
		g := newRawClient(t, c, "busy", c.AwaitLeader())
		change := func() *lockstepv1.NodeFrame {
			return g.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetRules{SetRules: &lockstepv1.SetRules{
				Header: g.nextHeader(), Path: "/x", Policy: lockstepv1.Policy_POLICY_PRIORITY,
			}}})
		}
		assert.NotNil(t, change().GetDone())
		assert.NotNil(t, change().GetDone())
		assert.Equal(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, change().GetProblem().GetCode())
	})
}

// Requests are charged for the cost of deadlock detection.
func TestQuotaIsChargedForDeadlockSearch(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		c.Await("the cluster version is raised", func() bool { return c.Node(c.AwaitLeader()).ClusterVersion() == engine.MaxClusterVersion })
		g := newRawClient(t, c, "busy", c.AwaitLeader())
		acquireAs := func(owner, lock int) *lockstepv1.NodeFrame {
			request := g.acquireFrame(fmt.Sprint("/chain/", lock), -1, 0)
			request.GetAcquire().Owner, request.GetAcquire().Header.AckedThrough = uint64(owner), g.sequence-1
			return g.opsStream.MustCall(request)
		}
		const length = 200
		for i := 1; i <= length; i++ {
			require.NotNil(t, acquireAs(i, i).GetGranted())
			require.True(t, i == 1 || acquireAs(i-1, i).GetQueued() != nil)
		}
		setQuota(t, newRawClient(t, c, "other", c.AwaitLeader()), &lockstepv1.Quota{Principal: "busy", Requests: 200})
		deadlocks := 0
		for deadlocks < 50 && acquireAs(length, 1).GetRejection() != nil {
			deadlocks++
		}
		assert.Contains(t, []int{2, 3, 4, 5}, deadlocks)
	})
}

// paddedRequestFrame returns a session request padded to about n bytes with two-byte fields.
func paddedRequestFrame(n int) *lockstepv1.ClientFrame {
	open := &lockstepv1.OpenSession{Secret: make([]byte, 32)}
	for range n / 2 {
		open.EnclosingOwners = append(open.EnclosingOwners, new(lockstepv1.OpenSession_EnclosingOwner))
	}
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: open}}
}

// Requests are charged by size, even if they are invalid.
func TestQuotaIsChargedByRequestSize(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		setQuota(t, newRawClient(t, c, "other", c.AwaitLeader()), &lockstepv1.Quota{Principal: "busy", Requests: 50})
		g := newRawClient(t, c, "busy", c.AwaitLeader())
		assert.NotEqual(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, g.opsStream.MustCall(paddedRequestFrame(60<<10)).GetProblem().GetCode())
		assert.Equal(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, g.opsStream.MustCall(paddedRequestFrame(60<<10)).GetProblem().GetCode())
	})
}

// Large requests are throttled to 1 MiB/s, even if they fit in the stream buffer and are then rejected.
func TestLargeRequestsAreThrottled(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		setQuota(t, newRawClient(t, c, "other", c.AwaitLeader()), &lockstepv1.Quota{Principal: "busy", Requests: 1_000_000})
		g, mono := newRawClient(t, c, "busy", c.AwaitLeader()), c.Clocks().Mono
		began, request := mono.Now(), paddedRequestFrame(32<<10)
		for range 96 {
			g.opsStream.MustCall(request)
		}
		assert.Greater(t, mono.Since(began), 1900*time.Millisecond, "3 MiB, of which one arrives at once")
	})
}

// Opening more streams does not let a principal trigger rejections any faster.
func TestMoreStreamsDoNotRaiseRejectionRate(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, mono := c.AwaitLeader(), c.Clocks().Mono
		setQuota(t, newRawClient(t, c, "other", leader), &lockstepv1.Quota{Principal: "hasty", Requests: 1})
		rejections := func(streams int) (all int) {
			counts, until := make(chan int, streams), mono.Now().Add(2*time.Second)
			for range streams {
				network, _ := c.NewClientHost("hasty")
				stream := nodestest.NewRawClient(t, c.Connect(network, leader))
				go func() {
					rejected := 0
					for mono.Now().Before(until) {
						if response, err := stream.Call(listLocksFrame(nil, "/", "", 0)); assert.NoError(t, err) && response.GetProblem() != nil {
							rejected++
						}
					}
					counts <- rejected
				}()
			}
			for range streams {
				all += <-counts
			}
			return all
		}
		one := rejections(1)
		assert.Greater(t, one, 100)
		assert.Less(t, rejections(20), 2*one)
	})
}

// Once an ACL exists, non-operators get a default request quota.
func TestDefaultQuotaAppliesOnceACLExists(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		busy := func(g *rawClient) *lockstepv1.Problem {
			for range 2100 {
				if p := g.opsStream.MustCall(listLocksFrame(nil, "/mine", "", 0)).GetProblem(); p != nil {
					return p
				}
			}
			return nil
		}
		before := newRawClient(t, c, "stranger", c.AwaitLeader())
		assert.Nil(t, busy(before), "there are no rules yet")
		ops, _ := setUpACL(t, c)
		assert.Contains(t, busy(newRawClient(t, c, "stranger", c.AwaitLeader())).GetDetail(), "exceeded its quota of 1000 requests per second")
		assert.Nil(t, busy(ops))
	})
}

// Invalid requests are charged to the quota too.
func TestInvalidRequestsAreChargedToQuota(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		setQuota(t, newRawClient(t, c, "other", c.AwaitLeader()), &lockstepv1.Quota{Principal: "wrong", Requests: 10})
		g := newRawClient(t, c, "wrong", c.AwaitLeader())
		code := lockstepv1.Code_CODE_INVALID
		for n := 0; code == lockstepv1.Code_CODE_INVALID; n++ {
			require.Less(t, n, 20)
			code = g.opsStream.MustCall(listLocksFrame(nil, "no path", "", 0)).GetProblem().GetCode()
		}
		assert.Equal(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, code)
	})
}

// Heartbeats are throttled because they cost much more to process than to send.
func TestHeartbeatsAreThrottled(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		_, other := setUpACL(t, c)
		g := newRawClient(t, c, "stranger", c.AwaitLeader())
		for _, node := range []string{c.AwaitLeader(), c.Followers()[0]} {
			g.reconnectAndBind(node)
			stream, frames := nodestest.OpenStream(t, g.conn, transport.PurposeHeartbeat)
			require.NoError(t, transport.ReadMessage(frames, new(lockstepv1.Welcome)))
			bundle, err := transport.AppendMessage(nil, nodestest.HeartbeatFrame(1, slices.Repeat([]uint64{999}, 1000)...))
			require.NoError(t, err)
			began := c.Clocks().Mono.Now()
			go func() {
				for range 60 {
					_, _ = stream.Write(bundle)
				}
			}()
			for range 60 {
				reply := new(lockstepv1.NodeFrame)
				require.NoError(t, transport.ReadMessage(frames, reply))
				require.Len(t, reply.GetHeartbeatReply().GetResults(), 1000, "they wait, and are not rejected")
			}
			assert.Greater(t, c.Clocks().Mono.Since(began), 1500*time.Millisecond)
			assert.Equal(t, heartbeatAlive, other.sendHeartbeat())
			stream.Reset()
		}
	})
}

func TestWatchQuotaIsEnforced(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "curious", c.AwaitLeader())
		setQuota(t, g, &lockstepv1.Quota{Principal: "cur*", Watches: 2})
		conn := c.Connect(g.network, c.AwaitLeader())
		start := &lockstepv1.StartWatch{Watch: 1, Prefix: "/x"}
		first := newRawWatcher(t, conn, start)
		require.NotNil(t, first.nextFrame().GetStarted())
		second := newRawWatcher(t, conn, start)
		require.NotNil(t, second.nextFrame().GetStarted())
		third := newRawWatcher(t, conn, start)
		assert.Equal(t, lockstepv1.WatchEnded_REASON_QUOTA, third.nextFrame().GetEnded().GetReason())

		stop, err := transport.AppendMessage(nil,
			&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Stop{Stop: &lockstepv1.StopWatch{Watch: 1}}})
		require.NoError(t, err)
		_, err = first.stream.Write(stop)
		require.NoError(t, err)
		for ended := false; !ended; {
			ended = first.nextFrame().GetEnded() != nil
		}
		assert.NotNil(t, newRawWatcher(t, conn, start).nextFrame().GetStarted(), "a closed watch frees capacity")
	})
}

// Every node closes connections that use a revoked certificate and rejects new ones with an explanation.
func TestAllNodesDisconnectRevokedCertificates(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		ops := newRawClient(t, c, "ops", c.AwaitLeader())
		thief, _ := c.NewClientHost("thief")
		var conns []transport.Conn
		for _, node := range c.Names() {
			c.Await(node+" knows the leader", func() bool { return c.Node(node).CheckReadiness() == nil })
			conns = append(conns, c.Connect(thief, node))
			nodestest.NewRawClient(t, conns[len(conns)-1]).MustCall(listLocksFrame(nil, "/", "", 0))
		}
		f := ops.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetAcl{SetAcl: &lockstepv1.SetACL{
			Header: ops.nextHeader(), Acl: &lockstepv1.ACL{Revoked: []*lockstepv1.RevokedCertificate{{Principal: "thief", IssuedBefore: 1}}},
		}}})
		require.NotNil(t, f.GetDone(), "%v", f)
		began := c.Clocks().Mono.Now()
		for _, conn := range conns {
			c.Await("a closed connection", func() bool { return conn.Context().Err() != nil })
		}
		assert.Less(t, c.Clocks().Mono.Since(began), time.Second)
		for _, node := range c.Names() {
			conn := c.Connect(thief, node)
			_, frames := nodestest.OpenStream(t, conn, transport.PurposeOps)
			welcome := new(lockstepv1.Welcome)
			require.NoError(t, transport.ReadMessage(frames, welcome))
			assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, welcome.GetProblem().GetCode())
			assert.Contains(t, welcome.GetProblem().GetDetail(), `certificates for "thief" issued before`)
		}
		assert.NotNil(t, ops.opsStream.MustCall(listLocksFrame(nil, "/", "", 0)).GetLockList(), "others go on")
	})
}
