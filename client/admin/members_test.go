package admin_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/nodes/nodestest"
)

func TestLostRemovalResponseDoesNotRemoveNewMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{NodeCount: 1})
		name := c.AwaitLeader()
		leader := c.Node(name)
		require.NoError(t, leader.AddReplica(t.Context(), "n4", "n4:1"))
		operator, host := c.Connect(t)
		c.Net().SetLatency(name, host, 200*time.Millisecond)
		result := make(chan error)
		go func() {
			_, err := admin.New(operator).RemoveMember(t.Context(), "n4")
			result <- err
		}()
		c.Await("the removal", func() bool { return len(leader.Members()) == 1 })
		c.Net().CutConnections(name, host)
		require.NoError(t, leader.AddReplica(t.Context(), "n4", "n4:1"))

		err := <-result
		assert.Len(t, leader.Members(), 2)
		require.ErrorIs(t, err, client.ReasonMembershipChanged)
		require.ErrorIs(t, err, client.ErrOutcomeUnknown)
	})
}

func TestConcurrentMembershipChangesSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		leader := c.Node(c.AwaitLeader())
		operator, _ := c.Connect(t)
		// Let the client move to the leader first. A change that is in flight during the move has an
		// unknown outcome, so the client must not resend it after a conflict.
		<-c.Clocks().Mono.After(time.Second)
		var adding sync.WaitGroup
		for i := range 3 {
			adding.Go(func() {
				_, err := admin.New(operator).AddReplica(t.Context(), fmt.Sprint("r", i), fmt.Sprint("r:", i))
				assert.NoError(t, err)
			})
		}
		adding.Wait()
		assert.Len(t, leader.Members(), 6)
	})
}
