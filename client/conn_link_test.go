package client

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/clientapi"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

func (p *clientProcess) connectedNode(t *testing.T) string {
	t.Helper()
	l := p.home.links[0]
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == nil {
		return ""
	}
	return l.conn.nodeID()
}

func TestClientFindsTheLeader(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1", "n2", "n3")
		s.leader = "n3"
		c := s.connect(t, "c", func(c *clientapi.Config) { c.Endpoints = []string{"n1:1"} })
		synctest.Wait()
		sleep(time.Second)
		assert.Equal(t, "n3", c.connectedNode(t))
		assert.Len(t, c.Home().Members(), 3)
		assert.Equal(t, "test", c.Home().Name())
	})
}

func TestClientFollowsTheLeader(t *testing.T) {
	for name, notify := range map[string]func(*fakeService){
		"told by a problem": func(s *fakeService) {
			s.dropRequest = func(*lockstepv1.ClientFrame) bool { return false }
			s.injectedProblem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER, Leader: s.nodes[1]}
			testClock.AfterFunc(100*time.Millisecond, func() { s.withMutex(func() { s.injectedProblem = nil }) })
		},
		"found by asking": func(*fakeService) {},
	} {
		t.Run(name, func(t *testing.T) {
			runInVirtualTime(t, func(t *testing.T) {
				s := newFakeService(t, "n1", "n2")
				c := s.connect(t, "c")
				session := c.openSession(t)
				g := mustAcquireLock(t, session.Lock("/a"))
				s.withMutex(func() {
					s.leader = "n2"
					notify(s)
				})
				mustAcquireLock(t, session.Lock("/b"))
				sleep(15 * time.Second)
				assert.Equal(t, "n2", c.connectedNode(t))
				assert.True(t, g.Held())
				s.requireAtMostOnce(t)
			})
		})
	}
}

// Switch to the leader at various points in the heartbeat interval, including while a heartbeat is in flight.
func TestSwitchToLeaderLosesNoHeartbeat(t *testing.T) {
	for phase := time.Duration(0); phase < 600*time.Millisecond; phase += 50 * time.Millisecond {
		runInVirtualTime(t, func(t *testing.T) {
			s := newFakeService(t, "n1", "n2")
			c := s.connect(t, "c")
			sleep(time.Second + phase)
			require.Equal(t, "n1", c.connectedNode(t))
			ctx := mustAcquireLock(t, c.openSession(t, WithTTL(3*time.Second), WithGrace(1900*time.Millisecond)).Lock("/a")).Context()
			for _, node := range []string{"n1", "n2"} {
				s.net.SetLatency("c", node, 120*time.Millisecond)
				s.net.SetLatency(node, "c", 120*time.Millisecond)
			}
			s.withMutex(func() { s.leader = "n2" })
			sleep(3 * leaderCheckInterval)
			require.Equal(t, "n2", c.connectedNode(t))
			assert.NoError(t, ctx.Err(), "at phase %v", phase)
		})
	}
}

func TestUnreachableLeaderIsReachedThroughAnotherNode(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1", "n2")
		c := s.connect(t, "c")
		session := c.openSession(t)
		g := mustAcquireLock(t, session.Lock("/a"))
		ctx := g.Context()
		s.net.Partition("c", "n1")
		began := testClock.Now()
		mustAcquireLock(t, session.Lock("/b"))
		assert.Less(t, testClock.Since(began), 5*time.Second)
		assert.Equal(t, "n2", c.connectedNode(t))
		sleep(20 * time.Second)
		assert.NoError(t, ctx.Err(), "validity never ended")
	})
}

// Each connection to a follower ends before the client can switch to the leader from there.
func TestClientDialsTheLeaderIfFollowersKeepResettingStreams(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1", "n2", "n3")
		c := s.connect(t, "c")
		sleep(time.Second)
		for _, node := range []string{"n1", "n2", "n3"} {
			s.net.SetLatency("c", node, 5*time.Millisecond)
		}
		s.withMutex(func() { s.followersResetStreams = true })
		s.net.ResetConnections("c", "n1")
		c.openSession(t)
		assert.Equal(t, "n1", c.connectedNode(t))
	})
}

func TestFailoverFromUnresponsiveNode(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1", "n2")
		c := s.connect(t, "c")
		session := c.openSession(t)
		g := mustAcquireLock(t, session.Lock("/a"))
		// Simulate a suspended process on n1. Its host acknowledges packets, but it never responds.
		sleep(time.Second) // let the client find the leader
		require.Equal(t, "n1", c.connectedNode(t))
		s.withMutex(func() { s.unresponsiveNode, s.leader = "n1", "n2" })
		mustAcquireLock(t, session.Lock("/b"))
		assert.Equal(t, "n2", c.connectedNode(t))
		assert.True(t, g.Held())
	})
}

