package nodes_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

// slowStableStore is a stable store that takes two syncs per write, as bbolt does.
type slowStableStore struct{ slowLog }

func (s slowStableStore) Set(key, value []byte) error {
	sleepFor(2 * time.Duration(s.writeLatency.Load()))
	return s.Store.Set(key, value)
}

// slowCluster has slow disks and distant nodes. Clients are near every node.
type slowCluster struct {
	*nodestest.Cluster
	nodesLeaderFirst []string
	clientNetwork    transport.Network
	leaseCount       atomic.Int64
	// syncLatencies holds each node's sync time in nanoseconds.
	syncLatencies map[string]*atomic.Int64
	// leaseData is attached to each lease, to make writes larger.
	leaseData []byte
}

// withSlowCluster runs f on a cluster with one node for each sync time. The leader gets the first one.
func withSlowCluster(t *testing.T, roundTrip time.Duration, syncs []time.Duration, f func(*testing.T, *slowCluster)) {
	t.Helper()
	latencies := map[string]*atomic.Int64{}
	cfg := nodestest.Config{NodeCount: len(syncs), NewStores: func(name string) raftwire.Stores {
		latencies[name] = new(atomic.Int64)
		disk := slowLog{memstore.New(), latencies[name]}
		return raftwire.Stores{Log: disk, Stable: slowStableStore{disk}, Snapshots: disk.Store}
	}}
	withCluster(t, cfg, func(t *testing.T, cluster *nodestest.Cluster) {
		c := &slowCluster{Cluster: cluster, syncLatencies: latencies}
		c.AwaitLeader()
		sleepFor(3 * time.Second)
		c.nodesLeaderFirst = append([]string{c.AwaitLeader()}, c.Followers()...)
		forEachLink(c.nodesLeaderFirst, c.nodesLeaderFirst, func(from, to string) {
			c.Net().SetLatency(from, to, roundTrip/2)
		})
		c.clientNetwork, _ = c.NewClientHost("someone")
		for i, name := range c.nodesLeaderFirst {
			latencies[name].Store(int64(syncs[i]))
		}
		f(t, c)
		for _, d := range latencies {
			d.Store(0)
		}
		sleepFor(5 * time.Second) // let the writes finish
	})
}

func (c *slowCluster) acquireLease(caller *nodestest.RawClient) (isGranted bool) {
	path := fmt.Sprintf("/lease/%020d", c.leaseCount.Add(1))
	response, _ := caller.Call(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_AcquireLease{
		AcquireLease: &lockstepv1.AcquireLease{
			Secret: []byte(path), Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE, HoldNs: int64(time.Hour), Data: c.leaseData,
		},
	}})
	return response.GetLeased() != nil
}

func (c *slowCluster) connectTo(t *testing.T, node string) *nodestest.RawClient {
	t.Helper()
	return nodestest.NewRawClient(t, c.Connect(c.clientNetwork, node))
}

// startPeriodicCalls starts a call at every interval without waiting for the previous one. stop
// returns the latencies.
func startPeriodicCalls(interval time.Duration, call func()) (stop func() []time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	var calls sync.WaitGroup
	var mu sync.Mutex
	var latencies []time.Duration
	calls.Go(func() {
		for ; ctx.Err() == nil; sleepFor(interval) {
			calls.Go(func() {
				began := monoClock.Now()
				call()
				mu.Lock()
				defer mu.Unlock()
				latencies = append(latencies, monoClock.Since(began))
			})
		}
	})
	return func() []time.Duration {
		cancel()
		calls.Wait()
		return latencies
	}
}

