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

var mono = clocks.Steady().Mono // uses virtual time inside a synctest bubble

const every = 100 * time.Millisecond

// cluster connects the detectors of n1 to n3. n1 is the leader in term 7.
type cluster struct {
	mu    sync.Mutex // guards all mutable state
	nodes map[string]*node
	// delay is each node's response time. A negative value means that it never responds.
	delay map[string]time.Duration
	// returnTrip is how old a view is when it arrives.
	returnTrip time.Duration
	// deaf holds the nodes that get no responses from the leader.
	deaf map[string]bool
}

type node struct {
	*detector.Detector
	cluster   *cluster
	name      string
	term      uint64
	leads     bool
	lastIndex uint64
	contact   time.Time
	suspects  bool
	voters    []string
	// pause delays the next tick only.
	pause     time.Duration
	campaigns int
	ticks     int
	pulse     chan struct{}
	// delayedUntil is when the node accepts entries again.
	delayedUntil time.Time
}

func (n *node) Term() uint64             { return locked(n, func() uint64 { return n.term }) }
func (n *node) Leading() bool            { return locked(n, func() bool { return n.leads }) }
func (n *node) Leader() (string, string) { return "n1", "n1:1" }
func (n *node) LastTerm() uint64         { return 7 }
func (n *node) LastIndex() uint64        { return locked(n, func() uint64 { return n.lastIndex }) }

func (n *node) LastContact() time.Time { return locked(n, func() time.Time { return n.contact }) }

func (n *node) Pulse() <-chan struct{} { return n.pulse }

func (n *node) Suspect(dead bool) { n.cluster.with(func() { n.suspects, n.ticks = dead, n.ticks+1 }) }

func (n *node) DelayAppends(term uint64, delay time.Duration) {
	if term == n.Term() {
		n.cluster.with(func() { n.delayedUntil = mono.Now().Add(delay) })
	}
}

func (n *node) Campaign() error {
	n.cluster.with(func() { n.campaigns++ })
	return nil
}

func (c *cluster) with(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func locked[T any](n *node, f func() T) (got T) {
	n.cluster.with(func() { got = f() })
	return got
}

func (n *node) votersNow() []string {
	mono.Sleep(locked(n, func() time.Duration {
		defer func() { n.pause = 0 }()
		return n.pause
	}))
	return locked(n, func() []string { return n.voters })
}

func (n *node) ask(to string, reply func(*lockstepv1.LeaderProbeReply)) {
	c := n.cluster
	delay := locked(n, func() time.Duration {
		if to == "n1" && c.deaf[n.name] {
			return -1
		}
		return c.delay[to]
	})
	if delay < 0 {
		return
	}
	mono.AfterFunc(delay, func() {
		view := c.nodes[to].View()
		mono.Sleep(locked(n, func() time.Duration { return c.returnTrip }))
		reply(view)
	})
}

func play(t *testing.T, f func(t *testing.T, c *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{nodes: map[string]*node{}, delay: map[string]time.Duration{}, deaf: map[string]bool{}}
		ctx, cancel := context.WithCancel(t.Context())
		for _, name := range []string{"n1", "n2", "n3"} {
			n := &node{cluster: c, name: name, term: 7, leads: name == "n1", lastIndex: 40, voters: []string{"n1", "n2", "n3"}}
			n.pulse = make(chan struct{})
			n.Detector = detector.New(name, detector.Config{Interval: every, Misses: 4}, n, detector.Deps{
				Voters: n.votersNow, Ask: n.ask, Clock: mono, Logger: slog.New(slog.DiscardHandler),
			})
			c.nodes[name], c.delay[name] = n, time.Millisecond
		}
		for _, n := range c.nodes {
			go n.Run(ctx)
		}
		mono.Sleep(10 * every)
		c.expect(t, 0, 0, "while the leader is responding")
		f(t, c)
		cancel()
		mono.Sleep(time.Minute) // let delayed responses finish
	})
}

// expect checks how many elections n2 and n3 have started.
func (c *cluster) expect(t *testing.T, n2, n3 int, why string) {
	t.Helper()
	synctest.Wait()
	c.with(func() {
		assert.Equal(t, []int{0, n2, n3}, []int{c.nodes["n1"].campaigns, c.nodes["n2"].campaigns, c.nodes["n3"].campaigns}, why)
	})
}

