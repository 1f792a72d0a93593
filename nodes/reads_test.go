package nodes_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
)

func listLocksFrame(stale *int64, prefix, after string, limit uint32) *lockstepv1.ClientFrame {
	list := &lockstepv1.ListLocks{Prefix: prefix, AfterPath: after, Limit: limit}
	if stale != nil {
		list.Consistency = &lockstepv1.Consistency{MaxStalenessNs: stale}
	}
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: list}}
}

func maxStaleness(d time.Duration) *int64 {
	ns := int64(d)
	return &ns
}

func TestStaleReadsEnforceMaxStaleness(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.AwaitLeader())
		g.acquire("/a")
		follower := c.Followers()[0]
		c.Await("the follower knows the leader", func() bool { return c.Node(follower).CheckReadiness() == nil })
		network, _ := c.NewClientHost("reader")
		reader := nodestest.NewRawClient(t, c.Connect(network, follower))

		fresh := reader.MustCall(listLocksFrame(maxStaleness(time.Second), "/", "", 0)).GetLockList()
		require.NotNil(t, fresh)
		assert.Equal(t, follower, fresh.GetReadInfo().GetNode())
		assert.False(t, fresh.GetReadInfo().GetLinearizable())
		assert.Len(t, fresh.GetLocks(), 1, "the follower waited until its state was as fresh as the call")
		assert.LessOrEqual(t, fresh.GetReadInfo().GetStalenessNs(), int64(time.Second))

		c.Isolate(follower)
		g.acquire("/b")
		for range 5 {
			sleep(c, 2*time.Second)
			require.Equal(t, heartbeatAlive, g.sendHeartbeat())
		}
		problem := reader.MustCall(listLocksFrame(maxStaleness(time.Second), "/", "", 0)).GetProblem()
		assert.Equal(t, lockstepv1.Code_CODE_TOO_STALE, problem.GetCode(), "%v", problem)
		old := reader.MustCall(listLocksFrame(maxStaleness(-1), "/", "", 0)).GetLockList()
		require.NotNil(t, old)
		assert.Len(t, old.GetLocks(), 1)
		assert.GreaterOrEqual(t, old.GetReadInfo().GetStalenessNs(), int64(10*time.Second), "how old it may be is shown")

		c.Net().HealAll()
		c.Await("a fresh response with both locks", func() bool {
			return len(reader.MustCall(listLocksFrame(maxStaleness(time.Second), "/", "", 0)).GetLockList().GetLocks()) == 2
		})
	})
}

// A stopped follower will never apply the leader's read index, so it must not keep waiting for it.
func TestShutdownInterruptsReadIndexWait(t *testing.T) {
	const latency = time.Millisecond
	withCluster(t, nodestest.Config{Latency: latency}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.AwaitLeader())
		name := c.Followers()[0]
		follower := c.Node(name)
		c.Await("the follower is ready", func() bool { return follower.CheckReadiness() == nil })
		follower.Lag() // opens the stream to the leader

		// Followers only learn about a commit from the next AppendEntries, which is usually later than ReadIndex.
		var waiting atomic.Bool
		for i := 0; !waiting.Load(); i++ {
			require.Less(t, i, 100, "the follower never fell behind")
			g.acquire(fmt.Sprintf("/a/%d", i))
			waiting.Store(true)
			go func() {
				follower.Lag()
				waiting.Store(false)
			}()
			sleep(c, 5*latency) // one round trip to the leader, and one for its quorum check
		}
		c.Crash(name)
		synctest.Wait()
		assert.False(t, waiting.Load())
	})
}

// A restarted node only has its last snapshot, so it must not report locks as free.
func TestLeaderlessNodeDoesNotReportFreeLocks(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		newRawClient(t, c, "g", c.AwaitLeader()).acquire("/a")
		for _, name := range c.Names() {
			c.Crash(name)
		}
		first, second := c.Names()[0], c.Names()[1]
		c.StartNode(first)
		c.Await("the node runs", func() bool { return c.Node(first).CheckLiveness() == nil })
		network, _ := c.NewClientHost("reader")
		reader := nodestest.NewRawClient(t, c.Connect(network, first))
		problem := reader.MustCall(listLocksFrame(maxStaleness(-1), "/", "", 0)).GetProblem()
		require.NotNil(t, problem)
		assert.Equal(t, lockstepv1.Code_CODE_NO_LEADER, problem.GetCode(), "clients ask another node")
		assert.Contains(t, problem.GetDetail(), first+" cannot serve reads because it has not reached a leader")

		c.StartNode(second)
		c.Await("the node knows the lock again", func() bool {
			return len(reader.MustCall(listLocksFrame(maxStaleness(-1), "/", "", 0)).GetLockList().GetLocks()) == 1
		})
	})
}