func TestRequestsTakeOneRoundTrip(t *testing.T) {
	for _, roundTrip := range []time.Duration{30 * time.Millisecond, 300 * time.Millisecond} {
		for name, call := range map[string]func(*testing.T, *slowCluster, *nodestest.RawClient){
			"write": func(t *testing.T, c *slowCluster, leader *nodestest.RawClient) {
				assert.True(t, c.acquireLease(leader))
			},
			"read": func(t *testing.T, _ *slowCluster, leader *nodestest.RawClient) {
				read := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetLock{GetLock: &lockstepv1.GetLock{Path: "/a"}}}
				assert.Nil(t, leader.MustCall(read).GetProblem())
			},
		} {
			t.Run(fmt.Sprint(name, "/", roundTrip), func(t *testing.T) {
				withSlowCluster(t, roundTrip, make([]time.Duration, 3), func(t *testing.T, c *slowCluster) {
					leader := c.connectTo(t, c.nodesLeaderFirst[0])
					stop := startPeriodicCalls(7*time.Millisecond, func() { call(t, c, leader) })
					sleepFor(time.Second)
					assert.Less(t, slices.Max(stop()), roundTrip*11/10)
				})
			})
		}
	}
}

// A command waits for the leader's current sync, but not behind another entry that is queued for the disk.
func TestCommandsAreBatchedWhileTheLeaderSyncs(t *testing.T) {
	const syncTime, roundTrip = 20 * time.Millisecond, 80 * time.Millisecond
	withSlowCluster(t, roundTrip, []time.Duration{syncTime, 0, 0}, func(t *testing.T, c *slowCluster) {
		leader := c.connectTo(t, c.nodesLeaderFirst[0])
		require.True(t, c.acquireLease(leader))
		stop := startPeriodicCalls(time.Millisecond, func() { c.acquireLease(leader) })
		sleepFor(time.Second)
		assert.Less(t, slices.Max(stop()), roundTrip+syncTime*3/2)
	})
}

// If entries overlapped here, the clients would split into two groups that each wait for the other's sync.
func TestEntriesDoNotOverlapIfTheDiskIsSlowerThanTheNetwork(t *testing.T) {
	const syncTime, roundTrip, clients, writes = 20 * time.Millisecond, 4 * time.Millisecond, 8, 50
	withSlowCluster(t, roundTrip, []time.Duration{syncTime, syncTime, syncTime}, func(t *testing.T, c *slowCluster) {
		leader, began := c.connectTo(t, c.nodesLeaderFirst[0]), monoClock.Now()
		var writers sync.WaitGroup
		for range clients {
			writers.Go(func() {
				for range writes {
					assert.True(t, c.acquireLease(leader))
				}
			})
			sleepFor(5 * time.Millisecond)
		}
		writers.Wait()
		assert.Less(t, monoClock.Since(began)/writes, syncTime*3/2)
	})
}

// Freshness checks at a follower take a round trip to the leader, and another for its quorum check.
func TestFreshnessChecksOverlap(t *testing.T) {
	const roundTrip = 200 * time.Millisecond
	withSlowCluster(t, roundTrip, make([]time.Duration, 3), func(t *testing.T, c *slowCluster) {
		stop := startPeriodicCalls(7*time.Millisecond, func() { c.Node(c.nodesLeaderFirst[1]).Lag() })
		sleepFor(2 * time.Second)
		assert.Less(t, slices.Max(stop()), 2*roundTrip*5/4)
	})
}

