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

// lagCluster is a cluster with one client, in which syncTime delays the writes of the follower named slow.
type lagCluster struct {
	*nodestest.Cluster
	leader, slow, other string
	syncTime            *atomic.Int64
	writer              *rawClient
	operator            *nodestest.Caller
}

func inLagCluster(t *testing.T, f func(t *testing.T, c *lagCluster)) {
	t.Helper()
	cfg, takes := withSlowLogs()
	cfg.Observer = new(nodestest.Meter).Of
	inCluster(t, cfg, func(t *testing.T, cluster *nodestest.Cluster) {
		c := &lagCluster{Cluster: cluster, leader: cluster.Leader(), slow: cluster.Followers()[0], other: cluster.Followers()[1]}
		pass(time.Minute) // let the new cluster write its internal entries
		for _, name := range c.Names() {
			require.NoError(t, c.Node(name).Ready())
		}
		c.syncTime, c.writer = takes[c.slow], newRawClient(t, cluster, "writer", c.leader)
		network, _ := c.Client("operator")
		c.operator = nodestest.NewCaller(t, c.Connect(network, c.other))
		f(t, c)
	})
}

// write writes the given number of log entries, pausing after each one.
func (c *lagCluster) write(entries int, pause time.Duration) {
	for range entries {
		c.writer.acquire(fmt.Sprint("/jobs/", c.writer.sequence))
		pass(pause)
	}
}

// fallBehind leaves the slow follower 7 s behind, with few entries and without a stalled disk.
func (c *lagCluster) fallBehind() {
	c.syncTime.Store(int64(4 * time.Second))
	c.write(140, 50*time.Millisecond)
}

func (c *lagCluster) status() *lockstepv1.Cluster {
	request := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetCluster{GetCluster: &lockstepv1.GetCluster{}}}
	return c.operator.Must(request).GetCluster()
}

func (c *lagCluster) failures() health.Problems {
	return health.FromProto(c.status().GetProblems()).WithSeverity(health.Error)
}

func TestLaggingFollowerIsReportedOnTheFirstCall(t *testing.T) {
	const message = "is more than 3s behind the leader"
	for name, check := range map[string]func(t *testing.T, c *lagCluster){
		"status": func(t *testing.T, c *lagCluster) {
			t.Helper()
			status := c.status()
			assert.EqualValues(t, health.Degraded, status.GetHealth())
			assert.Contains(t, fmt.Sprint(status.GetProblems()), c.slow+" "+message)
		},
		"status with late responses from the leader": func(t *testing.T, c *lagCluster) {
			t.Helper()
			c.Net().SetLatency(c.slow, c.leader, 600*time.Millisecond)
			assert.Contains(t, fmt.Sprint(c.failures()), c.slow+" "+message)
		},
		"readiness": func(t *testing.T, c *lagCluster) {
			t.Helper()
			assert.ErrorContains(t, c.Node(c.slow).Ready(), message)
			assert.NoError(t, c.Node(c.slow).Healthy())
			assert.NoError(t, c.Node(c.other).Ready())
		},
		"metrics": func(t *testing.T, c *lagCluster) {
			t.Helper()
			c.Node(c.slow).Lag()
			assert.True(t, c.Node(c.slow).Problems().Has(health.Lagging))
		},
		"may-stop": func(t *testing.T, c *lagCluster) {
			t.Helper()
			assert.ErrorIs(t, c.Node(c.other).MayStop(), nodes.ErrNoQuorum)
			assert.NoError(t, c.Node(c.slow).MayStop())
		},
	} {
		t.Run(name, func(t *testing.T) {
			inLagCluster(t, func(t *testing.T, c *lagCluster) {
				c.fallBehind()
				check(t, c)
				c.syncTime.Store(0)
				pass(time.Minute)
			})
		})
	}
}

func TestFollowerIsLaggingUntilItCatchesUp(t *testing.T) {
	inLagCluster(t, func(t *testing.T, c *lagCluster) {
		c.fallBehind()
		slow, written := c.Node(c.slow), c.Node(c.leader).Stats().Index
		for slow.Stats().Index < written {
			require.Error(t, slow.Ready())
			pass(100 * time.Millisecond)
		}
		pass(5 * time.Second)
		assert.False(t, slow.Problems().Has(health.Lagging), "it recovers without a probe")
		assert.Empty(t, c.failures())
	})
}

func TestFollowerThatKeepsUpIsNotLagging(t *testing.T) {
	for name, degrade := range map[string]func(c *lagCluster){
		"healthy": func(*lagCluster) {},
		"distant": func(c *lagCluster) {
			for _, near := range []string{c.leader, c.other} {
				c.Net().SetLatency(near, c.slow, 150*time.Millisecond)
				c.Net().SetLatency(c.slow, near, 150*time.Millisecond)
			}
		},
		"slow syncs": func(c *lagCluster) { c.syncTime.Store(int64(time.Second)) },
	} {
		t.Run(name, func(t *testing.T) {
			inLagCluster(t, func(t *testing.T, c *lagCluster) {
				degrade(c)
				for range 6 {
					c.write(1300, time.Millisecond)
					assert.NoError(t, c.Node(c.slow).Ready())
					assert.Empty(t, c.failures())
					c.writer.beat()
				}
				pass(time.Minute)
				newRawClient(t, c.Cluster, "late", c.leader)
				assert.Empty(t, c.failures(), "the first entry after an idle period")
				pass(time.Minute)
			})
		})
	}
}
