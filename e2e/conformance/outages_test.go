//go:build unix

package conformance

import (
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// The client is configured with only the node that fails. Holders must keep their locks, waiters must
// keep their queue positions, and watches must not miss any events.
func TestFailoverIsTransparent(t *testing.T) {
	t.Parallel()
	for name, signal := range map[string]syscall.Signal{"killed": syscall.SIGKILL, "frozen": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			if signal == syscall.SIGKILL {
				testenv.SkipIfShort(t, "outlasts an election and a TTL, and a frozen node is the harder case")
			}
			runScenarioOnNodes(t, 3, func(s *scenario) {
				leader := s.cluster.WaitLeader(s.T)
				const ttl = 10 * time.Second
				c := s.openClient(fmt.Sprint("ttl=", ttl.Seconds()), "LOCKSTEP_ENDPOINTS="+leader.Address)
				first, second, leaders := c.MustAcquire("elect /a name=a"), c.StartCall("elect /a name=b"), c.StartCall("observe /a")
				expectLeaders(leaders, "a")
				s.awaitWaiters("/a", 1)
				queue := s.listWaiters("/a")
				leader.Process.Signal(s.T, signal)
				time.Sleep(ttl + 4*time.Second)
				require.Equal(s, queue, s.listWaiters("/a"))
				first.Release()
				second.WaitHeld().Release()
				expectLeaders(leaders, "none", "b", "none")
			})
		})
	}
}

// The client connects to a single node. By the time that node fails, the second node has come and gone, and
// the others are newer still. The writes are conditional, so one that is applied twice fails.
func TestClientDiscoversNewMembers(t *testing.T) {
	testenv.SkipIfShort(t, "changes the members four times, and needs an election")
	runScenario(t, func(s *scenario) {
		first := s.cluster.Nodes[0]
		c := s.openClient("", "LOCKSTEP_ENDPOINTS="+first.Address)
		holder, waiter := c.MustAcquire("lock /a"), c.StartCall("lock /a")
		s.awaitWaiters("/a", 1)
		queue, version := s.listWaiters("/a"), "0"
		write := func() { version = c.MustCall("set /value value=x if_version=%s", version) }
		changeMembers := func(args ...string) {
			command := s.cluster.StartCLI(s.T, append([]string{"members"}, args...)...)
			for !command.Exited() {
				write()
			}
			require.Zero(s, command.Wait(s.T), command.Output())
		}
		for range 3 {
			n := s.cluster.NewSpareNode(s.T)
			n.Start(s.T)
			changeMembers("add", n.Name, n.Address)
		}
		second := s.cluster.Nodes[1]
		changeMembers("remove", second.Name)
		second.Kill(s.T)
		first.Kill(s.T)

		write()
		holder.StartFollowUpCall("check").Expect("ok")
		s.observerClient = s.cluster.NewClient(s.T, client.WithEndpoints(s.cluster.Nodes[2].Address))
		require.Equal(s, queue, s.listWaiters("/a"))
		holder.Release()
		waiter.WaitHeld().Release()
	})
}

// The cluster grows and its first node fails before the client's first heartbeat or renewal is due. A client
// that only holds a lease has no session.
func TestIdleHolderDiscoversNewMembers(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts the idle timeout of a WebSocket, and needs an election")
	runScenario(t, func(s *scenario) {
		first := s.cluster.Nodes[0]
		openClient := func() Client { return s.openClient("ttl=600", "LOCKSTEP_ENDPOINTS="+first.Address) }
		lockClient, leaseClient := openClient(), openClient()
		holders := []*DriverCall{
			lockClient.MustAcquire("lock /lock"),
			leaseClient.MustAcquire("adopt secret=%s", leaseClient.MustCall("lease /lease ttl=600")),
		}
		time.Sleep(22 * time.Second) // an unused WebSocket closes after 20 seconds
		for range 2 {
			n := s.cluster.NewSpareNode(s.T)
			n.Start(s.T)
			s.mustRunCLI("members add " + n.Name + " " + n.Address)
		}
		first.Kill(s.T)

		s.observerClient = s.cluster.NewClient(s.T, client.WithEndpoints(s.cluster.Nodes[1].Address))
		reads := map[string]*DriverCall{"lock": lockClient.StartCall("get /a"), "lease": leaseClient.StartCall("get /a")}
		for name, read := range reads {
			assert.Regexp(s, "^ok", read.NextEvent(), "the holder of the %s cannot reach the cluster", name)
		}
		for _, holder := range holders {
			holder.StartFollowUpCall("check").Expect("ok")
			holder.Release()
		}
		s.awaitReleased("/")
	})
}

