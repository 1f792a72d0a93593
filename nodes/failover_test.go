package nodes_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/nodestest"
	"lockstep/transport/clocks"
)

var monoClock = clocks.AllMonotonic().Mono

func sleepFor(d time.Duration) { <-monoClock.After(d) }

// Failover must be fast after both a host failure and a killed process.
func TestNextLeaderServesWithinHalfASecond(t *testing.T) {
	for how, failLeader := range map[string]func(c *nodestest.Cluster, leader string){
		"machine": func(c *nodestest.Cluster, leader string) { c.Isolate(leader) },
		"process": func(c *nodestest.Cluster, leader string) { c.Crash(leader) },
	} {
		t.Run(how, func(t *testing.T) {
			withCluster(t, nodestest.Config{Latency: time.Millisecond}, func(t *testing.T, c *nodestest.Cluster) {
				for range 5 {
					sleepFor(10 * time.Second)
					old := c.AwaitLeader()
					failLeader(c, old)
					lost := monoClock.Now()
					c.Await("a new leader", func() bool { return c.CurrentLeader() != old && c.CurrentLeader() != "" })
					assert.Less(t, monoClock.Since(lost), 500*time.Millisecond)
					if how == "process" {
						c.StartNode(old)
					}
					c.Net().HealAll()
				}
			})
		})
	}
}

type slowLog struct {
	*memstore.Store
	writeLatency *atomic.Int64
}

func (l slowLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l slowLog) StoreLogs(entries []*raft.Log) error {
	sleepFor(time.Duration(l.writeLatency.Load()))
	return l.Store.StoreLogs(entries)
}

// newSlowLogConfig configures a cluster with a slowLog on each node. latencies holds each node's write latency.
func newSlowLogConfig() (cfg nodestest.Config, latencies map[string]*atomic.Int64) {
	latencies = map[string]*atomic.Int64{}
	cfg.NewStores = func(name string) raftwire.Stores {
		latencies[name] = new(atomic.Int64)
		store := memstore.New()
		return raftwire.Stores{Log: slowLog{store, latencies[name]}, Stable: store, Snapshots: store}
	}
	return cfg, latencies
}

// A single stalled write must not cause a leader change. TestGrayFailures tests a disk that stays slow.
func TestShortDiskStallKeepsLeader(t *testing.T) {
	cfg, latencies := newSlowLogConfig()
	withCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.AwaitLeader()
		network, _ := c.NewClientHost("someone")
		caller := nodestest.NewRawClient(t, c.Connect(network, leader))
		session := caller.MustCall(defaultOpenSessionFrame()).GetSessionOpened().GetSession()
		term := c.Node(leader).Status().GetTerm()
		sequence := uint64(0)
		for _, slow := range append(c.Names(), c.Names()...) {
			latencies[slow].Store(int64(700 * time.Millisecond))
			monoClock.AfterFunc(699*time.Millisecond, func() { latencies[slow].Store(0) })
			sequence++
			require.NotNil(t, caller.MustCall(newAcquireFrame(session, sequence, "/a/"+slow+monoClock.Now().String(), 0)))
			sleepFor(2 * time.Second)
			assert.Equal(t, leader, c.CurrentLeader(), "%s was slow", slow)
			assert.Equal(t, term, c.Node(leader).Status().GetTerm(), "%s was slow", slow)
		}
	})
}

// Readiness gates rolling restarts, so a node must not be ready until it has caught up.
func TestRestartedNodeIsReadyWhenItHasCaughtUp(t *testing.T) {
	disks := map[string]slowLog{}
	cfg := nodestest.Config{NewStores: func(name string) raftwire.Stores {
		if disks[name].Store == nil {
			disks[name] = slowLog{memstore.New(), new(atomic.Int64)}
		}
		disk := disks[name]
		return raftwire.Stores{Log: disk, Stable: disk.Store, Snapshots: disk.Store}
	}}
	withCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
		back := c.Followers()[0]
		c.Crash(back)
		newRawClient(t, c, "g", c.AwaitLeader()).acquire("/a")
		has := c.Node(c.AwaitLeader()).Stats().AppliedIndex
		disks[back].writeLatency.Store(int64(400 * time.Millisecond))
		c.StartNode(back)
		c.Await("it is ready", func() bool { return c.Node(back).CheckReadiness() == nil })
		assert.GreaterOrEqual(t, c.Node(back).Stats().AppliedIndex, has)
	})
}

