package nodes_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/nodestest"
)

// A replica of an earlier version would decide differently, so the level waits for the last upgrade.
func TestLevelRisesWhenAllMembersKnowIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodestest.Start(t, nodestest.Config{})
		defer c.Stop()
		for _, early := range []string{"n2", "n3"} { // one of them is no leader
			c.Node(early).KnowOnly(engine.KindSetACL)
		}
		<-c.Clocks().Mono.After(time.Minute)
		require.Zero(t, c.Node(c.Leader()).Level())
		limit(t, newGuest(t, c, "ops", c.Leader()), &lockstepv1.Quota{Principal: "*", Locks: 5})
		bound := func(name string) *lockstepv1.NodeFrame {
			g := newGuest(t, c, name, c.Leader())
			return g.ops.Must(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetAcl{SetAcl: &lockstepv1.SetACL{
				Header: g.header(), Version: 1, Acl: &lockstepv1.ACL{Quotas: []*lockstepv1.Quota{{Principal: "*", PriorityBelow: 5}}},
			}}})
		}
		require.Contains(t, bound("early").GetProblem().GetDetail(),
			"runs an earlier version; upgrade it first", "such a version misreads the list")
		c.Node("n2").KnowOnly(engine.LastKind)
		c.Node("n3").KnowOnly(engine.LastKind)
		c.Await("the level is raised", func() bool { return c.Node("n2").Level() == engine.LastLevel })
		require.NotNil(t, bound("late").GetDone())
	})
}
