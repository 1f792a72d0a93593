package nodes_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

// grayFailureCluster uses the production transports. One of its clients prefers a follower.
type grayFailureCluster struct {
	*nodestest.Cluster
	// initialLeader and initialFollower each contain the name of one node that had that role before the
	// fault.
	initialLeader, initialFollower, hosts []string
	diskLatencies                         map[string]*atomic.Int64
}

// grayFault is a fault that lasts until the end of the test.
type grayFault struct {
	inject            func(*grayFailureCluster)
	maxWriteLatency   time.Duration
	maxElections      uint64
	mustReplaceLeader bool
}

func forEachLink(from, to []string, f func(from, to string)) {
	for _, a := range from {
		for _, b := range to {
			f(a, b)
		}
	}
}

func (c *grayFailureCluster) impairLinks(from, to []string, q simnet.LinkQuality) {
	q.Latency += time.Millisecond
	forEachLink(from, to, func(a, b string) {
		c.Net().SetLink(a, b, q)
		c.UDPNet().SetLink(a, b, q)
	})
}

func (c *grayFailureCluster) cutLinks(from, to []string) {
	forEachLink(from, to, c.Net().CutLink)
	forEachLink(from, to, c.UDPNet().CutLink)
}

func (c *grayFailureCluster) setDiskLatency(nodes []string, d time.Duration) {
	for _, node := range nodes {
		c.diskLatencies[node].Store(int64(d))
	}
}

func grayFaults() map[string]grayFault {
	const ms, target = time.Millisecond, 2 * time.Second
	small := simnet.LinkQuality{MaxPacketSize: 600}
	// A leader that receives nothing keeps sending until its lease ends, and may stop reaching one follower much earlier. If
	// that follower's Raft timer fires before the failure detector, the election waits for the other's timer.
	// Clients then reconnect.
	timeouts := raftwire.DefaultConfig()
	maxRaftFailoverLatency := timeouts.LeaderLease + 2*timeouts.HeartbeatTimeout + 500*ms
	deposes := func(f func(*grayFailureCluster)) grayFault {
		return grayFault{inject: f, maxWriteLatency: target, maxElections: 1, mustReplaceLeader: true}
	}
	stays := func(f func(*grayFailureCluster)) grayFault { return grayFault{inject: f, maxWriteLatency: target} }
	mayElect := func(f func(*grayFailureCluster)) grayFault {
		return grayFault{inject: f, maxWriteLatency: target, maxElections: 1}
	}
	return map[string]grayFault{
		"MTU drops to 1280": {maxWriteLatency: 50 * ms, inject: func(c *grayFailureCluster) {
			c.impairLinks(c.hosts, c.hosts, simnet.LinkQuality{MaxPacketSize: 1232})
		}},
		"leader sends no large packets":    deposes(func(c *grayFailureCluster) { c.impairLinks(c.initialLeader, c.hosts, small) }),
		"leader receives no large packets": deposes(func(c *grayFailureCluster) { c.impairLinks(c.hosts, c.initialLeader, small) }),
		"leader loses all large packets": deposes(func(c *grayFailureCluster) {
			c.impairLinks(c.initialLeader, c.hosts, small)
			c.impairLinks(c.hosts, c.initialLeader, small)
		}),
		"leader receives nothing": {
			maxWriteLatency: maxRaftFailoverLatency, maxElections: 1, mustReplaceLeader: true,
			inject: func(c *grayFailureCluster) { c.cutLinks(c.hosts, c.initialLeader) },
		},
		"leader sends nothing":               deposes(func(c *grayFailureCluster) { c.cutLinks(c.initialLeader, c.hosts) }),
		"leader disk takes 300 ms":           deposes(func(c *grayFailureCluster) { c.setDiskLatency(c.initialLeader, 300*ms) }),
		"leader disk takes 700 ms":           deposes(func(c *grayFailureCluster) { c.setDiskLatency(c.initialLeader, 700*ms) }),
		"follower sends no large packets":    stays(func(c *grayFailureCluster) { c.impairLinks(c.initialFollower, c.hosts, small) }),
		"follower receives no large packets": stays(func(c *grayFailureCluster) { c.impairLinks(c.hosts, c.initialFollower, small) }),
		"follower disk is slow":              stays(func(c *grayFailureCluster) { c.setDiskLatency(c.initialFollower, 700*ms) }),
		"link to a follower is cut":          stays(func(c *grayFailureCluster) { c.cutLinks(c.initialLeader, c.initialFollower) }),
		"link from a follower is cut":        stays(func(c *grayFailureCluster) { c.cutLinks(c.initialFollower, c.initialLeader) }),
		"all disks take 150 ms":              stays(func(c *grayFailureCluster) { c.setDiskLatency(c.Names(), 150*ms) }),
		"all disks take 400 ms":              stays(func(c *grayFailureCluster) { c.setDiskLatency(c.Names(), 400*ms) }),
		"all links are long": stays(func(c *grayFailureCluster) {
			c.impairLinks(c.hosts, c.hosts, simnet.LinkQuality{Latency: 100 * ms})
		}),
		"all links are narrow": stays(func(c *grayFailureCluster) {
			c.impairLinks(c.hosts, c.hosts, simnet.LinkQuality{Bandwidth: 64 << 10})
		}),
		"UDP is blocked":               mayElect(func(c *grayFailureCluster) { forEachLink(c.hosts, c.hosts, c.UDPNet().CutLink) }),
		"UDP to the leader is blocked": mayElect(func(c *grayFailureCluster) { forEachLink(c.hosts, c.initialLeader, c.UDPNet().CutLink) }),
	}
}