func TestOneNodeStartsAnElectionWhenTheLeaderIsDead(t *testing.T) {
	play(t, func(t *testing.T, c *cluster) {
		c.with(func() { c.delay["n1"] = -1 })
		mono.Sleep(3 * every)
		c.expect(t, 0, 0, "the leader may just be slow")
		mono.Sleep(3 * every)
		c.expect(t, 1, 0, "of two equal logs, the node with the lower ID")
		mono.Sleep(time.Minute)
		c.expect(t, 1, 0, "once for each term: Raft repeats elections that fail")
	})
}

// Another node may start and even win an election between two ticks.
func TestNoElectionAfterVotingInNextTerm(t *testing.T) {
	play(t, func(t *testing.T, c *cluster) {
		c.with(func() { c.delay["n1"], c.delay["n3"] = -1, every/2 })
		for !c.nodes["n2"].View().GetLostLeaderContact() {
			mono.Sleep(every / 10)
		}
		c.with(func() { c.nodes["n2"].term = 8 })
		mono.Sleep(every * 6 / 10)
		c.expect(t, 0, 0, "n3's response is for term 7")
	})
}

func TestNoElectionAfterLeaderContact(t *testing.T) {
	play(t, func(t *testing.T, c *cluster) {
		n2 := c.nodes["n2"]
		c.with(func() { c.delay["n1"], c.delay["n3"] = -1, 3*every/2 })
		for !n2.View().GetLostLeaderContact() {
			mono.Sleep(every / 10)
		}
		c.with(func() { n2.contact = mono.Now() })
		mono.Sleep(2 * every)
		c.expect(t, 0, 0, "n3 agrees only after n2 has heard the leader")
	})
}

// If the logs kept growing, each follower would find itself ahead of the other's outdated view.
func TestOneNodeStartsAnElectionWhileEntriesArrive(t *testing.T) {
	play(t, func(t *testing.T, c *cluster) {
		c.with(func() { c.delay["n1"], c.returnTrip = -1, 5*time.Millisecond })
		mono.Sleep(time.Microsecond) // entries never arrive at the same instant as a probe
		for range 6 * every / time.Millisecond {
			mono.Sleep(time.Millisecond)
			c.with(func() {
				for _, n := range c.nodes {
					if mono.Now().After(n.delayedUntil) {
						n.lastIndex++
					}
				}
			})
		}
		c.expect(t, 1, 0, "both logs stop growing at the same index")
	})
}

func TestAppendsAreOnlyDelayedEarlyInASuspicion(t *testing.T) {
	play(t, func(t *testing.T, c *cluster) {
		n2 := c.nodes["n2"]
		probeDelays := func() bool {
			n2.View()
			return locked(n2, func() bool { return n2.delayedUntil.After(mono.Now()) })
		}
		assert.False(t, probeDelays(), "the leader is healthy")
		c.with(func() { c.deaf["n2"] = true })
		mono.Sleep(6 * every)
		assert.True(t, probeDelays())
		mono.Sleep(20 * every)
		assert.False(t, probeDelays(), "a minority must not slow down replication forever")
	})
}

func TestNodeWithTheLongestLogStartsTheElection(t *testing.T) {
	play(t, func(t *testing.T, c *cluster) {
		c.with(func() { c.nodes["n3"].lastIndex = 41 })
		c.with(func() { c.delay["n1"] = -1 })
		mono.Sleep(6 * every)
		c.expect(t, 0, 1, "n2 would not get the vote of n3")
	})
}

func TestRestartedLeaderIsDetected(t *testing.T) {
	play(t, func(t *testing.T, c *cluster) {
		c.with(func() { c.nodes["n1"].leads = false })
		mono.Sleep(6 * every)
		c.expect(t, 1, 0, "the node responds, but there is no leader")
	})
}

func TestPartitionedNodeIsNotDisruptive(t *testing.T) {
	play(t, func(t *testing.T, c *cluster) {
		c.with(func() { c.deaf["n2"] = true })
		mono.Sleep(time.Minute)
		c.expect(t, 0, 0, "n3 hears the leader")
		require.True(t, c.nodes["n2"].View().GetLostLeaderContact())
		c.with(func() {
			assert.True(t, c.nodes["n2"].suspects)
			assert.False(t, c.nodes["n3"].suspects)
		})
		c.with(func() { c.delay["n3"] = -1 })
		mono.Sleep(time.Minute)
		c.expect(t, 0, 0, "no other node agrees")
	})
}

