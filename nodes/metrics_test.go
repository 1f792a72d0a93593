package nodes_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
)

// blockingLog is a log whose writes block until the channel in unblockCh is closed.
type blockingLog struct {
	*memstore.Store
	unblockCh atomic.Pointer[chan struct{}]
}

func (l *blockingLog) StoreLogs(entries []*raft.Log) error {
	if stuck := l.unblockCh.Load(); stuck != nil {
		<-*stuck
	}
	return l.Store.StoreLogs(entries)
}

func TestLagCountsEntriesThatHaveNotArrived(t *testing.T) {
	logs := map[string]*blockingLog{}
	cfg := nodestest.Config{NewObserver: new(nodestest.CountingMeter).ObserverFor, NewStores: func(name string) raftwire.Stores {
		logs[name] = &blockingLog{Store: memstore.New()}
		return raftwire.Stores{Log: logs[name], Stable: logs[name], Snapshots: logs[name]}
	}}
	withCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
		c.AwaitLeader()
		c.Clocks().Mono.Sleep(time.Minute) // let the new cluster write its internal entries
		holder, slow := newRawClient(t, c, "holder", c.AwaitLeader()), c.Followers()[0]
		require.Zero(t, c.Node(slow).Lag().EntriesBehind)
		stuck := make(chan struct{})
		logs[slow].unblockCh.Store(&stuck)
		for i := range 100 {
			holder.acquire(fmt.Sprint("/jobs/", i))
		}
		assert.EqualValues(t, 100, c.Node(slow).Lag().EntriesBehind)
		assert.EqualValues(t, 100, c.Node(slow).Status().GetLagEntries())
		assert.Zero(t, c.Node(c.AwaitLeader()).Lag().EntriesBehind)
		close(stuck)
		c.Await("the follower catches up", func() bool { return c.Node(slow).Lag().EntriesBehind == 0 })
	})
}

func TestPartitionedNodeLagGrows(t *testing.T) {
	withCluster(t, nodestest.Config{NewObserver: new(nodestest.CountingMeter).ObserverFor}, func(t *testing.T, c *nodestest.Cluster) {
		c.Clocks().Mono.Sleep(time.Minute)
		name := c.Followers()[0]
		assert.Less(t, c.Node(name).Lag().SinceUpToDate, time.Second, "an idle node is not behind")
		assert.Zero(t, c.Node(name).Status().GetLagTimeNs())
		c.Isolate(name)
		c.Clocks().Mono.Sleep(time.Minute)
		assert.InDelta(t, time.Minute, c.Node(name).Lag().SinceUpToDate, float64(time.Second))
		assert.InDelta(t, time.Minute, c.Node(name).Status().GetLagTimeNs(), float64(time.Second))
	})
}

func TestStreamRequestsAreMeteredOnce(t *testing.T) {
	meter := new(nodestest.CountingMeter)
	withCluster(t, nodestest.Config{NewObserver: meter.ObserverFor}, func(t *testing.T, c *nodestest.Cluster) {
		setUpACL(t, c)
		explain := func(path string) *lockstepv1.ClientFrame {
			return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Explain{Explain: &lockstepv1.Explain{Path: path}}}
		}
		network, _ := c.NewClientHost("stranger")
		var caller *nodestest.RawClient
		for _, node := range []string{c.AwaitLeader(), c.Followers()[0]} {
			caller = nodestest.NewRawClient(t, c.Connect(network, node))
			meter.TakeCounts()
			for _, path := range []string{"/mine/a", "/victim/a", "no path"} {
				_, err := caller.Call(explain(path))
				require.NoError(t, err)
			}
			assert.Equal(t, map[string]int{"native ok": 1, "native denied": 1, "native invalid": 1}, meter.TakeCounts(), node)
		}
		c.Isolate(c.AwaitLeader())
		_, err := caller.Call(explain("/mine/a"))
		require.Error(t, err)
		assert.Equal(t, map[string]int{"native failed untimed": 1}, meter.TakeCounts())
	})
}

func TestOnlyOperatorsGetBugReports(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		setUpACL(t, c)
		request := func(principal string) *lockstepv1.BackupFrame {
			return firstBackupFrame(t, c, principal, "n1", &lockstepv1.BackupRequest{BugReport: true})
		}
		check := func() {
			assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, request("stranger").GetProblem().GetCode())
			assert.Equal(t, "n1", string(request("ops").GetData()))
		}
		check()
		c.Crash("n2")
		c.Crash("n3")
		c.Clocks().Mono.Sleep(time.Minute)
		check()

		c.Crash("n1")
		c.StartNode("n1")
		c.Clocks().Mono.Sleep(5 * time.Second)
		assert.Contains(t, request("stranger").GetProblem().GetDetail(), "cannot check operator permissions", "the ACL is not applied yet")
	})
}

func firstBackupFrame(t *testing.T, c *nodestest.Cluster, principal, node string, m *lockstepv1.BackupRequest) *lockstepv1.BackupFrame {
	t.Helper()
	network, _ := c.NewClientHost(principal)
	stream, frames := nodestest.OpenStream(t, c.Connect(network, node), transport.PurposeBulk)
	request, err := transport.AppendMessage(nil, m)
	require.NoError(t, err)
	_, err = stream.Write(request)
	require.NoError(t, err)
	require.NoError(t, transport.ReadMessage(frames, new(lockstepv1.Welcome)))
	response := new(lockstepv1.BackupFrame)
	require.NoError(t, transport.ReadMessage(frames, response))
	return response
}
