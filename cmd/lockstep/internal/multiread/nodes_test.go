package multiread

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/health"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/cmd/internal/render"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/nodestest"
)

func TestWrongNodeAtMemberAddress(t *testing.T) {
	m := client.Member{Node: "n3", Address: "10.0.0.3:7411"}
	misled := matchStatusToMember(m, &admin.Status{Node: "n2", JoinWaitReason: "run `lockstep members replace n2`"})
	assert.Nil(t, misled.Status)
	assert.Contains(t, misled.ConnectionProblem, "n2 is responding at this address; if this machine should be n3")
	right := matchStatusToMember(m, &admin.Status{Node: "n3"})
	assert.NotNil(t, right.Status)
	assert.Empty(t, right.ConnectionProblem)
}

func TestStatusViaWipedNodeDiscoversMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		leader := c.Node(c.AwaitLeader())
		c.PrepareNode(nodestest.NodeSpec{Host: "n4"}) // its configuration has no member list
		c.StartNode("n4")
		require.NoError(t, leader.AddVoter(t.Context(), "n4", c.Address("n4")))
		c.Await("n4 to vote", func() bool { return leader.Members()[3].IsVoter })
		c.Crash("n4")
		c.SwapDisk("n4", memstore.New())
		c.StartNode("n4")
		c.Sleep(time.Second)

		network, host := c.NewClientHost("operator")
		c.Net().Partition(host, "n1")
		operator, err := clientext.New(t.Context(), clientapi.DefaultConfig(c.Address("n1"), c.Address("n4")), clientapi.Deps{
			Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(1, 1)),
		})
		require.NoError(t, err)
		defer operator.Close()
		assert.Equal(t, health.StateUnknown, render.NewClusterStatus(NodeStatuses(t.Context(), operator.Home())).Health)
		c.Net().HealAll()
		status := render.NewClusterStatus(NodeStatuses(t.Context(), operator.Home()))
		assert.Equal(t, health.StateDegraded, status.Health)
		assert.Contains(t, status.Summary, "3 of 4 nodes are up")
	})
}
