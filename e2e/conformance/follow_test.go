//go:build unix

package conformance

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// expectValues requires that these are the next values that a `follow` call reports. "" stands for no value.
func expectValues(follower *DriverCall, values ...string) {
	follower.client.t.Helper()
	for _, want := range values {
		version, data, _ := strings.Cut(follower.Expect("value"), " ")
		require.Equal(follower.client.t, want, data)
		require.Equal(follower.client.t, want == "", version == "0")
	}
}

func TestFollowReportsEachChangeOnce(t *testing.T) {
	runScenario(t, func(s *scenario) {
		net := s.newFaultyNetwork()
		c := s.openClient("", net.clientEnv...)
		s.setValue("/config", "first")
		follower := c.StartCall("follow /config")
		expectValues(follower, "first")
		expectValues(c.StartCall("follow /absent"), "")

		c.doAndRelease("lock /config")
		s.setValue("/config/child", "ignored")
		var written []string
		for i := range 10 {
			written = append(written, fmt.Sprint(i/2))
			s.setValue("/config", i/2)
			if i%4 == 0 {
				net.resetConnections()
			}
		}
		s.setValue("/config", "")
		s.setValue("/config", "last")
		expectValues(follower, append(written, "", "last")...)
		follower.StartFollowUpCall("cancel")
		follower.Expect("error Canceled")
	})
}

// The client can only reach a node that missed the last write, until the others return.
func TestFollowIgnoresStaleNode(t *testing.T) {
	testenv.SkipIfShort(t, "needs an outage")
	runScenarioOnNodes(t, 3, func(s *scenario) {
		leader := s.cluster.WaitLeader(s.T)
		stale, other := s.cluster.Followers(leader)[0], s.cluster.Followers(leader)[1]
		c := s.openColdClient("", "LOCKSTEP_ENDPOINTS="+stale.Address, "LOCKSTEP_ONLY_ENDPOINTS=true")
		s.setValue("/config", "old")
		s.cluster.WaitCaughtUp(s.T, stale)
		stale.Process.Signal(s.T, syscall.SIGSTOP)
		for _, n := range []*harness.Node{leader, other} { // without a connection, no entry waits in the paused node's socket
			n.Kill(s.T)
			n.Start(s.T)
		}
		endpoints := " --timeout 60s --endpoints " + leader.Address + "," + other.Address
		s.mustRunCLI("set /config new" + endpoints)
		s.mustRunCLI("set /gate closed" + endpoints)
		leader.Kill(s.T)
		other.Kill(s.T)
		stale.Process.Signal(s.T, syscall.SIGCONT)

		follower, waiter := c.StartCall("follow /config"), c.StartCall("gate-wait /gate")
		time.Sleep(4 * time.Second)
		other.Start(s.T)
		expectValues(follower, "new")
		waiter.RequirePending()
	})
}

func TestFollowSurvivesRestore(t *testing.T) {
	testenv.SkipIfShort(t, "restores a backup")
	runScenario(t, func(s *scenario) {
		node, file := s.cluster.Nodes[0], s.TempDir()+"/backup"
		s.setValue("/config", "saved")
		s.setValue("/unchanged", "saved")
		s.mustRunCLI("backup save " + file)
		s.setValue("/config", "lost")
		c := s.openClient("")
		follower, unchanged := c.StartCall("follow /config"), c.StartCall("follow /unchanged")
		expectValues(follower, "lost")
		expectValues(unchanged, "saved")

		node.Kill(s.T)
		s.cluster.WipeNodeData(s.T, node)
		s.cluster.RestoreBackup(s.T, node.Name, file)
		node.Start(s.T)
		expectValues(follower, "saved")
		s.mustRunCLI("set /config next")
		expectValues(follower, "next")
		s.mustRunCLI("set /unchanged next")
		expectValues(unchanged, "next")
	})
}

func TestFollowSurvivesMove(t *testing.T) {
	runFederatedScenario(t, func(s *scenario, _ harness.Federation) {
		s.setValue("/config/limit", "a")
		follower := s.openClient("").StartCall("follow /config/limit")
		expectValues(follower, "a")
		for _, cluster := range []string{"b", "c"} {
			s.moveRange("/config", cluster)
			s.setValue("/config/limit", cluster)
			expectValues(follower, cluster)
		}
	})
}
