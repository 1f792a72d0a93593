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

// operator changes cluster membership and starts and stops nodes.
type operator struct {
	t       *testing.T
	c       *cluster
	admin   *admin.Client
	changes int
	// hosts is the number of hosts so far. host maps each running node to its host.
	hosts int
	host  map[string]string
}

// must asserts that a change was accepted, records it, and waits for the leader to complete it.
func (o *operator) must(_ []admin.MemberInfo, err error) {
	o.t.Helper()
	require.NoError(o.t, err)
	o.changes++
	o.c.Await("the change is complete", func() bool {
		members, err := o.admin.ListMembers(o.t.Context())
		for _, m := range members {
			if m.Joining || m.Replaces != "" || !m.Connected || m.DiskID == "" {
				return false
			}
		}
		return err == nil
	})
}

// start starts a new node on a new host.
func (o *operator) start() (node, address string) {
	o.hosts++
	node = fmt.Sprintf("m%d", o.hosts)
	o.c.PrepareNode(nodestest.NodeSpec{Host: node})
	o.c.StartNode(node)
	o.host[node] = node
	return node, o.c.Address(node)
}

// pick returns the leader if leads is true, and a voting follower otherwise.
func (o *operator) pick(leads bool) string {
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

// round makes ten changes, after which the cluster has three voters again.
func (o *operator) round() {
	ctx, c := o.t.Context(), o.c
	node, address := o.start()
	o.must(o.admin.AddMember(ctx, node, address))
	o.must(o.admin.TransferLeadership(ctx, ""))

	lost := o.pick(false)
	c.Crash(o.host[lost])
	node, address = o.start()
	o.must(o.admin.ReplaceMemberBy(ctx, lost, node, address))
	leader := o.pick(true)
	o.must(o.admin.RemoveMember(ctx, leader))
	c.Crash(o.host[leader])

	node, address = o.start()
	o.must(o.admin.AddReplica(ctx, node, address))
	o.must(o.admin.PromoteMember(ctx, node))

	wiped := o.pick(false)
	c.Crash(o.host[wiped])
	c.SwapDisk(o.host[wiped], nil)
	c.StartNode(o.host[wiped])
	o.must(o.admin.ReplaceMember(ctx, wiped))

	moved, from := o.pick(false), ""
	o.hosts++
	from, o.host[moved] = o.host[moved], fmt.Sprintf("m%d", o.hosts)
	c.Shutdown(from)
	c.PrepareNode(nodestest.NodeSpec{Host: o.host[moved], Node: moved, Disk: c.Store(from)})
	c.StartNode(o.host[moved])
	o.must(o.admin.SetMemberAddress(ctx, moved, c.Address(o.host[moved])))

	demoted := o.pick(false)
	o.must(o.admin.DemoteMember(ctx, demoted))
	o.must(o.admin.RemoveMember(ctx, demoted))
	c.Crash(o.host[demoted])
}

// Replace every node several times. Mutual exclusion must hold, tokens must increase, and no request may fail.
func TestFiftyMembershipChangesUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, nodestest.Config{Latency: time.Millisecond})
		c.AwaitLeader()
		cl, _ := c.connect(t)
		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		var served atomic.Int64
		for path := range 3 {
			inside := 0
			var last client.Token
			for range 3 {
				s := session(t, cl)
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
						<-mono.After(20 * time.Millisecond)
						assert.True(t, g.Held())
						inside--
						served.Add(1)
						assert.NoError(t, g.Release(t.Context()))
					}
				})
			}
		}
		precious := session(t, cl)
		g, err := precious.Lock("/precious").Acquire(t.Context())
		require.NoError(t, err)

		ops, _ := c.connect(t)
		o := &operator{t: t, c: c, admin: admin.New(ops), host: map[string]string{"n1": "n1", "n2": "n2", "n3": "n3"}}
		for range 5 {
			before := served.Load()
			o.round()
			assert.Greater(t, served.Load(), before+100)
		}
		assert.GreaterOrEqual(t, o.changes, 50)
		require.NoError(t, g.Validate(t.Context()))
		stop()
		wg.Wait()
	})
}