func TestSlowClusterRecovers(t *testing.T) {
	const ms, s = time.Millisecond, time.Second
	killLeader := func(c *slowCluster) { c.Isolate(c.nodesLeaderFirst[0]) }
	killFollower := func(c *slowCluster) { c.Isolate(c.nodesLeaderFirst[1]) }
	pauseLeader := func(c *slowCluster) {
		c.Net().Pause(c.nodesLeaderFirst[0])
		monoClock.AfterFunc(2*s, func() { c.Net().Resume(c.nodesLeaderFirst[0]) })
	}
	killTwo := func(c *slowCluster) {
		killLeader(c)
		killFollower(c)
	}
	type syncs = []time.Duration
	for name, situation := range map[string]struct {
		syncs     syncs
		roundTrip time.Duration
		fail      func(*slowCluster)
		// outage is the time limit for the next write. It allows for split votes.
		outage time.Duration
	}{
		"slow follower, leader dies":           {syncs{0, 0, 400 * ms}, ms, killLeader, 10 * s},
		"slow follower, other follower dies":   {syncs{0, 0, 200 * ms}, ms, killFollower, s},
		"very slow follower, leader dies":      {syncs{0, 0, s}, ms, killLeader, 25 * s},
		"very slow and distant, leader dies":   {syncs{0, 0, s}, 300 * ms, killLeader, 25 * s},
		"very slow and distant, follower dies": {syncs{0, 0, s}, 300 * ms, killFollower, 3 * s},
		"slow followers, leader dies":          {syncs{0, s, s}, 80 * ms, killLeader, 25 * s},
		"all slow, leader pauses":              {syncs{400 * ms, 400 * ms, 400 * ms}, ms, pauseLeader, 10 * s},
		"all very slow, leader pauses":         {syncs{s, s, s}, ms, pauseLeader, 25 * s},
		"all very slow and distant, pause":     {syncs{s, s, s}, 300 * ms, pauseLeader, 25 * s},
		"all very slow and distant, death":     {syncs{s, s, s}, 300 * ms, killLeader, 25 * s},
		"distant, leader dies":                 {syncs{0, 0, 0}, 300 * ms, killLeader, 10 * s},
		"five nodes, one slow, two die":        {syncs{0, 0, 0, 0, s}, 80 * ms, killTwo, 25 * s},
		"five nodes, three slow, leader dies":  {syncs{0, 0, s, s, s}, 300 * ms, killLeader, 25 * s},
	} {
		for _, interval := range []time.Duration{5 * ms, time.Minute} {
			t.Run(fmt.Sprintf("%s/write every %v", name, interval), func(t *testing.T) {
				withSlowCluster(t, situation.roundTrip, situation.syncs, func(t *testing.T, c *slowCluster) {
					term := c.Node(c.nodesLeaderFirst[0]).Status().GetTerm()
					leader := c.connectTo(t, c.nodesLeaderFirst[0])
					stop := startPeriodicCalls(interval, func() { c.acquireLease(leader) })
					sleepFor(4 * s)
					require.Equal(t, term, c.Node(c.AwaitLeader()).Status().GetTerm(), "election without a failure")
					situation.fail(c)
					began, survivor := monoClock.Now(), c.nodesLeaderFirst[len(c.nodesLeaderFirst)-1]
					for !c.acquireLease(c.connectTo(t, survivor)) && monoClock.Since(began) < time.Minute {
						sleepFor(50 * ms)
					}
					assert.LessOrEqual(t, monoClock.Since(began), situation.outage)
					stop()
				})
			})
		}
	}
}

func TestDistantMemberIsPromotedUnderLoad(t *testing.T) {
	const roundTrip = 300 * time.Millisecond
	withSlowCluster(t, roundTrip, make([]time.Duration, 3), func(t *testing.T, c *slowCluster) {
		c.PrepareNode(nodestest.NodeSpec{Host: "n4"})
		forEachLink(c.Names(), c.Names(), func(from, to string) { c.Net().SetLatency(from, to, roundTrip/2) })
		c.StartNode("n4")
		leader := c.connectTo(t, c.nodesLeaderFirst[0])
		defer startPeriodicCalls(20*time.Millisecond, func() { c.acquireLease(leader) })()
		sleepFor(3 * time.Second)
		require.NoError(t, c.Node(c.nodesLeaderFirst[0]).AddVoter(t.Context(), "n4", c.Address("n4")))
		sleepFor(10 * time.Second)
		assert.True(t, slices.ContainsFunc(c.Node(c.nodesLeaderFirst[0]).Members(),
			func(s raftwire.Server) bool { return s.Node == "n4" && s.IsVoter }))
	})
}

func TestFollowerCatchesUpOverSlowLink(t *testing.T) {
	// A slower disk makes the leader put more commands into each entry.
	for name, leaderSyncTime := range map[string]time.Duration{"small entries": 0, "large entries": 25 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			withSlowCluster(t, 0, make([]time.Duration, 3), func(t *testing.T, c *slowCluster) {
				leader, follower := c.connectTo(t, c.nodesLeaderFirst[0]), c.nodesLeaderFirst[2]
				c.Isolate(follower)
				c.leaseData = make([]byte, 900)
				c.syncLatencies[c.nodesLeaderFirst[0]].Store(int64(leaderSyncTime))
				stop := startPeriodicCalls(time.Millisecond, func() { c.acquireLease(leader) })
				sleepFor(time.Second)
				stop()
				c.syncLatencies[c.nodesLeaderFirst[0]].Store(0)
				sleepFor(30 * time.Second) // the pipeline fails
				c.Net().HealAll()
				c.Net().SetLink(c.nodesLeaderFirst[0], follower, simnet.LinkQuality{Bandwidth: 64 << 10})
				lastIndex := c.Node(c.nodesLeaderFirst[0]).Stats().Raft.LastIndex
				sleepFor(time.Minute)
				assert.GreaterOrEqual(t, c.Node(follower).Stats().Raft.LastIndex, lastIndex)
			})
		})
	}
}

