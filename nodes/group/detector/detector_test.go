package detector_test

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/detector"
	"lockstep/transport/clocks"
)

var monoClock = clocks.AllMonotonic().Mono // uses virtual time inside a synctest bubble

const checkInterval = 100 * time.Millisecond

// fakeCluster connects the detectors of n1 to n3. n1 is the leader in term 7.
type fakeCluster struct {
	mu    sync.Mutex // guards all mutable state
	nodes map[string]*fakeNode
	// responseDelays is each node's response time. A negative value means that it never responds.
	responseDelays map[string]time.Duration
	// returnDelay is how old a view is when it arrives.
	returnDelay time.Duration
	// leaderUnreachable holds the nodes that get no responses from the leader.
	leaderUnreachable map[string]bool
}

type fakeNode struct {
	*detector.Detector
	cluster        *fakeCluster
	name           string
	term           uint64
	isLeader       bool
	lastIndex      uint64
	lastContact    time.Time
	suspectsLeader bool
	voters         []string
	// nextTickDelay delays the next tick only.
	nextTickDelay    time.Duration
	campaignCount    int
	tickCount        int
	leaderActivityCh chan struct{}
	// appendsDelayedUntil is when the node accepts entries again.
	appendsDelayedUntil time.Time
}

func (n *fakeNode) Term() uint64 { return readLocked(n, func() uint64 { return n.term }) }

func (n *fakeNode) IsLeader() bool           { return readLocked(n, func() bool { return n.isLeader }) }
func (n *fakeNode) Leader() (string, string) { return "n1", "n1:1" }
func (n *fakeNode) LastTerm() uint64         { return 7 }
func (n *fakeNode) LastIndex() uint64        { return readLocked(n, func() uint64 { return n.lastIndex }) }

func (n *fakeNode) LastContact() time.Time {
	return readLocked(n, func() time.Time { return n.lastContact })
}

func (n *fakeNode) LeaderActivityCh() <-chan struct{} { return n.leaderActivityCh }

func (n *fakeNode) SetLeaderSuspected(dead bool) {
	n.cluster.withLock(func() { n.suspectsLeader, n.tickCount = dead, n.tickCount+1 })
}

func (n *fakeNode) DelayAppends(term uint64, delay time.Duration) {
	if term == n.Term() {
		n.cluster.withLock(func() { n.appendsDelayedUntil = monoClock.Now().Add(delay) })
	}
}

func (n *fakeNode) Campaign() error {
	n.cluster.withLock(func() { n.campaignCount++ })
	return nil
}

func (c *fakeCluster) withLock(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func readLocked[T any](n *fakeNode, f func() T) (got T) {
	n.cluster.withLock(func() { got = f() })
	return got
}

func (n *fakeNode) votersAfterPause() []string {
	monoClock.Sleep(readLocked(n, func() time.Duration {
		defer func() { n.nextTickDelay = 0 }()
		return n.nextTickDelay
	}))
	return readLocked(n, func() []string { return n.voters })
}

func (n *fakeNode) requestView(to string, reply func(*lockstepv1.LeaderProbeReply)) {
	c := n.cluster
	delay := readLocked(n, func() time.Duration {
		if to == "n1" && c.leaderUnreachable[n.name] {
			return -1
		}
		return c.responseDelays[to]
	})
	if delay < 0 {
		return
	}
	monoClock.AfterFunc(delay, func() {
		view := c.nodes[to].LeaderView()
		monoClock.Sleep(readLocked(n, func() time.Duration { return c.returnDelay }))
		reply(view)
	})
}

func runWithCluster(t *testing.T, f func(t *testing.T, c *fakeCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &fakeCluster{nodes: map[string]*fakeNode{}, responseDelays: map[string]time.Duration{}, leaderUnreachable: map[string]bool{}}
		ctx, cancel := context.WithCancel(t.Context())
		for _, name := range []string{"n1", "n2", "n3"} {
			n := &fakeNode{cluster: c, name: name, term: 7, isLeader: name == "n1", lastIndex: 40, voters: []string{"n1", "n2", "n3"}}
			n.leaderActivityCh = make(chan struct{})
			n.Detector = detector.New(name, detector.Config{CheckInterval: checkInterval, MissThreshold: 4}, n, detector.Deps{
				VoterIDs: n.votersAfterPause, RequestLeaderView: n.requestView, Clock: monoClock, Logger: slog.New(slog.DiscardHandler),
			})
			c.nodes[name], c.responseDelays[name] = n, time.Millisecond
		}
		for _, n := range c.nodes {
			go n.Run(ctx)
		}
		monoClock.Sleep(10 * checkInterval)
		c.expectCampaigns(t, 0, 0, "while the leader is responding")
		f(t, c)
		cancel()
		monoClock.Sleep(time.Minute) // let delayed responses finish
	})
}

