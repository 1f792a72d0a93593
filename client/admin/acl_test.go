package admin_test

import (
	"fmt"
	"strings"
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

func TestOversizedACLIsRejectedWithItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		defer c.Stop()
		c.AwaitLeader()
		ops, _ := c.Connect(t)
		for _, test := range []struct {
			ruleCount  int
			path, want string
		}{
			{1025, "/a", "(1025, maximum 1024)"},
			{12_200, "/a", "(12200, maximum 1024)"},
			{15_000, "/a", "15000 rules, 0 quotas and 0 revocations exceed the limit"},
			{3000, "/" + strings.Repeat("a", 400), "limit of 1048576 bytes"},
		} {
			var list admin.ACL
			for i := range test.ruleCount {
				list.Rules = append(list.Rules, admin.AccessRule{Principal: fmt.Sprint("p", i), Path: test.path, Permissions: admin.PermissionRead})
			}
			err := admin.New(ops).SetACL(t.Context(), list, 0, true)
			require.ErrorIs(t, err, client.ErrInvalid)
			assert.ErrorContains(t, err, test.want)
		}
	})
}