func TestFailoverFromLeaderlessNode(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1", "n2")
		c := s.connect(t, "c")
		sleep(time.Second) // let the client find the leader
		require.Equal(t, "n1", c.connectedNode(t))
		s.withMutex(func() { s.removedNode, s.leader = "n1", "n2" })
		sleep(2 * leaderCheckInterval)
		assert.Equal(t, "n2", c.connectedNode(t))
	})
}

// n1 and the client are partitioned from the leader, n3. n1 still forwards to the old leader, n2,
// which redirects to n3. The client can only make progress by connecting to n2.
func TestFailoverOnUnreachableLeaderHint(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1", "n2", "n3")
		c := s.connect(t, "c")
		sleep(time.Second) // let the client find the leader
		require.Equal(t, "n1", c.connectedNode(t))
		session := c.openSession(t)
		s.net.Partition("c", "n3")
		s.withMutex(func() {
			s.removedNode, s.leader = "n1", "n3"
			s.removedNodeProblem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER, Leader: s.nodes[2]}
		})
		began := testClock.Now()
		var all sync.WaitGroup
		for i := range 20 {
			all.Go(func() {
				_, err := session.Lock(fmt.Sprintf("/%d", i)).Acquire(t.Context())
				assert.NoError(t, err)
			})
		}
		all.Wait()
		assert.Less(t, testClock.Since(began), 10*time.Second)
		assert.Equal(t, "n2", c.connectedNode(t))
	})
}

// The client is dialing a leader that it cannot reach when its follower stops serving it.
func TestLeaderDialDoesNotDelayFailover(t *testing.T) {
	for name, fail := range map[string]func(s *fakeService, node string){
		"unresponsive": func(s *fakeService, node string) { s.unresponsiveNode = node },
		"redirecting": func(s *fakeService, node string) {
			s.removedNode = node
			s.removedNodeProblem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER, Leader: s.nodes[0]}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runInVirtualTime(t, func(t *testing.T) {
				s := newFakeService(t, "n1", "n2", "n3")
				s.net.Partition("c", "n1")
				c := s.connect(t, "c", func(cfg *clientapi.Config) { cfg.Endpoints, cfg.DialTimeout = []string{"n2:1"}, 5*time.Second })
				session := c.openSession(t)
				s.withMutex(func() { fail(s, "n2") })
				began := testClock.Now()
				mustAcquireLock(t, session.Lock("/a"))
				assert.Less(t, testClock.Since(began), 4*time.Second)
				assert.Equal(t, "n3", c.connectedNode(t))
			})
		})
	}
}

func TestSearchesTryDifferentNodes(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		c := newFakeService(t, "n1", "n2", "n3").connect(t, "c")
		sleep(time.Second) // let the client find the leader
		l, n := markSearching(c)
		previous := ""
		for range 20 {
			next := l.findBetterConn(n, nodeSearch{})
			next.close(transport.ErrClosed)
			require.NotEqual(t, previous, next.nodeID())
			previous = next.nodeID()
		}
	})
}

func TestBackoffEndsWithTheOutage(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		s.withMutex(func() {
			s.injectedProblem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER}
			s.dropRequest = func(*lockstepv1.ClientFrame) bool { return true } // makes the probe fail too
		})
		var all sync.WaitGroup
		for i := range 50 {
			all.Go(func() {
				_, err := session.Lock(fmt.Sprintf("/%d", i)).Acquire(t.Context())
				assert.NoError(t, err)
			})
		}
		sleep(3 * time.Second)
		s.withMutex(func() { s.injectedProblem, s.dropRequest = nil, nil })
		began := testClock.Now()
		all.Wait()
		assert.Less(t, testClock.Since(began), 700*time.Millisecond)
	})
}

// The client's only endpoint was removed from the cluster and no longer lists n3. It keeps responding
// while n3, the leader, is unreachable.
func TestRemovedNodeKeepsMemberList(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1", "n3")
		all := s.nodes
		s.withMutex(func() { s.leader = "n3" })
		c := s.connect(t, "c", func(cfg *clientapi.Config) { cfg.Endpoints = []string{all[0].GetAddress()} })
		sleep(time.Second) // let the client find the leader
		c.openSession(t)
		require.Equal(t, "n3", c.connectedNode(t))
		s.withMutex(func() { s.nodes = all[:1] })
		s.net.Partition("c", "n3")
		sleep(10 * time.Second)
		require.Equal(t, "n1", c.connectedNode(t))
		assert.Contains(t, c.home.dialCandidates(""), all[1].GetAddress())
	})
}