func (c *fakeCluster) expectCampaigns(t *testing.T, n2, n3 int, msg string) {
	t.Helper()
	synctest.Wait()
	c.withLock(func() {
		assert.Equal(t, []int{0, n2, n3}, []int{c.nodes["n1"].campaignCount, c.nodes["n2"].campaignCount, c.nodes["n3"].campaignCount}, msg)
	})
}

func TestOneNodeStartsAnElectionWhenTheLeaderIsDead(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *fakeCluster) {
		c.withLock(func() { c.responseDelays["n1"] = -1 })
		monoClock.Sleep(3 * checkInterval)
		c.expectCampaigns(t, 0, 0, "the leader may just be slow")
		monoClock.Sleep(3 * checkInterval)
		c.expectCampaigns(t, 1, 0, "of two equal logs, the node with the lower ID")
		monoClock.Sleep(time.Minute)
		c.expectCampaigns(t, 1, 0, "once for each term: Raft repeats elections that fail")
	})
}

// Another node may start and even win an election between two ticks.
func TestNoElectionAfterVotingInNextTerm(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *fakeCluster) {
		c.withLock(func() { c.responseDelays["n1"], c.responseDelays["n3"] = -1, checkInterval/2 })
		for !c.nodes["n2"].LeaderView().GetLostLeaderContact() {
			monoClock.Sleep(checkInterval / 10)
		}
		c.withLock(func() { c.nodes["n2"].term = 8 })
		monoClock.Sleep(checkInterval * 6 / 10)
		c.expectCampaigns(t, 0, 0, "n3's response is for term 7")
	})
}

func TestNoElectionAfterLeaderContact(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *fakeCluster) {
		n2 := c.nodes["n2"]
		c.withLock(func() { c.responseDelays["n1"], c.responseDelays["n3"] = -1, 3*checkInterval/2 })
		for !n2.LeaderView().GetLostLeaderContact() {
			monoClock.Sleep(checkInterval / 10)
		}
		c.withLock(func() { n2.lastContact = monoClock.Now() })
		monoClock.Sleep(2 * checkInterval)
		c.expectCampaigns(t, 0, 0, "n3 agrees only after n2 has heard the leader")
	})
}

// If the logs kept growing, each follower would find itself ahead of the other's outdated view.
func TestOneNodeStartsAnElectionWhileEntriesArrive(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *fakeCluster) {
		c.withLock(func() { c.responseDelays["n1"], c.returnDelay = -1, 5*time.Millisecond })
		monoClock.Sleep(time.Microsecond) // entries never arrive at the same instant as a probe
		for range 6 * checkInterval / time.Millisecond {
			monoClock.Sleep(time.Millisecond)
			c.withLock(func() {
				for _, n := range c.nodes {
					if monoClock.Now().After(n.appendsDelayedUntil) {
						n.lastIndex++
					}
				}
			})
		}
		c.expectCampaigns(t, 1, 0, "both logs stop growing at the same index")
	})
}

func TestAppendDelayStopsAfterProlongedSuspicion(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *fakeCluster) {
		n2 := c.nodes["n2"]
		probeDelays := func() bool {
			n2.LeaderView()
			return readLocked(n2, func() bool { return n2.appendsDelayedUntil.After(monoClock.Now()) })
		}
		assert.False(t, probeDelays(), "the leader is healthy")
		c.withLock(func() { c.leaderUnreachable["n2"] = true })
		monoClock.Sleep(6 * checkInterval)
		assert.True(t, probeDelays())
		monoClock.Sleep(20 * checkInterval)
		assert.False(t, probeDelays(), "a minority must not slow down replication forever")
	})
}

func TestNodeWithTheLongestLogStartsTheElection(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *fakeCluster) {
		c.withLock(func() { c.nodes["n3"].lastIndex = 41 })
		c.withLock(func() { c.responseDelays["n1"] = -1 })
		monoClock.Sleep(6 * checkInterval)
		c.expectCampaigns(t, 0, 1, "n2 would not get the vote of n3")
	})
}

func TestRestartedLeaderIsDetected(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *fakeCluster) {
		c.withLock(func() { c.nodes["n1"].isLeader = false })
		monoClock.Sleep(6 * checkInterval)
		c.expectCampaigns(t, 1, 0, "the node responds, but there is no leader")
	})
}