// A removed node that is still running reports the members from the time of its removal. During the outage, it is
// the only node that responds.
func TestRemovedNodeDoesNotHideNewMembers(t *testing.T) {
	testenv.SkipIfShort(t, "changes the members four times, and needs an outage")
	runScenario(t, func(s *scenario) {
		removed := s.cluster.Nodes[0]
		c := s.openClient("ttl=600", "LOCKSTEP_ENDPOINTS="+removed.Address)
		holder := c.MustAcquire("adopt secret=%s", c.MustCall("lease /lease ttl=600"))
		addNode := func(through *harness.Node) *harness.Node {
			n := s.cluster.NewSpareNode(s.T)
			n.Start(s.T)
			s.mustRunCLI("members add " + n.Name + " " + n.Address + " --endpoints " + through.Address)
			c.MustCall("get /a")
			return n
		}
		second := addNode(removed)
		s.mustRunCLI("members remove " + removed.Name)
		third, fourth := addNode(second), addNode(second)
		fourth.Kill(s.T)
		third.Kill(s.T)
		second.Kill(s.T)
		time.Sleep(2 * time.Second) // the client probes every node that it knows
		third.Start(s.T)
		fourth.Start(s.T)

		s.observerClient = s.cluster.NewClient(s.T, client.WithEndpoints(third.Address))
		s.awaitHolder("/lease")
		c.MustCall("get /a")
		holder.Release()
		s.awaitReleased("/")
	})
}

func TestReconnectRateDoesNotGrowWithLeases(t *testing.T) {
	testenv.SkipIfShort(t, "counts connections for several seconds")
	t.Parallel()
	// A renewal is due after a sixth of the TTL.
	for name, options := range map[string]string{"idle": "ttl=600", "renewing": "ttl=12"} {
		t.Run(name, func(t *testing.T) {
			runScenario(t, func(s *scenario) {
				const leaseCount, maxConnsPerSecond = 100, 30
				node, c := s.cluster.Nodes[0], s.openClient(options)
				for i := range leaseCount {
					c.MustAcquire("adopt secret=%s", c.MustCall("lease /leases/%d ttl=600", i))
				}
				require.NoError(s, s.observerClient.Close()) // it would reconnect too
				node.Kill(s.T)

				listener, err := net.Listen("tcp", node.Address)
				require.NoError(s, err)
				start, connCount := time.Now(), 0
				time.AfterFunc(5*time.Second, func() { _ = listener.Close() })
				for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
					connCount++
					_ = conn.Close()
				}
				assert.Less(s, float64(connCount)/time.Since(start).Seconds(), float64(maxConnsPerSecond))
				s.Logf("%d connections", connCount)
			})
		})
	}
}

func TestQuorumLoss(t *testing.T) {
	testenv.SkipIfShort(t, "needs an outage")
	runScenarioOnNodes(t, 3, func(s *scenario) {
		c := s.openClient("timeout=30")
		kept, released := c.MustAcquire("lock /kept"), c.MustAcquire("lock /released")
		awaitWatchEvent := c.StartCall("watch /idle confirm").SkipToEvent
		awaitWatchEvent("confirmed")
		followers := s.cluster.Followers(s.cluster.WaitLeader(s.T))
		for _, n := range followers {
			n.Kill(s.T)
		}
		awaitWatchEvent("unconfirmed")
		harness.Eventually(s.T, "an open circuit breaker", func() bool {
			reason := c.StartCall("lock /tried wait=0").Expect("error Unavailable")
			return strings.HasPrefix(reason, "circuit_open")
		})
		c.OpenClient(s.T, "timeout=1.2").StartCall("lock /a").Expect("error Unavailable")

		released.StartFollowUpCall("release")
		unlimited, long := c.StartCall("lock /released"), c.StartCall("lock /long wait=3600")
		c.MustCall("sync")
		followers[0].Start(s.T)
		unlimited.WaitHeld()
		long.WaitHeld()
		kept.Release()
		awaitWatchEvent("confirmed")
		s.awaitReleased("/tried")
		c.MustAcquire("lock /tried wait=5")
	})
}

func TestRestoreEndsAllSessions(t *testing.T) {
	testenv.SkipIfShort(t, "restores a backup")
	runScenario(t, func(s *scenario) {
		node, file := s.cluster.Nodes[0], s.TempDir()+"/backup"
		saved := s.openClient("").MustAcquire("lock /saved")
		s.mustRunCLI("backup save " + file)
		leader, c := s.openClient("").MustAcquire("elect /later name=a"), s.openClient("")
		successor, leaders := c.StartCall("elect /later name=b"), c.StartCall("observe /later")
		expectLeaders(leaders, "a")
		s.awaitWaiters("/later", 1)

		node.Kill(s.T)
		s.cluster.WipeNodeData(s.T, node)
		s.cluster.RestoreBackup(s.T, node.Name, file)
		node.Start(s.T)
		saved.WaitLost()
		leader.WaitLost()
		require.Greater(s, successor.WaitHeld().Token, leader.Token)
		leaders.SkipToEvent("leader b")
	})
}

func TestCertificatesAsPEMInEnvVars(t *testing.T) {
	runScenario(t, func(s *scenario) {
		var env []string
		for name, file := range map[string]string{"CA": "ca.pem", "CERT": "client.pem", "KEY": "client-key.pem"} {
			text, err := os.ReadFile(s.cluster.DataDir + "/client/" + file)
			require.NoError(s, err)
			env = append(env, fmt.Sprintf("LOCKSTEP_%s=%s", name, text))
		}
		c := s.openClient("", env...)
		c.MustAcquire("lock /a")
		require.NotContains(s, c.LogOutput(), "PRIVATE KEY")
	})
}