func TestJoiningNodeKeepsMemberList(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1", "n3")
		c := s.connect(t, "c", func(cfg *clientapi.Config) { cfg.Endpoints = []string{s.nodes[0].GetAddress()} })
		sleep(time.Second)
		joining := &lockstepv1.Welcome{Cluster: c.home.name, Epoch: c.home.epoch, Leader: s.nodes[1]}
		removed := &lockstepv1.Welcome{Cluster: c.home.name, Epoch: c.home.epoch, Members: s.nodes[:1]}
		require.NoError(t, c.home.applyWelcome(joining))
		require.NoError(t, c.home.applyWelcome(removed))
		assert.Contains(t, c.home.dialCandidates(""), s.nodes[1].GetAddress())
	})
}

// markSearching returns a client's link and its connection, as if a search for a better one had begun.
func markSearching(c *clientProcess) (*clusterLink, *conn) {
	l := c.home.links[0]
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leaderSearches.isRunning, l.otherSearches.isRunning = true, true
	return l, l.conn
}

func TestSwitchToLeaderDoesNotWaitForDeadNode(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1", "n2")
		c := s.connect(t, "c")
		sleep(time.Second) // let the client find the leader
		mustAcquireLock(t, c.openSession(t, WithTTL(3*time.Second)).Lock("/a"))
		l, n := markSearching(c)
		s.withMutex(func() { s.leader = "n2" })
		s.net.Partition("c", "n1")
		sleep(1500 * time.Millisecond) // a heartbeat and a ping are unanswered
		began := testClock.Now()
		l.runNodeSearch(n, nodeSearch{leaderAddr: s.nodes[1].GetAddress()})
		assert.Less(t, testClock.Since(began), 500*time.Millisecond)
		sleep(time.Minute) // n1 drops the connection
	})
}

func TestStaleSearchDoesNotAffectNewConnection(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		sleep(time.Second)
		l, n := markSearching(c)
		s.net.CutConnections("c", "n1")
		sleep(time.Second)
		l.runNodeSearch(n, nodeSearch{leaderAddr: "nowhere:1"})
		l.mu.Lock()
		defer l.mu.Unlock()
		require.NotSame(t, n, l.conn)
		assert.False(t, l.leaderDialFailed)
	})
}

func TestDeadEndpointsAreSkipped(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		s.net.AddHost("dead", simnet.NodeIdentity("dead"))
		s.connect(t, "c", func(c *clientapi.Config) { c.Endpoints = []string{"dead:1", "nowhere:1", "n1:1"} })
	})
}

func TestOpenFailsFastOnPermanentErrors(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1", "n2")
		open := func(host string, who simnet.Identity, change func(*clientapi.Config)) error {
			cfg := clientapi.DefaultConfig("n1:1", "n2:1")
			change(&cfg)
			c, err := newClient(t.Context(), cfg, clientapi.Deps{
				Network: s.net.AddHost(host, who), Clocks: unskewedClocks(), Rand: rand.New(rand.NewPCG(1, 2)),
			})
			if c != nil {
				c.Close()
			}
			return err
		}
		began := testClock.Now()
		require.ErrorIs(t, open("c1", simnet.ClientIdentity("c1"), func(c *clientapi.Config) { c.Cluster = "other" }), ReasonWrongCluster)
		require.ErrorIs(t, open("c2", simnet.UntrustedIdentity("c2"), func(*clientapi.Config) {}), ErrNotPermitted)
		assert.Less(t, testClock.Since(began), time.Second)
		err := open("c3", simnet.ClientIdentity("c3"), func(c *clientapi.Config) { c.Endpoints = []string{"nowhere:1"} })
		require.ErrorIs(t, err, ErrUnavailable)
		assert.ErrorContains(t, err, "nowhere:1")
	})
}

func TestConfigIsValidated(t *testing.T) {
	require.NoError(t, validateConfig(clientapi.DefaultConfig("n1:1")))
	for name, change := range map[string]func(*clientapi.Config){
		"no endpoints":         func(c *clientapi.Config) { c.Endpoints = nil },
		"an empty endpoint":    func(c *clientapi.Config) { c.Endpoints = []string{""} },
		"no connections":       func(c *clientapi.Config) { c.Connections = 0 },
		"many connections":     func(c *clientapi.Config) { c.Connections = MaxConnections + 1 },
		"no dial timeout":      func(c *clientapi.Config) { c.DialTimeout = 0 },
		"negative timeout":     func(c *clientapi.Config) { c.RequestTimeout = -1 },
		"no silence timeout":   func(c *clientapi.Config) { c.ResponseTimeout = 0 },
		"back-off upside down": func(c *clientapi.Config) { c.BackoffMax = c.BackoffMin - 1 },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := clientapi.DefaultConfig("n1:1")
			change(&cfg)
			require.ErrorIs(t, validateConfig(cfg), ErrInvalid)
			_, err := newClient(t.Context(), cfg, clientapi.Deps{})
			require.ErrorIs(t, err, ErrInvalid)
		})
	}
}
