package inspect_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/client/inspect"
	"lockstep/nodes/nodestest"
)

// setUpWaitChain sets up a wait chain in which ci-8 waits for ci-7, and ci-7 waits for a migration
// in a nested session.
func setUpWaitChain(t *testing.T, c *clienttest.Cluster) {
	t.Helper()
	_, err := c.Session(t, client.WithLabel("migration")).Lock("/db").Acquire(t.Context())
	require.NoError(t, err)
	g, err := c.Session(t, client.WithLabel("ci-7")).Lock("/deploy/prod", client.WithLockDelay(time.Second)).Acquire(t.Context())
	require.NoError(t, err)
	c.Sleep(time.Minute)
	acquireAsync(t, c.Session(t, client.WithEnclosingOwners(client.EnclosingOwner{Session: g.Session().ID(), Owner: g.Owner()})).Lock("/db"))
	acquireAsync(t, c.Session(t, client.WithLabel("ci-8")).Lock("/deploy/prod"))
	c.Sleep(10500 * time.Millisecond)
}

func TestDescriptionFollowsNestedSessionsWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		setUpWaitChain(t, c)
		reader, _ := c.Connect(t)
		x, err := inspect.New(reader).Describe(t.Context(), "/deploy/prod", 5)
		require.NoError(t, err)
		assert.Equal(t, "/deploy/prod is held by ci-7 (acquired 1m10s ago); 1 waiter, queued for 10s. "+
			"ci-7 is itself waiting for /db, in a nested session.",
			x.Description.Summary)
		assert.True(t, x.Waiters[0].Blockers[0].NestedSessionWaits)
		assert.Contains(t, x.Description.Holders[0].IfForced, "after a lock delay of 1s")
		assert.Equal(t, "lockstep explain /db", x.Description.Advice[0].Command)

		for _, node := range c.Followers() {
			c.Crash(node)
		}
		c.Sleep(5 * time.Second)
		for _, path := range []string{"/deploy", "/deploy/prod/eu"} {
			x, err = inspect.New(reader).Describe(t.Context(), path, 5, client.ReadStale(client.AnyAge))
			require.NoError(t, err)
			assert.Contains(t, x.Description.Summary, "cannot be acquired exclusively because /deploy/prod is held")
			require.Len(t, x.Description.Holders, 1)
			assert.Contains(t, x.Description.Holders[0].Summary, "ci-7 has held /deploy/prod")
			assert.Contains(t, x.Description.Holders[0].Outlook, "last heartbeat time is not available")
		}
	})
}

func TestLeaseDescriptionMatchesServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl, _ := clienttest.Start(t, nodestest.Config{}).Connect(t)
		lease, err := cl.AcquireLease(t.Context(), client.LeaseRequest{Path: "/a", AdditionalLocks: []client.LockRequest{{Path: "/b"}}})
		require.NoError(t, err)
		describeHolder := func() inspect.DescribedHolder {
			x, err := inspect.New(cl).Describe(t.Context(), "/b", 1)
			require.NoError(t, err)
			return x.Description.Holders[0]
		}
		assert.Contains(t, describeHolder().Outlook, "unless it is extended")
		assert.True(t, describeHolder().MayRevoke)
		_, err = admin.New(cl).Revoke(t.Context(), "/a", lease.Token())
		require.NoError(t, err)
		assert.Contains(t, describeHolder().Outlook, "can no longer be extended")
		require.NoError(t, admin.New(cl).Break(t.Context(), "/a", lease.Token()))
		assert.Contains(t, describeHolder().Outlook, "can no longer be extended")
		assert.Empty(t, describeHolder().IfRevoked)
		require.Error(t, lease.Extend(t.Context(), 0))
	})
}

func TestDescriptionIsFilteredByACL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		setUpWaitChain(t, c)
		operator, _ := c.Connect(t)
		require.NoError(t, admin.New(operator).SetACL(t.Context(), admin.ACL{Rules: []admin.AccessRule{
			{Principal: "operator", Path: "/", Permissions: admin.PermissionAdmin | admin.PermissionAcquire | admin.PermissionRead},
			{Principal: "guest", Path: "/deploy", Permissions: admin.PermissionRead},
			{Principal: "guest", Path: "/db/users", Permissions: admin.PermissionRead},
		}}, 0, false))
		guest, _ := c.ConnectAs(t, "guest")
		x, err := inspect.New(guest).Describe(t.Context(), "/deploy/prod", 5)
		require.NoError(t, err)
		assert.NotContains(t, fmt.Sprint(x.Description), "/db")
		assert.False(t, x.Waiters[0].Blockers[0].NestedSessionWaits)
		assert.False(t, x.Description.Holders[0].MayRevoke)
		assert.NotContains(t, x.Description.Holders[0].Outlook, "connection has closed", "its address is only hidden")
		x, err = inspect.New(guest).Describe(t.Context(), "/db/users", 5)
		require.NoError(t, err)
		assert.Equal(t, "/db/users has no holder; no waiters.", x.Description.Summary)
	})
}

func TestEventsAndDeadlocksIncludeSessionLabels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		cl, _ := c.Connect(t)
		before, err := admin.New(cl).Status(t.Context(), "")
		require.NoError(t, err)
		ann, bob := c.Session(t, client.WithLabel("ann")), c.Session(t, client.WithLabel("bob"))
		x, err := ann.Acquire(t.Context(), "/x")
		require.NoError(t, err)
		y, err := bob.Acquire(t.Context(), "/y")
		require.NoError(t, err)
		acquireAsync(t, ann.Lock("/y", client.Within(x)))
		c.Sleep(time.Second)
		require.ErrorIs(t, errOf(bob.Lock("/x", client.Within(y)).Acquire(t.Context())), client.ReasonDeadlock)
		require.NoError(t, bob.End(t.Context()))

		deadlocks, _, err := admin.New(cl).ListDeadlocks(t.Context())
		require.NoError(t, err)
		assert.Equal(t, []string{"bob", "ann"}, []string{deadlocks[0].Links[0].Label, deadlocks[0].Links[1].Label})
		var labels []string
		for e, err := range cl.Watch(t.Context(), "/y", client.WatchAfter(before.Position)) {
			require.NoError(t, err)
			if e.Kind == client.EventQueued || e.Kind == client.EventGranted {
				labels = append(labels, e.Label)
			}
			if len(labels) == 3 {
				break
			}
		}
		assert.Equal(t, []string{"bob", "ann", "ann"}, labels)
	})
}
