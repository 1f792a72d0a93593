package nodes_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/capacity"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
	"lockstep/nodes/nodestest"
)

func TestCapacityDetailsRequireOperator(t *testing.T) {
	withCluster(t, nodestest.Config{NewObserver: new(nodestest.CountingMeter).ObserverFor}, func(t *testing.T, c *nodestest.Cluster) {
		ops := newRawClient(t, c, "ops", c.AwaitLeader())
		set := aclFrame(ops, 0, allowRule("ops", "/", authz.Admin), allowRule("reader", "/", authz.Read),
			allowRule("tenant", "/tenant", authz.Acquire))
		set.GetSetAcl().Acl.Quotas = []*lockstepv1.Quota{{Principal: "tenant", Locks: 5}}
		require.NotNil(t, ops.opsStream.MustCall(set).GetDone())
		tenant, reader := newRawClient(t, c, "tenant", c.AwaitLeader()), newRawClient(t, c, "reader", c.AwaitLeader())
		for i := range 4 {
			tenant.acquire(fmt.Sprint("/tenant/", i))
		}

		getCluster := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetCluster{GetCluster: &lockstepv1.GetCluster{}}}
		getStatus := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetStatus{GetStatus: &lockstepv1.GetStatus{}}}
		problems := ops.opsStream.MustCall(getCluster).GetCluster().GetProblems()
		require.Len(t, problems, 1)
		assert.Equal(t, "the lock_quota limit is 80% used (locks per principal: 4 of 5, largest: principal tenant)", problems[0].GetMessage())
		for _, request := range []*lockstepv1.ClientFrame{getCluster, getStatus} {
			assert.NotContains(t, tenant.opsStream.MustCall(request).String(), "lock_quota")
			assert.Contains(t, reader.opsStream.MustCall(request).String(), "lock_quota")
			assert.NotContains(t, reader.opsStream.MustCall(request).String(), "tenant")
			assert.Contains(t, ops.opsStream.MustCall(request).String(), "tenant")
		}
		assert.NotContains(t, c.Node(c.AwaitLeader()).Status().String(), "tenant")
	})
}

func TestNodeQuotasWarnBeforeTheyReject(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "busy", c.AwaitLeader())
		setQuota(t, g, &lockstepv1.Quota{Principal: "busy", Requests: 10, Watches: 2})
		for range 300 {
			require.Nil(t, g.opsStream.MustCall(listLocksFrame(nil, "/", "", 0)).GetProblem())
			sleep(c, 105*time.Millisecond)
		}
		watcher := newRawWatcher(t, c.Connect(g.network, c.AwaitLeader()), &lockstepv1.StartWatch{Watch: 1, Prefix: "/x"})
		require.NotNil(t, watcher.nextFrame().GetStarted())

		report := c.Node(c.AwaitLeader()).Capacity()
		assert.InDelta(t, 90, report[capacity.RequestQuota].Percent(), 10)
		assert.Equal(t, capacity.Usage{Used: 1, Limit: 2, TopConsumer: "principal busy"}, report[capacity.WatchQuota])
		assert.Equal(t, capacity.Usage{Used: 1, Limit: 1024, TopConsumer: "principal busy"}, report[capacity.WatchesPerStream])
		assert.Equal(t, capacity.Usage{Used: 2, Limit: 16384, TopConsumer: "principal busy"}, report[capacity.Connections])
	})
}