func TestNonVoterStartsNoElection(t *testing.T) {
	play(t, func(t *testing.T, c *cluster) {
		c.with(func() {
			for _, n := range c.nodes {
				n.voters = []string{"n1", "n3"}
			}
		})
		c.with(func() { c.delay["n1"] = -1 })
		mono.Sleep(time.Minute)
		c.expect(t, 0, 0, "n3 alone is no majority of two voters")
	})
}

// A paused or CPU-starved follower must not suspect a healthy leader.
func TestPausedFollowerDoesNotSuspectLeader(t *testing.T) {
	play(t, func(t *testing.T, c *cluster) {
		c.with(func() { c.nodes["n2"].pause, c.nodes["n3"].pause = 5*time.Second, 5*time.Second })
		mono.Sleep(5*time.Second + 3*every)
		c.expect(t, 0, 0, "one miss at most")
		assert.False(t, c.nodes["n2"].View().GetLostLeaderContact())
	})
}

func TestAppendsKeepALeaderOnlyWhileItsHeartbeatsArrive(t *testing.T) {
	play(t, func(t *testing.T, c *cluster) {
		c.with(func() { c.delay["n1"] = -1 })
		replicate := func(heartbeats bool) {
			for i := range 20 {
				for _, n := range []*node{c.nodes["n2"], c.nodes["n3"]} {
					c.with(func() { n.contact = mono.Now() })
					if heartbeats && i%7 == 0 {
						c.with(func() { n.lastIndex++ })
						n.pulse <- struct{}{}
					}
				}
				mono.Sleep(every + time.Microsecond)
			}
		}
		replicate(true)
		c.expect(t, 0, 0, "Raft hears the leader")
		replicate(false)
		c.expect(t, 1, 0, "only small packets arrive")
	})
}

func TestHeartbeatsOfAnIdleLeaderReplaceTheTimer(t *testing.T) {
	play(t, func(t *testing.T, c *cluster) {
		beat := func(times int) {
			for range times {
				for _, n := range []*node{c.nodes["n2"], c.nodes["n3"]} {
					c.with(func() { n.contact = mono.Now() })
					n.pulse <- struct{}{}
				}
				mono.Sleep(5 * every / 2)
			}
		}
		beat(2)
		c.with(func() { c.delay["n1"], c.nodes["n1"].ticks, c.nodes["n2"].ticks = -1, 0, 0 })
		beat(20)
		c.with(func() {
			assert.Zero(t, c.nodes["n1"].ticks, "the leader monitors no node")
			assert.Equal(t, 20, c.nodes["n2"].ticks)
		})
		mono.Sleep(2 * every)
		c.expect(t, 0, 0, "the leader may just be slow")
		mono.Sleep(every)
		c.expect(t, 1, 0, "as early as with a tick after each interval")
	})
}

func TestDetectLeaderFailureAfterPartition(t *testing.T) {
	play(t, func(t *testing.T, c *cluster) {
		c.with(func() { c.deaf["n2"] = true })
		mono.Sleep(time.Minute)
		c.with(func() { c.deaf["n2"] = false })
		mono.Sleep(10 * every)
		c.with(func() { c.delay["n1"] = -1 })
		mono.Sleep(10 * every)
		c.expect(t, 1, 0, "its long silence does not count as a slow leader")
	})
}

func TestSlowLeaderIsGivenMoreTime(t *testing.T) {
	play(t, func(t *testing.T, c *cluster) {
		c.with(func() { c.delay["n1"] = 3*every + every/2 })
		mono.Sleep(4 * every)
		c.with(func() { c.delay["n1"] = time.Millisecond })
		mono.Sleep(4 * every)
		c.with(func() { c.delay["n1"] = -1 })
		mono.Sleep(6 * every)
		c.expect(t, 0, 0, "it has recently been as slow")
		mono.Sleep(4 * every)
		c.expect(t, 1, 0, "now it is dead")
	})
}