func TestGrayFailures(t *testing.T) {
	for name, fault := range grayFaults() {
		for _, setup := range []struct {
			via   transport.Name
			nodes int
			pause time.Duration
		}{
			{transport.Auto, 3, 100 * time.Millisecond},
			{transport.Auto, 5, time.Second},
			{transport.TCP, 3, 100 * time.Millisecond},
		} {
			t.Run(fmt.Sprintf("%s/%s,%d", name, setup.via, setup.nodes), func(t *testing.T) {
				fault.run(t, setup.via, setup.nodes, setup.pause)
			})
		}
	}
}

func TestClientsFailOverWithinHalfASecond(t *testing.T) {
	kill := func(c *grayFailureCluster) {
		c.Net().Kill(c.initialLeader[0])
		c.Crash(c.initialLeader[0])
	}
	grayFault{inject: kill, maxWriteLatency: 500 * time.Millisecond, maxElections: 1}.run(t, transport.Auto, 3, 20*time.Millisecond)
}

// The followers see their connections close, and then dial an unresponsive address, as after a container exits.
func TestClientsFailOverWhileFollowersDialDeadLeader(t *testing.T) {
	kill := func(c *grayFailureCluster) {
		c.cutLinks(c.hosts, c.initialLeader)
		c.Net().Kill(c.initialLeader[0])
		c.Crash(c.initialLeader[0])
	}
	grayFault{inject: kill, maxWriteLatency: 500 * time.Millisecond, maxElections: 1}.run(t, transport.TCP, 3, 20*time.Millisecond)
}

func TestSlowClusterDoesNotMoveClientsOffTheirPreferredNode(t *testing.T) {
	cfg, disks := newSlowLogConfig()
	withCluster(t, cfg, func(t *testing.T, cluster *nodestest.Cluster) {
		c := &grayFailureCluster{Cluster: cluster, diskLatencies: disks}
		c.AwaitLeader()
		sleepFor(time.Second)
		follower := c.Followers()[0]
		cl := c.newClient(t, c.Address(follower))
		defer cl.Close()
		c.setDiskLatency(c.Names(), 1400*time.Millisecond)
		_, err := cl.SetValue(t.Context(), "/a", []byte("a"))
		require.NoError(t, err)
		c.setDiskLatency(c.Names(), 0)
		sleepFor(3 * time.Second)
		_, read, err := cl.GetLock(t.Context(), "/a", client.ReadStale(client.AnyAge))
		require.NoError(t, err)
		assert.Equal(t, follower, read.Node)
	})
}

// run injects the fault while clients are writing. pause is the delay between writes.
func (f grayFault) run(t *testing.T, via transport.Name, nodes int, pause time.Duration) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		cfg, disks := newSlowLogConfig()
		cfg.Transport, cfg.NodeCount, cfg.Latency = via, nodes, time.Millisecond
		c := &grayFailureCluster{Cluster: nodestest.Start(t, cfg), diskLatencies: disks}
		defer sleepFor(time.Minute) // let the transports time out
		defer c.Stop()
		c.runFaultAndCheck(t, f, pause)
	})
}

// newClient returns a client. If only one endpoint is given, the client prefers it.
func (c *grayFailureCluster) newClient(t *testing.T, endpoints ...string) *client.Client {
	t.Helper()
	network, host := c.NewClientHost("someone")
	c.hosts = append(c.hosts, host)
	cfg := clientapi.DefaultConfig(endpoints...)
	cfg.PreferEndpoints = len(endpoints) == 1
	cl, err := clientext.New(t.Context(), cfg, clientapi.Deps{
		Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(1, uint64(len(c.hosts)))),
	})
	require.NoError(t, err)
	return cl
}

func (c *grayFailureCluster) runFaultAndCheck(t *testing.T, fault grayFault, pause time.Duration) {
	t.Helper()
	c.initialLeader, c.initialFollower, c.hosts = []string{c.AwaitLeader()}, c.Followers()[:1], c.Names()
	sleepFor(2 * time.Second)
	running, stop := context.WithCancel(t.Context())
	defer stop()
	var writers sync.WaitGroup
	clients := []*client.Client{
		c.newClient(t, c.Addresses()...), c.newClient(t, c.Address(c.initialFollower[0])), c.newClient(t, c.Addresses()...),
	}
	longest := make([]time.Duration, len(clients))
	for i, size := range []int{3000, 3000, 1} {
		writers.Go(func() { longest[i] = measureMaxWriteLatency(running, t, clients[i], fmt.Sprint("/", i), size, pause) })
	}
	sleepFor(time.Second)
	term := c.Node(c.initialLeader[0]).Status().GetTerm()
	fault.inject(c)
	sleepFor(4 * time.Second)
	stop()
	writers.Wait()
	t.Logf("longest writes: %v", longest)
	assert.LessOrEqual(t, slices.Max(longest), fault.maxWriteLatency)
	assert.LessOrEqual(t, c.Node(c.AwaitLeader()).Status().GetTerm()-term, fault.maxElections)
	if fault.mustReplaceLeader {
		assert.NotEqual(t, c.initialLeader[0], c.AwaitLeader())
	}
}

// measureMaxWriteLatency holds a lock and writes values until running is canceled, and then closes the client.
func measureMaxWriteLatency(
	running context.Context, t *testing.T, cl *client.Client, path string, size int, pause time.Duration,
) time.Duration {
	t.Helper()
	defer cl.Close()
	grant, err := cl.Acquire(t.Context(), "/held"+path)
	var longest time.Duration
	for err == nil && running.Err() == nil {
		began := monoClock.Now()
		_, err = cl.SetValue(t.Context(), path, make([]byte, size))
		longest = max(longest, monoClock.Since(began))
		sleepFor(pause)
	}
	if assert.NoError(t, err) {
		assert.NoError(t, grant.Context().Err())
	}
	return longest
}
