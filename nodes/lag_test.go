package nodes_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

// lagCluster is a cluster with one client, in which syncLatency delays the writes of slowFollower.
type lagCluster struct {
	*nodestest.Cluster
	leader, slowFollower, otherFollower string
	syncLatency                         *atomic.Int64
	writerClient                        *rawClient
	operatorCaller                      *nodestest.RawClient
}

func withLagCluster(t *testing.T, f func(t *testing.T, c *lagCluster)) {
	t.Helper()
	cfg, latencies := newSlowLogConfig()
	cfg.NewObserver = new(nodestest.CountingMeter).ObserverFor
	withCluster(t, cfg, func(t *testing.T, cluster *nodestest.Cluster) {
		c := &lagCluster{
			Cluster: cluster, leader: cluster.AwaitLeader(), slowFollower: cluster.Followers()[0], otherFollower: cluster.Followers()[1],
		}
		sleepFor(time.Minute) // let the new cluster write its internal entries
		for _, name := range c.Names() {
			require.NoError(t, c.Node(name).CheckReadiness())
		}
		c.syncLatency, c.writerClient = latencies[c.slowFollower], newRawClient(t, cluster, "writer", c.leader)
		network, _ := c.NewClientHost("operator")
		c.operatorCaller = nodestest.NewRawClient(t, c.Connect(network, c.otherFollower))
		f(t, c)
	})
}

// writeEntries writes the given number of log entries, pausing after each one.
func (c *lagCluster) writeEntries(entries int, pause time.Duration) {
	for range entries {
		c.writerClient.acquire(fmt.Sprint("/jobs/", c.writerClient.sequence))
		sleepFor(pause)
	}
}

// makeFollowerLag leaves the slow follower 7 s behind, with few entries and without a stalled disk.
func (c *lagCluster) makeFollowerLag() {
	c.syncLatency.Store(int64(4 * time.Second))
	c.writeEntries(140, 50*time.Millisecond)
}

func (c *lagCluster) status() *lockstepv1.Cluster {
	request := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetCluster{GetCluster: &lockstepv1.GetCluster{}}}
	return c.operatorCaller.MustCall(request).GetCluster()
}

func (c *lagCluster) errorProblems() health.Problems {
	return health.FromProto(c.status().GetProblems()).WithSeverity(health.SeverityError)
}

func TestFirstHealthCheckReportsLaggingFollower(t *testing.T) {
	const message = "is more than 3s behind the leader"
	for name, check := range map[string]func(t *testing.T, c *lagCluster){
		"status": func(t *testing.T, c *lagCluster) {
			t.Helper()
			status := c.status()
			assert.EqualValues(t, health.StateDegraded, status.GetHealth())
			assert.Contains(t, fmt.Sprint(status.GetProblems()), c.slowFollower+" "+message)
		},
		"status with late responses from the leader": func(t *testing.T, c *lagCluster) {
			t.Helper()
			c.Net().SetLatency(c.slowFollower, c.leader, 600*time.Millisecond)
			assert.Contains(t, fmt.Sprint(c.errorProblems()), c.slowFollower+" "+message)
		},
		"readiness": func(t *testing.T, c *lagCluster) {
			t.Helper()
			assert.ErrorContains(t, c.Node(c.slowFollower).CheckReadiness(), message)
			assert.NoError(t, c.Node(c.slowFollower).CheckLiveness())
			assert.NoError(t, c.Node(c.otherFollower).CheckReadiness())
		},
		"metrics": func(t *testing.T, c *lagCluster) {
			t.Helper()
			c.Node(c.slowFollower).Lag()
			assert.True(t, c.Node(c.slowFollower).HealthProblems().HasCode(health.NodeLagging))
		},
		"may-stop": func(t *testing.T, c *lagCluster) {
			t.Helper()
			assert.ErrorIs(t, c.Node(c.otherFollower).CheckSafeToStop(), nodes.ErrWouldLoseQuorum)
			assert.NoError(t, c.Node(c.slowFollower).CheckSafeToStop())
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLagCluster(t, func(t *testing.T, c *lagCluster) {
				c.makeFollowerLag()
				check(t, c)
				c.syncLatency.Store(0)
				sleepFor(time.Minute)
			})
		})
	}
}

func TestFollowerIsLaggingUntilItCatchesUp(t *testing.T) {
	withLagCluster(t, func(t *testing.T, c *lagCluster) {
		c.makeFollowerLag()
		slow, written := c.Node(c.slowFollower), c.Node(c.leader).Stats().AppliedIndex
		for slow.Stats().AppliedIndex < written {
			require.Error(t, slow.CheckReadiness())
			sleepFor(100 * time.Millisecond)
		}
		sleepFor(5 * time.Second)
		assert.False(t, slow.HealthProblems().HasCode(health.NodeLagging), "it recovers without a probe")
		assert.Empty(t, c.errorProblems())
	})
}

func TestFollowerThatKeepsUpIsNotLagging(t *testing.T) {
	for name, degrade := range map[string]func(c *lagCluster){
		"healthy": func(*lagCluster) {},
		"distant": func(c *lagCluster) {
			for _, near := range []string{c.leader, c.otherFollower} {
				c.Net().SetLatency(near, c.slowFollower, 150*time.Millisecond)
				c.Net().SetLatency(c.slowFollower, near, 150*time.Millisecond)
			}
		},
		"slow syncs": func(c *lagCluster) { c.syncLatency.Store(int64(time.Second)) },
	} {
		t.Run(name, func(t *testing.T) {
			withLagCluster(t, func(t *testing.T, c *lagCluster) {
				degrade(c)
				for range 6 {
					c.writeEntries(1300, time.Millisecond)
					assert.NoError(t, c.Node(c.slowFollower).CheckReadiness())
					assert.Empty(t, c.errorProblems())
					c.writerClient.sendHeartbeat()
				}
				sleepFor(time.Minute)
				newRawClient(t, c.Cluster, "late", c.leader)
				assert.Empty(t, c.errorProblems(), "the first entry after an idle period")
				sleepFor(time.Minute)
			})
		})
	}
}
