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

func limit(t *testing.T, g *rawClient, quota *lockstepv1.Quota) {
	t.Helper()
	f := g.ops.Must(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetAcl{SetAcl: &lockstepv1.SetACL{
		Header: g.header(), Acl: &lockstepv1.ACL{Quotas: []*lockstepv1.Quota{quota}},
	}}})
	require.NotNil(t, f.GetDone(), "%v", f)
}

// A principal over its quota gets a retry delay and can still release its locks.
func TestRequestRateIsLimited(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		other := newRawClient(t, c, "other", c.Leader())
		limit(t, other, &lockstepv1.Quota{Principal: "hasty", Requests: 10})
		g := newRawClient(t, c, "hasty", c.Leader())
		grant := g.acquire("/x")
		list := listLocks(nil, "/", "", 0)
		var wait time.Duration
		for n := 0; wait == 0; n++ {
			require.Less(t, n, 10)
			if p := g.ops.Must(list).GetProblem(); p != nil {
				assert.Equal(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, p.GetCode())
				assert.Contains(t, p.GetDetail(), "exceeded its quota of 10 requests per second")
				wait = time.Duration(p.GetRetryAfterNs())
			}
		}
		for range 100 {
			bound := g.ops.Must(g.binding())
			require.NotNil(t, bound.GetSessionBound(), "a session that cannot be bound expires: %v", bound)
		}
		g.release(grant)
		assert.Nil(t, other.ops.Must(list).GetProblem(), "others go on")
		sleep(c, wait+100*time.Millisecond) // the release was charged too
		assert.Nil(t, g.ops.Must(list).GetProblem())
		assert.NotNil(t, g.ops.Must(list).GetProblem())
	})
}

// A principal that has exhausted its quota must not generate many log entries. Every entry requires an
// fsync on each node, which delays other clients' commands.
func TestExhaustedQuotaLimitsEntries(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		// A pending release could otherwise be batched with the cluster version upgrade.
		c.Await("the cluster version is raised", func() bool { return c.Node(c.Leader()).ClusterVersion() == engine.MaxClusterVersion })
		limit(t, newRawClient(t, c, "other", c.Leader()), &lockstepv1.Quota{Principal: "hasty", Requests: 20})
		g := newRawClient(t, c, "hasty", c.Leader())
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
			for n := 0; g.ops.Must(listLocks(nil, "/", "", 0)).GetProblem() == nil; n++ {
				require.Less(t, n, 40)
			}
		}), 15*time.Millisecond)
	})
}

// A request uses quota in proportion to its engine.CommandWeight.
func TestHeavyRequestsCostMore(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		limit(t, newRawClient(t, c, "other", c.Leader()), &lockstepv1.Quota{Principal: "busy", Requests: 100})
		g := newRawClient(t, c, "busy", c.Leader())
		change := func() *lockstepv1.NodeFrame {
			return g.ops.Must(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetRules{SetRules: &lockstepv1.SetRules{
				Header: g.header(), Path: "/x", Policy: lockstepv1.Policy_POLICY_PRIORITY,
			}}})
		}
		assert.NotNil(t, change().GetDone())
		assert.NotNil(t, change().GetDone())
		assert.Equal(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, change().GetProblem().GetCode())
	})
}

// Requests are charged for the cost of deadlock detection.
func TestLongSearchesCostMore(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		c.Await("the cluster version is raised", func() bool { return c.Node(c.Leader()).ClusterVersion() == engine.MaxClusterVersion })
		g := newRawClient(t, c, "busy", c.Leader())
		ask := func(owner, lock int) *lockstepv1.NodeFrame {
			request := g.acquireFrame(fmt.Sprint("/chain/", lock), -1, 0)
			request.GetAcquire().Owner, request.GetAcquire().Header.AckedThrough = uint64(owner), g.sequence-1
			return g.ops.Must(request)
		}
		const length = 200
		for i := 1; i <= length; i++ {
			require.NotNil(t, ask(i, i).GetGranted())
			require.True(t, i == 1 || ask(i-1, i).GetQueued() != nil)
		}
		limit(t, newRawClient(t, c, "other", c.Leader()), &lockstepv1.Quota{Principal: "busy", Requests: 200})
		circles := 0
		for circles < 50 && ask(length, 1).GetRejection() != nil {
			circles++
		}
		assert.Contains(t, []int{2, 3, 4, 5}, circles)
	})
}

// padded returns a session request padded to about n bytes with two-byte fields.
func padded(n int) *lockstepv1.ClientFrame {
	open := &lockstepv1.OpenSession{Secret: make([]byte, 32)}
	for range n / 2 {
		open.EnclosingOwners = append(open.EnclosingOwners, new(lockstepv1.OpenSession_EnclosingOwner))
	}
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_OpenSession{OpenSession: open}}
}

// Requests are charged by size, even if they are invalid.
func TestLargeRequestsCostMore(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		limit(t, newRawClient(t, c, "other", c.Leader()), &lockstepv1.Quota{Principal: "busy", Requests: 50})
		g := newRawClient(t, c, "busy", c.Leader())
		assert.NotEqual(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, g.ops.Must(padded(60<<10)).GetProblem().GetCode())
		assert.Equal(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, g.ops.Must(padded(60<<10)).GetProblem().GetCode())
	})
}