func TestLeaderStaysWhileWritesSaturateItsLinks(t *testing.T) {
	withSlowCluster(t, 0, make([]time.Duration, 3), func(t *testing.T, c *slowCluster) {
		forEachLink(c.nodesLeaderFirst, c.nodesLeaderFirst, func(from, to string) {
			c.Net().SetLink(from, to, simnet.LinkQuality{Latency: 15 * time.Millisecond, Bandwidth: 768 << 10})
		})
		leader, term := c.connectTo(t, c.nodesLeaderFirst[0]), c.Node(c.nodesLeaderFirst[0]).Status().GetTerm()
		c.leaseData = make([]byte, 900)
		began := monoClock.Now()
		var writers sync.WaitGroup
		var grants atomic.Int64
		for range 1500 {
			writers.Go(func() {
				for monoClock.Since(began) < 15*time.Second && c.acquireLease(leader) {
					grants.Add(1)
					sleepFor(time.Millisecond)
				}
			})
			sleepFor(time.Millisecond / 2)
		}
		writers.Wait()
		assert.Greater(t, grants.Load(), int64(5000), "the writers must keep the links busy")
		assert.Equal(t, term, c.Node(c.AwaitLeader()).Status().GetTerm())
	})
}

// A slow voter keeps reporting its pending vote to the winner, which must not extend the transfer timeout.
func TestFailedTransferAfterSlowVoteIsAbandoned(t *testing.T) {
	for offset := time.Duration(0); offset < 200*time.Millisecond; offset += 20 * time.Millisecond {
		t.Run(offset.String(), func(t *testing.T) {
			withSlowCluster(t, time.Millisecond, []time.Duration{0, 0, 0, 0, time.Second}, func(t *testing.T, c *slowCluster) {
				c.Isolate(c.nodesLeaderFirst[0])
				c.Await("a new leader", func() bool { return c.CurrentLeader() != "" && c.CurrentLeader() != c.nodesLeaderFirst[0] })
				leader := c.CurrentLeader()
				c.Net().HealAll()
				target := slices.DeleteFunc(slices.Clone(c.nodesLeaderFirst[1:4]), func(name string) bool { return name == leader })[0]
				sleepFor(400*time.Millisecond + offset)
				c.syncLatencies[target].Store(int64(25 * time.Millisecond))
				monoClock.AfterFunc(20*time.Millisecond, func() { c.Isolate(target) }) // while it writes its own vote
				began := monoClock.Now()
				_ = c.Node(leader).TransferChecked(t.Context(), leader, target) // fails, unless the target is elected in time
				assert.Less(t, monoClock.Since(began), 3*time.Second)
			})
		})
	}
}

// Raft keeps rejecting writes after a second failed transfer to a busy follower, so the leader would have to halt.
func TestRepeatedTransferToLaggingFollowerKeepsLeader(t *testing.T) {
	withSlowCluster(t, time.Millisecond, []time.Duration{0, 0, 8 * time.Second}, func(t *testing.T, c *slowCluster) {
		leader, lagging := c.nodesLeaderFirst[0], c.nodesLeaderFirst[2]
		caller := nodestest.NewRawClient(t, c.Connect(c.clientNetwork, leader))
		require.True(t, c.acquireLease(caller))
		for range 2 {
			assert.ErrorContains(t, c.Node(leader).TransferChecked(t.Context(), leader, lagging), "is still catching up")
		}
		assert.True(t, c.acquireLease(caller))
		assert.Equal(t, leader, c.CurrentLeader())
	})
}
