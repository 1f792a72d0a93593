package admin_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/nodes/nodestest"
)

func TestClientPermissions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		defer c.Stop()
		c.AwaitLeader()
		ops, _ := c.Connect(t)
		team, _ := c.ConnectAs(t, "team")

		current, err := admin.New(ops).Access(t.Context())
		require.NoError(t, err)
		assert.True(t, current.Operator)
		list := admin.ACL{
			Rules: []admin.AccessRule{
				{Principal: "team", Path: "/team", Permissions: admin.PermissionAcquire | admin.PermissionValue},
				{Principal: "operator", Path: "/", Permissions: admin.PermissionAdmin},
			},
			Quotas: []admin.Quota{{Principal: "*", Locks: 2}},
		}
		require.NoError(t, admin.New(ops).SetACL(t.Context(), list, current.Version, false))
		require.ErrorIs(t, admin.New(ops).SetACL(t.Context(), list, current.Version, false), client.ReasonValueChanged)
		own, err := admin.New(team).Access(t.Context())
		require.NoError(t, err)
		assert.Equal(t, "team", own.Principal)
		assert.Equal(t, list.Rules[:1], own.Rules)
		assert.Equal(t, list.Quotas, own.Quotas)

		_, err = team.Acquire(t.Context(), "/other")
		require.ErrorIs(t, err, client.ErrNotPermitted)
		require.ErrorIs(t, err, client.ReasonForbidden)
		_, err = team.ListLocks(t.Context(), "/other").Collect()
		require.ErrorIs(t, err, client.ReasonForbidden)
		require.ErrorIs(t, admin.New(team).SetACL(t.Context(), list, own.Version, true), client.ReasonForbidden)
		require.ErrorIs(t, admin.New(ops).SetACL(t.Context(), admin.ACL{}, own.Version, false), client.ReasonLockout)

		held, err := ops.Acquire(t.Context(), "/team/1")
		require.NoError(t, err)
		waitErrCh := make(chan error, 1)
		go func() {
			_, err := team.Acquire(t.Context(), "/team/1")
			waitErrCh <- err
		}()
		synctest.Wait()
		list.Rules = list.Rules[1:]
		require.NoError(t, admin.New(ops).SetACL(t.Context(), list, own.Version, false))
		err = <-waitErrCh
		require.ErrorIs(t, err, client.ReasonForbidden)
		assert.ErrorContains(t, err, "acquire permission on /team/1 was removed while the request was waiting")
		require.NoError(t, held.Release(t.Context()))
	})
}

// The admin permission on a namespace only allows changing that namespace's rules.
func TestNamespaceAdminSetsOnlyItsOwnRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		defer c.Stop()
		c.AwaitLeader()
		ops, _ := c.Connect(t)
		team, _ := c.ConnectAs(t, "team")
		current, err := admin.New(ops).Access(t.Context())
		require.NoError(t, err)
		require.NoError(t, admin.New(ops).SetACL(t.Context(), admin.ACL{Rules: []admin.AccessRule{
			{Principal: "team", Path: "/team", Permissions: admin.PermissionAdmin},
			{Principal: "operator", Path: "/", Permissions: admin.PermissionAdmin},
		}}, current.Version, false))
		session, err := team.NewSession(t.Context())
		require.NoError(t, err)
		require.NoError(t, admin.InSession(session).SetRules(t.Context(), "/team", admin.RulePolicy(admin.PolicyPriority)))
		for _, path := range []string{"/", "/other"} {
			require.ErrorIs(t, admin.InSession(session).SetRules(t.Context(), path, admin.RulePolicy(admin.PolicyPriority)), client.ReasonForbidden)
		}
	})
}