func TestPartitionedNodeIsNotDisruptive(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *fakeCluster) {
		c.withLock(func() { c.leaderUnreachable["n2"] = true })
		monoClock.Sleep(time.Minute)
		c.expectCampaigns(t, 0, 0, "n3 hears the leader")
		require.True(t, c.nodes["n2"].LeaderView().GetLostLeaderContact())
		c.withLock(func() {
			assert.True(t, c.nodes["n2"].suspectsLeader)
			assert.False(t, c.nodes["n3"].suspectsLeader)
		})
		c.withLock(func() { c.responseDelays["n3"] = -1 })
		monoClock.Sleep(time.Minute)
		c.expectCampaigns(t, 0, 0, "no other node agrees")
	})
}

func TestNonVoterStartsNoElection(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *fakeCluster) {
		c.withLock(func() {
			for _, n := range c.nodes {
				n.voters = []string{"n1", "n3"}
			}
		})
		c.withLock(func() { c.responseDelays["n1"] = -1 })
		monoClock.Sleep(time.Minute)
		c.expectCampaigns(t, 0, 0, "n3 alone is no majority of two voters")
	})
}

// A paused or CPU-starved follower must not suspect a healthy leader.
func TestPausedFollowerDoesNotSuspectLeader(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *fakeCluster) {
		c.withLock(func() { c.nodes["n2"].nextTickDelay, c.nodes["n3"].nextTickDelay = 5*time.Second, 5*time.Second })
		monoClock.Sleep(5*time.Second + 3*checkInterval)
		c.expectCampaigns(t, 0, 0, "one miss at most")
		assert.False(t, c.nodes["n2"].LeaderView().GetLostLeaderContact())
	})
}

func TestAppendsWithoutHeartbeatsDoNotPreventElection(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *fakeCluster) {
		c.withLock(func() { c.responseDelays["n1"] = -1 })
		replicate := func(heartbeats bool) {
			for i := range 20 {
				for _, n := range []*fakeNode{c.nodes["n2"], c.nodes["n3"]} {
					c.withLock(func() { n.lastContact = monoClock.Now() })
					if heartbeats && i%7 == 0 {
						c.withLock(func() { n.lastIndex++ })
						n.leaderActivityCh <- struct{}{}
					}
				}
				monoClock.Sleep(checkInterval + time.Microsecond)
			}
		}
		replicate(true)
		c.expectCampaigns(t, 0, 0, "Raft hears the leader")
		replicate(false)
		c.expectCampaigns(t, 1, 0, "only small packets arrive")
	})
}

func TestIdleFollowerTicksOnLeaderHeartbeats(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *fakeCluster) {
		sendHeartbeats := func(times int) {
			for range times {
				for _, n := range []*fakeNode{c.nodes["n2"], c.nodes["n3"]} {
					c.withLock(func() { n.lastContact = monoClock.Now() })
					n.leaderActivityCh <- struct{}{}
				}
				monoClock.Sleep(5 * checkInterval / 2)
			}
		}
		sendHeartbeats(2)
		c.withLock(func() { c.responseDelays["n1"], c.nodes["n1"].tickCount, c.nodes["n2"].tickCount = -1, 0, 0 })
		sendHeartbeats(20)
		c.withLock(func() {
			assert.Zero(t, c.nodes["n1"].tickCount, "the leader monitors no node")
			assert.Equal(t, 20, c.nodes["n2"].tickCount)
		})
		monoClock.Sleep(2 * checkInterval)
		c.expectCampaigns(t, 0, 0, "the leader may just be slow")
		monoClock.Sleep(checkInterval)
		c.expectCampaigns(t, 1, 0, "as early as with a tick after each interval")
	})
}

func TestDetectLeaderFailureAfterPartition(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *fakeCluster) {
		c.withLock(func() { c.leaderUnreachable["n2"] = true })
		monoClock.Sleep(time.Minute)
		c.withLock(func() { c.leaderUnreachable["n2"] = false })
		monoClock.Sleep(10 * checkInterval)
		c.withLock(func() { c.responseDelays["n1"] = -1 })
		monoClock.Sleep(10 * checkInterval)
		c.expectCampaigns(t, 1, 0, "its long silence does not count as a slow leader")
	})
}

func TestSlowLeaderRaisesMissThreshold(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *fakeCluster) {
		c.withLock(func() { c.responseDelays["n1"] = 3*checkInterval + checkInterval/2 })
		monoClock.Sleep(4 * checkInterval)
		c.withLock(func() { c.responseDelays["n1"] = time.Millisecond })
		monoClock.Sleep(4 * checkInterval)
		c.withLock(func() { c.responseDelays["n1"] = -1 })
		monoClock.Sleep(6 * checkInterval)
		c.expectCampaigns(t, 0, 0, "it has recently been as slow")
		monoClock.Sleep(4 * checkInterval)
		c.expectCampaigns(t, 1, 0, "now it is dead")
	})
}
