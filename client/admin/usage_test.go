package admin_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/client/ratelimit"
	"lockstep/nodes/nodestest"
)

func TestListAndFreeOrphanedResources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		defer c.Stop()
		c.AwaitLeader()
		clockwork.NewRealClock().Sleep(10 * time.Second) // wait for the rules to replicate
		ops, _ := c.Connect(t)
		team, _ := c.ConnectAs(t, "team")
		require.NoError(t, admin.New(ops).SetACL(t.Context(), admin.ACL{Rules: []admin.AccessRule{
			{Principal: "team", Path: "/team", Permissions: admin.PermissionAdmin},
			{Principal: "operator", Path: "/", Permissions: admin.PermissionAdmin},
		}}, 0, false))
		s, err := team.NewSession(t.Context())
		require.NoError(t, err)
		for range 3 {
			_, err = s.Lock("/team/pool", client.WithPersistence(), client.WithPermits(1, 3)).Acquire(t.Context())
			require.NoError(t, err)
		}
		_, err = s.SetValue(t.Context(), "/team/value", []byte("12345"))
		require.NoError(t, err)
		require.NoError(t, admin.InSession(s).SetRules(t.Context(), "/team", admin.RulePolicy(admin.PolicyPriority)))
		require.NoError(t, s.End(t.Context()))

		usageSeenBy := func(caller *client.Client) map[string]admin.Usage {
			found, err := admin.New(caller).Access(t.Context())
			require.NoError(t, err)
			all := map[string]admin.Usage{}
			for _, u := range found.Usage {
				u.RequestsPerSecond, u.BusiestAddress = 0, "" // timing-dependent
				if u != (admin.Usage{Principal: u.Principal}) {
					all[u.Principal] = u
				}
			}
			return all
		}
		want := admin.Usage{
			Principal: "team", Locks: 3, OrphanedLocks: 3, Values: 1, ValueBytes: 5, Rules: 1, MemoryBytes: usageSeenBy(ops)["team"].MemoryBytes,
		}
		assert.Equal(t, want, usageSeenBy(ops)["team"])
		assert.Equal(t, map[string]admin.Usage{"team": want}, usageSeenBy(team))

		orphans, _, err := admin.New(ops).ListOrphans(t.Context(), "/", "team", client.ReadPageSize(2))
		require.NoError(t, err)
		require.Len(t, orphans, 5)
		unmatched, _, err := admin.New(ops).ListOrphans(t.Context(), "/", "nobody")
		require.NoError(t, err)
		assert.Empty(t, unmatched)
		for _, l := range orphans {
			require.NoError(t, admin.New(ops).FreeOrphan(t.Context(), l), "%+v", l)
		}
		assert.NotContains(t, usageSeenBy(ops), "team")
	})
}

func TestListAndFreeOrphanedLimiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		defer c.Stop()
		ctx := t.Context()
		ops, _ := c.Connect(t)
		team, _ := c.ConnectAs(t, "team")
		require.NoError(t, admin.New(ops).SetACL(ctx, admin.ACL{Rules: []admin.AccessRule{
			{Principal: "team", Path: "/team", Permissions: admin.PermissionAcquire | admin.PermissionValue},
			{Principal: "operator", Path: "/", Permissions: admin.PermissionAdmin},
		}}, 0, false /* allowLockout */))
		_, err := team.SetValue(ctx, "/team/value", []byte("1"))
		require.NoError(t, err)
		for key, creator := range map[string]*client.Client{"": team, "a": team, "b": team, "c": ops} {
			_, err := ratelimit.New(creator, "/team/api", 1, 1000*time.Hour).ForKey(key).Allow(ctx, 1)
			require.NoError(t, err)
		}
		list := func(caller *client.Client, principal string) []admin.OrphanedResource {
			all, _, err := admin.New(caller).ListOrphans(ctx, "/", principal, client.ReadPageSize(1))
			require.NoError(t, err)
			return all
		}
		require.Len(t, list(team, ""), 1, "key hashes require the admin permission")
		require.Len(t, list(ops, "team"), 4)
		for _, l := range list(ops, "team") {
			require.NoError(t, admin.New(ops).FreeOrphan(ctx, l))
		}
		require.Empty(t, list(ops, "team"))
		require.Len(t, list(ops, "operator"), 1)

		malformed := admin.OrphanedResource{Path: "/team/api", Kind: admin.OrphanedLimiter, KeyHash: "c", PeriodMs: 1000}
		require.ErrorIs(t, admin.New(ops).FreeOrphan(ctx, malformed), client.ErrInvalid)
	})
}
