package nodes_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/nodestest"
)

// The cluster version is not raised until every member is reachable and upgraded, because an older
// replica would halt.
func TestClusterVersionRisesWhenAllMembersSupportIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodestest.Start(t, nodestest.Config{})
		defer c.Stop()
		for _, name := range c.Names() {
			c.Node(name).SetMaxClusterVersion(0)
		}
		staysZero := func(reason string) {
			<-c.Clocks().Mono.After(time.Minute)
			require.Zero(t, c.Node(c.AwaitLeader()).ClusterVersion(), reason)
		}
		leader, followers := c.AwaitLeader(), c.Followers()
		for _, name := range followers {
			c.Node(name).SetMaxClusterVersion(engine.MaxClusterVersion)
		}
		staysZero("the leader is old")
		c.Node(followers[0]).SetMaxClusterVersion(0)
		c.Node(leader).SetMaxClusterVersion(engine.MaxClusterVersion)
		staysZero("a follower is old")
		c.Crash(followers[0])
		staysZero("a follower is unresponsive")
		c.StartNode(followers[0])
		c.Await("the cluster version is raised", func() bool { return c.Node(followers[1]).ClusterVersion() == engine.MaxClusterVersion })
	})
}