func TestSlowDiskResignationRules(t *testing.T) {
	for name, c := range map[string]struct {
		// latencies holds the write latency for the leader and each follower.
		latencies [3]time.Duration
		resigns   bool
	}{
		"the leader's":           {[3]time.Duration{5 * time.Second}, true},
		"the leader's, a little": {[3]time.Duration{800 * time.Millisecond}, true},
		"a follower's":           {[3]time.Duration{0, 5 * time.Second}, false},
		"a majority":             {[3]time.Duration{2 * time.Second, 2 * time.Second}, false},
		"all":                    {[3]time.Duration{time.Second, 600 * time.Millisecond, 400 * time.Millisecond}, false},
		"all, very":              {[3]time.Duration{3 * time.Second, 3 * time.Second, 3 * time.Second}, false},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, latencies := newSlowLogConfig()
			withCluster(t, cfg, func(t *testing.T, cluster *nodestest.Cluster) {
				old := cluster.AwaitLeader()
				sleepFor(time.Second)
				term := cluster.Node(old).Status().GetTerm()
				for i, name := range append([]string{old}, cluster.Followers()...) {
					latencies[name].Store(int64(c.latencies[i]))
				}
				network, _ := cluster.NewClientHost("someone")
				for range 10 {
					began := monoClock.Now()
					cluster.Await("a response through the first leader", func() bool {
						response, _ := nodestest.NewRawClient(t, cluster.Connect(network, old)).Call(defaultOpenSessionFrame())
						return response.GetSessionOpened() != nil
					})
					if c.resigns {
						assert.Less(t, monoClock.Since(began), 2*time.Second)
					}
				}
				if c.resigns {
					term++
				}
				assert.Equal(t, term, cluster.Node(cluster.AwaitLeader()).Status().GetTerm())
				assert.Equal(t, c.resigns, cluster.AwaitLeader() != old)
				assert.Equal(t, c.latencies[0] > 0, cluster.Node(old).Status().GetSlowWriteNs() > 0)
				for _, d := range latencies {
					d.Store(0)
				}
				sleepFor(10 * time.Second)
			})
		})
	}
}

func TestStalledLeaderRechecksPeerDiskLatency(t *testing.T) {
	const stall = 5 * time.Second
	cfg, latencies := newSlowLogConfig()
	withCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
		old, follower := c.AwaitLeader(), c.Followers()[0]
		network, _ := c.NewClientHost("someone")
		caller := nodestest.NewRawClient(t, c.Connect(network, old))
		sleepFor(time.Second)
		latencies[follower].Store(int64(600 * time.Millisecond))
		caller.MustCall(defaultOpenSessionFrame())
		sleepFor(time.Second)
		latencies[follower].Store(0)
		latencies[old].Store(int64(stall))
		go func() { _, _ = caller.Call(defaultOpenSessionFrame()) }()
		sleepFor(time.Second)
		latencies[old].Store(0)
		assert.Equal(t, old, c.CurrentLeader(), "the stall is not yet much longer than the follower's slow write")
		sleepFor(stall / 2)
		assert.NotContains(t, []string{old, ""}, c.CurrentLeader())
		sleepFor(stall)
	})
}

// slowApplier makes each entry take 100 ms to apply.
type slowApplier struct{ nodestest.MemoryAuditLog }

func (*slowApplier) OnApply(*engine.Engine, *replica.AppliedEntry) { sleepFor(100 * time.Millisecond) }

func TestSlowApplyTimeTriggersSnapshot(t *testing.T) {
	// uses real time, since the applier sleeps under a mutex
	c := nodestest.Start(t, nodestest.Config{NodeCount: 1, ApplySink: new(slowApplier)})
	defer c.Stop()
	g := newRawClient(t, c, "someone", c.AwaitLeader())
	for range 6 {
		g.release(g.acquire("/a"))
	}
	c.Await("a snapshot", func() bool { return c.Node("n1").Status().GetSnapshotIndex() > 0 })
}