func TestLinearizableListPagination(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.AwaitLeader())
		for i := range 7 {
			g.acquire(fmt.Sprintf("/t/%d", i))
		}
		g.acquire("/tt")
		for _, node := range c.Names() {
			c.Await(node+" knows the leader", func() bool { return c.Node(node).CheckReadiness() == nil })
			reader := nodestest.NewRawClient(t, c.Connect(g.network, node))
			var paths []string
			for after, more := "", true; more; {
				list := reader.MustCall(listLocksFrame(nil, "/t", after, 3)).GetLockList()
				require.NotNil(t, list)
				assert.True(t, list.GetReadInfo().GetLinearizable())
				for _, l := range list.GetLocks() {
					paths = append(paths, l.GetPath())
					after = l.GetPath()
				}
				more = list.GetMore()
			}
			assert.Equal(t, []string{"/t/0", "/t/1", "/t/2", "/t/3", "/t/4", "/t/5", "/t/6"}, paths, "at %s", node)
		}
		sessions := g.opsStream.MustCall(&lockstepv1.ClientFrame{
			Body: &lockstepv1.ClientFrame_ListSessions{ListSessions: &lockstepv1.ListSessions{}},
		}).GetSessionList()
		require.Len(t, sessions.GetSessions(), 1)
		assert.EqualValues(t, 8, sessions.GetSessions()[0].GetGrants())
	})
}

// The reported age of a lock must keep increasing even if there are no writes.
func TestListingTimeAdvancesWhileIdle(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.AwaitLeader())
		g.acquire("/a")
		for range 5 {
			sleep(c, 2*time.Second)
			require.Equal(t, heartbeatAlive, g.sendHeartbeat())
		}
		list := g.opsStream.MustCall(listLocksFrame(nil, "/a", "", 0)).GetLockList()
		require.Len(t, list.GetLocks(), 1)
		lock := list.GetLocks()[0]
		assert.GreaterOrEqual(t, lock.GetNowNs()-lock.GetHolders()[0].GetGrantedAtNs(), uint64(10*time.Second))
	})
}

type rawWatcher struct {
	t      *testing.T
	stream transport.Stream
	frames *transport.FrameReader
}

func newRawWatcher(t *testing.T, conn transport.Conn, start *lockstepv1.StartWatch) *rawWatcher {
	t.Helper()
	w := &rawWatcher{t: t}
	w.stream, w.frames = nodestest.OpenStream(t, conn, transport.PurposeWatch)
	require.NoError(t, transport.ReadMessage(w.frames, new(lockstepv1.Welcome)))
	frame, err := transport.AppendMessage(nil, &lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Start{Start: start}})
	require.NoError(t, err)
	_, err = w.stream.Write(frame)
	require.NoError(t, err)
	return w
}

func (w *rawWatcher) nextFrame() *lockstepv1.WatchFrame {
	w.t.Helper()
	f := new(lockstepv1.WatchFrame)
	require.NoError(w.t, transport.ReadMessage(w.frames, f))
	return f
}

func TestWatchResumesAfterNodeRestart(t *testing.T) {
	withCluster(t, nodestest.Config{ConfigureNode: func(cfg *nodes.Config) {
		cfg.CommitTimeout = 5 * time.Millisecond
	}}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.AwaitLeader())
		follower := c.Followers()[0]
		network, _ := c.NewClientHost("watcher")
		after := &lockstepv1.Position{}
		var seen []uint64
		acquired := 0
		for round := range 4 {
			c.Await("the follower serves", func() bool { return c.Node(follower).CheckLiveness() == nil })
			w := newRawWatcher(t, c.Connect(network, follower), &lockstepv1.StartWatch{Watch: 1, Prefix: "/w", AfterPosition: after})
			for range 5 {
				acquired++
				grant := g.acquire(fmt.Sprintf("/w/%d", acquired))
				g.acquire("/other/" + fmt.Sprint(acquired))
				_ = grant
			}
			g.sendHeartbeat()
			for len(seen) < acquired {
				f := w.nextFrame()
				require.Nil(t, f.GetEnded(), "round %d: %v", round, f)
				for _, e := range f.GetEvents().GetEvents() {
					if e.GetKind() == lockstepv1.EventKind_EVENT_KIND_GRANTED {
						seen = append(seen, e.GetToken())
					}
				}
				if f.GetEvents() != nil {
					after = f.GetEvents().GetThroughPosition()
				}
			}
			c.Crash(follower)
			c.StartNode(follower)
		}
		require.Len(t, seen, acquired)
		for i, token := range seen {
			assert.EqualValues(t, 2*i+1, token, "in order, none twice, none left out")
		}
	})
}