// Large requests are throttled to 1 MiB/s, even if they fit in the stream buffer and are then rejected.
func TestLargeRequestsArePaced(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		limit(t, newRawClient(t, c, "other", c.Leader()), &lockstepv1.Quota{Principal: "busy", Requests: 1_000_000})
		g, mono := newRawClient(t, c, "busy", c.Leader()), c.Clocks().Mono
		began, request := mono.Now(), padded(32<<10)
		for range 96 {
			g.ops.Must(request)
		}
		assert.Greater(t, mono.Since(began), 1900*time.Millisecond, "3 MiB, of which one arrives at once")
	})
}

// Opening more streams does not let a principal trigger rejections any faster.
func TestStreamsOfAPrincipalShareItsRejections(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, mono := c.Leader(), c.Clocks().Mono
		limit(t, newRawClient(t, c, "other", leader), &lockstepv1.Quota{Principal: "hasty", Requests: 1})
		rejections := func(streams int) (all int) {
			counts, until := make(chan int, streams), mono.Now().Add(2*time.Second)
			for range streams {
				network, _ := c.Client("hasty")
				stream := nodestest.NewCaller(t, c.Connect(network, leader))
				go func() {
					rejected := 0
					for mono.Now().Before(until) {
						if response, err := stream.Call(listLocks(nil, "/", "", 0)); assert.NoError(t, err) && response.GetProblem() != nil {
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
func TestRequestsAreBoundedWithoutAQuota(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		busy := func(g *rawClient) *lockstepv1.Problem {
			for range 2100 {
				if p := g.ops.Must(listLocks(nil, "/mine", "", 0)).GetProblem(); p != nil {
					return p
				}
			}
			return nil
		}
		before := newRawClient(t, c, "stranger", c.Leader())
		assert.Nil(t, busy(before), "there are no rules yet")
		ops, _ := governed(t, c)
		assert.Contains(t, busy(newRawClient(t, c, "stranger", c.Leader())).GetDetail(), "exceeded its quota of 1000 requests per second")
		assert.Nil(t, busy(ops))
	})
}

// Invalid requests are charged to the quota too.
func TestInvalidRequestsAreBounded(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		limit(t, newRawClient(t, c, "other", c.Leader()), &lockstepv1.Quota{Principal: "wrong", Requests: 10})
		g := newRawClient(t, c, "wrong", c.Leader())
		code := lockstepv1.Code_CODE_INVALID
		for n := 0; code == lockstepv1.Code_CODE_INVALID; n++ {
			require.Less(t, n, 20)
			code = g.ops.Must(listLocks(nil, "no path", "", 0)).GetProblem().GetCode()
		}
		assert.Equal(t, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, code)
	})
}

// Heartbeats are throttled because they cost much more to process than to send.
func TestHeartbeatsArriveAtALimitedRate(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		_, other := governed(t, c)
		g := newRawClient(t, c, "stranger", c.Leader())
		for _, node := range []string{c.Leader(), c.Followers()[0]} {
			g.move(node)
			stream, frames := nodestest.OpenStream(t, g.conn, transport.PurposeHeartbeat)
			require.NoError(t, transport.ReadMessage(frames, new(lockstepv1.Welcome)))
			bundle, err := transport.AppendMessage(nil, nodestest.Heartbeats(1, slices.Repeat([]uint64{999}, 1000)...))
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
			assert.Equal(t, alive, other.beat())
			stream.Reset()
		}
	})
}

func TestWatchesOfAPrincipalAreBounded(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "curious", c.Leader())
		limit(t, g, &lockstepv1.Quota{Principal: "cur*", Watches: 2})
		conn := c.Connect(g.network, c.Leader())
		start := &lockstepv1.StartWatch{Watch: 1, Prefix: "/x"}
		first := newWatcher(t, conn, start)
		require.NotNil(t, first.next().GetStarted())
		second := newWatcher(t, conn, start)
		require.NotNil(t, second.next().GetStarted())
		third := newWatcher(t, conn, start)
		assert.Equal(t, lockstepv1.WatchEnded_REASON_QUOTA, third.next().GetEnded().GetReason())

		stop, err := transport.AppendMessage(nil,
			&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Stop{Stop: &lockstepv1.StopWatch{Watch: 1}}})
		require.NoError(t, err)
		_, err = first.stream.Write(stop)
		require.NoError(t, err)
		for ended := false; !ended; {
			ended = first.next().GetEnded() != nil
		}
		assert.NotNil(t, newWatcher(t, conn, start).next().GetStarted(), "a closed watch frees capacity")
	})
}

// Every node closes connections that use a revoked certificate and rejects new ones with an explanation.
func TestRevokedCertificatesAreCutOffEverywhere(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		ops := newRawClient(t, c, "ops", c.Leader())
		thief, _ := c.Client("thief")
		var conns []transport.Conn
		for _, node := range c.Names() {
			c.Await(node+" knows the leader", func() bool { return c.Node(node).Ready() == nil })
			conns = append(conns, c.Connect(thief, node))
			nodestest.NewCaller(t, conns[len(conns)-1]).Must(listLocks(nil, "/", "", 0))
		}
		f := ops.ops.Must(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetAcl{SetAcl: &lockstepv1.SetACL{
			Header: ops.header(), Acl: &lockstepv1.ACL{Revoked: []*lockstepv1.RevokedCertificate{{Principal: "thief", IssuedBefore: 1}}},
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
		assert.NotNil(t, ops.ops.Must(listLocks(nil, "/", "", 0)).GetLockList(), "others go on")
	})
}
