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

var mono = clocks.Steady().Mono

func pass(d time.Duration) { <-mono.After(d) }

// Failover must be fast after both a host failure and a killed process.
func TestNextLeaderServesWithinHalfASecond(t *testing.T) {
	for how, lose := range map[string]func(c *nodestest.Cluster, leader string){
		"machine": func(c *nodestest.Cluster, leader string) { c.Isolate(leader) },
		"process": func(c *nodestest.Cluster, leader string) { c.Crash(leader) },
	} {
		t.Run(how, func(t *testing.T) {
			inCluster(t, nodestest.Config{Latency: time.Millisecond}, func(t *testing.T, c *nodestest.Cluster) {
				for range 5 {
					pass(10 * time.Second)
					old := c.Leader()
					lose(c, old)
					lost := mono.Now()
					c.Await("a new leader", func() bool { return c.Leading() != old && c.Leading() != "" })
					assert.Less(t, mono.Since(lost), 500*time.Millisecond)
					if how == "process" {
						c.Restart(old)
					}
					c.Net().HealAll()
				}
			})
		})
	}
}

// slowLog is a log with configurable write latency.
type slowLog struct {
	*memstore.Store
	takes *atomic.Int64
}

func (l slowLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l slowLog) StoreLogs(entries []*raft.Log) error {
	pass(time.Duration(l.takes.Load()))
	return l.Store.StoreLogs(entries)
}

// withSlowLogs configures a cluster with a slowLog on each node. takes holds each node's write latency.
func withSlowLogs() (cfg nodestest.Config, takes map[string]*atomic.Int64) {
	takes = map[string]*atomic.Int64{}
	cfg.Stores = func(name string) raftwire.Stores {
		takes[name] = new(atomic.Int64)
		store := memstore.New()
		return raftwire.Stores{Log: slowLog{store, takes[name]}, Stable: store, Snapshots: store}
	}
	return cfg, takes
}

// A single stalled write must not cause a leader change. TestGrayFailures tests a disk that stays slow.
func TestShortDiskStallKeepsLeader(t *testing.T) {
	cfg, takes := withSlowLogs()
	inCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.Leader()
		network, _ := c.Client("someone")
		caller := nodestest.NewCaller(t, c.Connect(network, leader))
		session := caller.Must(open()).GetSessionOpened().GetSession()
		term := c.Node(leader).Status().GetTerm()
		sequence := uint64(0)
		for _, slow := range append(c.Names(), c.Names()...) {
			takes[slow].Store(int64(700 * time.Millisecond))
			mono.AfterFunc(699*time.Millisecond, func() { takes[slow].Store(0) })
			sequence++
			require.NotNil(t, caller.Must(acquire(session, sequence, "/a/"+slow+mono.Now().String(), 0)))
			pass(2 * time.Second)
			assert.Equal(t, leader, c.Leading(), "%s was slow", slow)
			assert.Equal(t, term, c.Node(leader).Status().GetTerm(), "%s was slow", slow)
		}
	})
}

// Readiness gates rolling restarts, so a node must not be ready until it has caught up.
func TestRestartedNodeIsReadyWhenItHasCaughtUp(t *testing.T) {
	disks := map[string]slowLog{}
	cfg := nodestest.Config{Stores: func(name string) raftwire.Stores {
		if disks[name].Store == nil {
			disks[name] = slowLog{memstore.New(), new(atomic.Int64)}
		}
		disk := disks[name]
		return raftwire.Stores{Log: disk, Stable: disk.Store, Snapshots: disk.Store}
	}}
	inCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
		back := c.Followers()[0]
		c.Crash(back)
		newRawClient(t, c, "g", c.Leader()).acquire("/a")
		has := c.Node(c.Leader()).Stats().Index
		disks[back].takes.Store(int64(400 * time.Millisecond))
		c.Restart(back)
		c.Await("it is ready", func() bool { return c.Node(back).Ready() == nil })
		assert.GreaterOrEqual(t, c.Node(back).Stats().Index, has)
	})
}

func TestSlowDisks(t *testing.T) {
	for name, c := range map[string]struct {
		// takes holds the write latency for the leader and each follower.
		takes   [3]time.Duration
		resigns bool
	}{
		"the leader's":           {[3]time.Duration{5 * time.Second}, true},
		"the leader's, a little": {[3]time.Duration{800 * time.Millisecond}, true},
		"a follower's":           {[3]time.Duration{0, 5 * time.Second}, false},
		"a majority":             {[3]time.Duration{2 * time.Second, 2 * time.Second}, false},
		"all":                    {[3]time.Duration{time.Second, 600 * time.Millisecond, 400 * time.Millisecond}, false},
		"all, very":              {[3]time.Duration{3 * time.Second, 3 * time.Second, 3 * time.Second}, false},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, takes := withSlowLogs()
			inCluster(t, cfg, func(t *testing.T, cluster *nodestest.Cluster) {
				old := cluster.Leader()
				pass(time.Second)
				term := cluster.Node(old).Status().GetTerm()
				for i, name := range append([]string{old}, cluster.Followers()...) {
					takes[name].Store(int64(c.takes[i]))
				}
				network, _ := cluster.Client("someone")
				for range 10 {
					began := mono.Now()
					cluster.Await("a response through the first leader", func() bool {
						response, _ := nodestest.NewCaller(t, cluster.Connect(network, old)).Call(open())
						return response.GetSessionOpened() != nil
					})
					if c.resigns {
						assert.Less(t, mono.Since(began), 2*time.Second)
					}
				}
				if c.resigns {
					term++
				}
				assert.Equal(t, term, cluster.Node(cluster.Leader()).Status().GetTerm())
				assert.Equal(t, c.resigns, cluster.Leader() != old)
				assert.Equal(t, c.takes[0] > 0, cluster.Node(old).Status().GetSlowWriteNs() > 0)
				for _, d := range takes {
					d.Store(0)
				}
				pass(10 * time.Second)
			})
		})
	}
}

func TestLeaderWithAStalledDiskKeepsComparingIt(t *testing.T) {
	const stall = 5 * time.Second
	cfg, takes := withSlowLogs()
	inCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
		old, follower := c.Leader(), c.Followers()[0]
		network, _ := c.Client("someone")
		caller := nodestest.NewCaller(t, c.Connect(network, old))
		pass(time.Second)
		takes[follower].Store(int64(600 * time.Millisecond))
		caller.Must(open())
		pass(time.Second)
		takes[follower].Store(0)
		takes[old].Store(int64(stall))
		go func() { _, _ = caller.Call(open()) }()
		pass(time.Second)
		takes[old].Store(0)
		assert.Equal(t, old, c.Leading(), "the stall is not yet much longer than the follower's slow write")
		pass(stall / 2)
		assert.NotContains(t, []string{old, ""}, c.Leading())
		pass(stall)
	})
}

// slowApplier makes each entry take 100 ms to apply.
type slowApplier struct{ nodestest.Notes }

func (*slowApplier) Applied(*engine.Engine, *replica.Applied) { pass(100 * time.Millisecond) }

func TestFewCostlyEntriesCauseASnapshot(t *testing.T) {
	c := nodestest.Start(t, nodestest.Config{Nodes: 1, Applied: new(slowApplier)}) // uses real time, since the applier sleeps under a mutex
	defer c.Stop()
	g := newRawClient(t, c, "someone", c.Leader())
	for range 6 {
		g.release(g.acquire("/a"))
	}
	c.Await("a snapshot", func() bool { return c.Node("n1").Status().GetSnapshotIndex() > 0 })
}
