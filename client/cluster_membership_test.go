//go:build !race

// This file is excluded from race builds because of a benign race in hashicorp/raft 1.8, which reads a
// peer's ID without a lock while updating its address (updateLastAppended, startStopReplication).

package client_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/nodes/nodestest"
)

type membershipOperator struct {
	t           *testing.T
	cluster     *testCluster
	admin       *admin.Client
	changeCount int
	// hostCount includes hosts that have been stopped.
	hostCount  int
	hostByNode map[string]string
}

// requireChange asserts that a change was accepted, records it, and waits for the leader to complete it.
func (o *membershipOperator) requireChange(_ []admin.MemberInfo, err error) {
	o.t.Helper()
	require.NoError(o.t, err)
	o.changeCount++
	o.cluster.Await("the change is complete", func() bool {
		members, err := o.admin.ListMembers(o.t.Context())
		for _, m := range members {
			if m.Joining || m.Replaces != "" || !m.Connected || m.DiskID == "" {
				return false
			}
		}
		return err == nil
	})
}

func (o *membershipOperator) startNode() (node, address string) {
	o.hostCount++
	node = fmt.Sprintf("m%d", o.hostCount)
	o.cluster.PrepareNode(nodestest.NodeSpec{Host: node})
	o.cluster.StartNode(node)
	o.hostByNode[node] = node
	return node, o.cluster.Address(node)
}

// pickVoter returns the leader if leads is true, and a voting follower otherwise.
func (o *membershipOperator) pickVoter(leads bool) string {
	o.t.Helper()
	members, err := o.admin.ListMembers(o.t.Context())
	require.NoError(o.t, err)
	for _, m := range members {
		if m.Leader == leads && m.Voter {
			return m.Node
		}
	}
	require.Fail(o.t, "no such member", "%v", members)
	return ""
}

// runChangeCycle makes ten changes, after which the cluster has three voters again.
func (o *membershipOperator) runChangeCycle() {
	ctx, c := o.t.Context(), o.cluster
	node, address := o.startNode()
	o.requireChange(o.admin.AddMember(ctx, node, address))
	o.requireChange(o.admin.TransferLeadership(ctx, ""))

	lost := o.pickVoter(false)
	c.Crash(o.hostByNode[lost])
	node, address = o.startNode()
	o.requireChange(o.admin.ReplaceMemberWithNode(ctx, lost, node, address))
	leader := o.pickVoter(true)
	o.requireChange(o.admin.RemoveMember(ctx, leader))
	c.Crash(o.hostByNode[leader])

	node, address = o.startNode()
	o.requireChange(o.admin.AddReplica(ctx, node, address))
	o.requireChange(o.admin.PromoteMember(ctx, node))

	wiped := o.pickVoter(false)
	c.Crash(o.hostByNode[wiped])
	c.SwapDisk(o.hostByNode[wiped], nil)
	c.StartNode(o.hostByNode[wiped])
	o.requireChange(o.admin.ReplaceMember(ctx, wiped))

	moved, from := o.pickVoter(false), ""
	o.hostCount++
	from, o.hostByNode[moved] = o.hostByNode[moved], fmt.Sprintf("m%d", o.hostCount)
	c.Shutdown(from)
	c.PrepareNode(nodestest.NodeSpec{Host: o.hostByNode[moved], Node: moved, Disk: c.Store(from)})
	c.StartNode(o.hostByNode[moved])
	o.requireChange(o.admin.SetMemberAddress(ctx, moved, c.Address(o.hostByNode[moved])))

	demoted := o.pickVoter(false)
	o.requireChange(o.admin.DemoteMember(ctx, demoted))
	o.requireChange(o.admin.RemoveMember(ctx, demoted))
	c.Crash(o.hostByNode[demoted])
}

// Replace every node several times. Mutual exclusion must hold, tokens must increase, and no request may fail.
func TestFiftyMembershipChangesUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: time.Millisecond})
		c.AwaitLeader()
		cl, _ := c.connect(t)
		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		var served atomic.Int64
		for path := range 3 {
			inside := 0
			var last client.Token
			for range 3 {
				s := mustOpenSession(t, cl)
				wg.Go(func() {
					for ctx.Err() == nil {
						g, err := s.Lock(fmt.Sprintf("/counter/%d", path)).Acquire(t.Context())
						if !assert.NoError(t, err) {
							return
						}
						inside++
						assert.Equal(t, 1, inside, "holders")
						assert.Greater(t, g.Token(), last)
						last = g.Token()
						<-testClock.After(20 * time.Millisecond)
						assert.True(t, g.Held())
						inside--
						served.Add(1)
						assert.NoError(t, g.Release(t.Context()))
					}
				})
			}
		}
		precious := mustOpenSession(t, cl)
		g, err := precious.Lock("/precious").Acquire(t.Context())
		require.NoError(t, err)

		ops, _ := c.connect(t)
		o := &membershipOperator{t: t, cluster: c, admin: admin.New(ops), hostByNode: map[string]string{"n1": "n1", "n2": "n2", "n3": "n3"}}
		for range 5 {
			before := served.Load()
			o.runChangeCycle()
			assert.Greater(t, served.Load(), before+100)
		}
		assert.GreaterOrEqual(t, o.changeCount, 50)
		require.NoError(t, g.Validate(t.Context()))
		stop()
		wg.Wait()
	})
}
