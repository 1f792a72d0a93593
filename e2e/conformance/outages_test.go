//go:build unix

package conformance

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// The client is configured with only the node that fails. Holders must keep their locks, waiters must
// keep their queue positions, and watches must not miss any events.
func TestFailoverIsTransparent(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts an election and a TTL")
	t.Parallel()
	for name, signal := range map[string]syscall.Signal{"killed": syscall.SIGKILL, "frozen": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			runOn(t, 3, func(s *scenario) {
				leader := s.cluster.WaitLeader(s.T)
				c := s.open("ttl=10", "LOCKSTEP_ENDPOINTS="+leader.Address)
				first, second, leaders := c.Hold("elect /a name=a"), c.Start("elect /a name=b"), c.Start("observe /a")
				leaders.Expect("leader a")
				s.awaitWaiters("/a", 1)
				queue := s.waiters("/a")
				leader.Process.Signal(s.T, signal)
				time.Sleep(14 * time.Second)
				require.Equal(s, queue, s.waiters("/a"))
				first.Release()
				second.Held().Release()
				for _, name := range []string{"none", "b", "none"} {
					leaders.Expect("leader " + name)
				}
			})
		})
	}
}

func TestQuorumLoss(t *testing.T) {
	testenv.SkipIfShort(t, "needs an outage")
	runOn(t, 3, func(s *scenario) {
		c := s.open("timeout=30")
		kept, released, watch := c.Hold("lock /kept"), c.Hold("lock /released"), c.Start("watch /idle confirm")
		watch.SkipTo("confirmed")
		followers := s.cluster.Followers(s.cluster.WaitLeader(s.T))
		for _, n := range followers {
			n.Kill(s.T)
		}
		watch.SkipTo("unconfirmed")
		harness.Eventually(s.T, "an open circuit breaker", func() bool {
			return strings.HasPrefix(c.Start("lock /tried wait=0").Expect("error Unavailable"), "circuit_open")
		})
		c.Open(s.T, "timeout=1.2").Start("lock /a").Expect("error Unavailable")

		released.Send("release")
		unlimited, long := c.Start("lock /released"), c.Start("lock /long wait=3600")
		c.Do("sync")
		followers[0].Start(s.T)
		unlimited.Held()
		long.Held()
		kept.Release()
		watch.SkipTo("confirmed")
		s.awaitUnused("/tried")
		c.Hold("lock /tried wait=5")
	})
}

func TestRestoreEndsAllSessions(t *testing.T) {
	testenv.SkipIfShort(t, "restores a backup")
	run(t, func(s *scenario) {
		node, file := s.cluster.Nodes[0], s.TempDir()+"/backup"
		saved := s.open("").Hold("lock /saved")
		s.cli("backup save " + file)
		leader, c := s.open("").Hold("elect /later name=a"), s.open("")
		successor, leaders := c.Start("elect /later name=b"), c.Start("observe /later")
		leaders.Expect("leader a")
		s.awaitWaiters("/later", 1)

		node.Kill(s.T)
		s.cluster.Wipe(s.T, node)
		s.cluster.Restore(s.T, node.Name, file)
		node.Start(s.T)
		saved.Lost()
		leader.Lost()
		require.Greater(s, successor.Held().Token, leader.Token)
		leaders.SkipTo("leader b")
	})
}

func TestCertificatesAsText(t *testing.T) {
	run(t, func(s *scenario) {
		var env []string
		for name, file := range map[string]string{"CA": "ca.pem", "CERT": "client.pem", "KEY": "client-key.pem"} {
			text, err := os.ReadFile(s.cluster.Data + "/client/" + file)
			require.NoError(s, err)
			env = append(env, fmt.Sprintf("LOCKSTEP_%s=%s", name, text))
		}
		c := s.open("", env...)
		c.Hold("lock /a")
		require.NotContains(s, c.Log(), "PRIVATE KEY")
	})
}
