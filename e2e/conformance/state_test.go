//go:build unix

package conformance

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/internal/testenv"
)

func TestConnectionStateFollowsIdleClient(t *testing.T) {
	runScenario(t, func(s *scenario) {
		net := s.newFaultyNetwork()
		c := s.openClient("", net.clientEnv...)
		require.Equal(s, "connected", c.MustCall("state"))
		states := c.StartCall("states")
		states.Expect("state connected")
		net.partition()
		states.Expect("state disconnected")
		require.Equal(s, "disconnected", c.MustCall("state"))
		net.heal()
		states.Expect("state connected")
		c.MustCall("close")
		states.Expect("state closed")
		require.Equal(s, "closed", c.MustCall("state"))
	})
}

// The client stays connected to a node, which cannot serve it.
func TestConnectionStateRequiresQuorum(t *testing.T) {
	testenv.SkipIfShort(t, "needs an outage")
	runScenarioOnNodes(t, 3, func(s *scenario) {
		followers := s.cluster.Followers(s.cluster.WaitLeader(s.T))
		for _, n := range followers {
			n.Kill(s.T)
		}
		states := s.openColdClient("").StartCall("states")
		states.SkipToEvent("state disconnected")
		time.Sleep(4 * time.Second)
		states.RequirePending()
		followers[0].Start(s.T)
		states.Expect("state connected")
	})
}

func TestConnectionStateIgnoresProcessPause(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a check")
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		states := c.StartCall("states")
		states.Expect("state connected")
		c.Signal(syscall.SIGSTOP)
		time.Sleep(6 * time.Second)
		c.Signal(syscall.SIGCONT)
		c.MustCall("get /a")
		c.MustCall("close")
		states.Expect("state closed")
	})
}
