package admin_test

import (
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
	"lockstep/transport/password"
)

func TestConcurrentPasswordChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{Latency: time.Millisecond, ConfigureNode: func(c *nodes.Config) {
			c.OperatorPrincipals = []string{"operator"}
		}})
		defer c.Stop()
		node, ctx := c.Node(c.AwaitLeader()), t.Context()
		ops, _ := c.Connect(t)
		limits := admin.PasswordLimits{Networks: []netip.Prefix{netip.MustParsePrefix("10.1.2.3/8")}}
		var all sync.WaitGroup
		for range 5 {
			all.Go(func() {
				text, _, err := admin.New(ops).IssuePassword(ctx, "ci", "builds", limits)
				assert.NoError(t, err)
				_, err = node.Authenticate(ctx, "ci", text, "10.9.9.9:1")
				assert.NoError(t, err)
			})
		}
		all.Wait()
		before, err := admin.New(ops).Access(ctx)
		require.NoError(t, err)
		require.Len(t, before.Passwords, 5)

		want := before.Passwords[1:]
		want[0].Expires = time.Unix(1<<32, 0).UTC()
		limited, err := admin.New(ops).LimitPassword(ctx, want[0].ID, func(l *admin.PasswordLimits) { l.Expires = want[0].Expires })
		require.NoError(t, err)
		assert.Equal(t, want[0], limited)
		_, err = admin.New(ops).RevokePassword(ctx, before.Passwords[0].ID)
		require.NoError(t, err)
		_, err = admin.New(ops).RevokePassword(ctx, before.Passwords[0].ID)
		require.ErrorIs(t, err, client.ErrInvalid)
		require.NoError(t, admin.New(ops).SetACL(ctx, before.ACL, before.Version+2, false /* allowLockout */))
		after, err := admin.New(ops).Access(ctx)
		require.NoError(t, err)
		assert.Equal(t, want, after.Passwords, "an old list neither drops passwords nor brings one back")

		ci, _ := c.ConnectAs(t, "ci")
		own, err := admin.New(ci).Access(ctx)
		require.NoError(t, err)
		assert.Empty(t, own.Passwords)
		_, _, err = admin.New(ci).IssuePassword(ctx, "operator", "", limits)
		require.ErrorIs(t, err, client.ErrNotPermitted)
		_, err = admin.New(ci).RevokePassword(ctx, want[0].ID)
		require.ErrorIs(t, err, client.ErrNotPermitted)
	})
}

func TestPasswordImportIsIdempotent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{Latency: time.Millisecond, ConfigureNode: func(c *nodes.Config) {
			c.OperatorPrincipals = []string{"operator"}
		}})
		defer c.Stop()
		node, ctx := c.Node(c.AwaitLeader()), t.Context()
		ops, _ := c.Connect(t)
		text, id := password.New()
		first, err := admin.New(ops).ImportPassword(ctx, text, "ci", "builds", admin.PasswordLimits{})
		require.NoError(t, err)
		clockwork.NewRealClock().Sleep(2 * time.Second)
		first.Expires = time.Unix(1<<32, 0).UTC()
		again, err := admin.New(ops).ImportPassword(ctx, text, "ci", "", first.PasswordLimits)
		require.NoError(t, err)
		assert.Equal(t, first, again, "a later date would undo a revocation of the principal")

		for name, bad := range map[string]struct{ text, principal string }{
			"another principal": {text, "operator"},
			"another secret":    {"lockstep_" + id + "_0123456789abcdef0123456789abcdef", "ci"},
			"a placeholder":     {"lockstep_0123456789ab_00000000000000000000000000000000", "ci"},
			"words":             {"lockstep_0123456789ab_correct-horse-battery-staple-123", "ci"},
			"another form":      {"hunter2", "ci"},
		} {
			_, err := admin.New(ops).ImportPassword(ctx, bad.text, bad.principal, "", admin.PasswordLimits{})
			require.ErrorIs(t, err, client.ErrInvalid, name)
			assert.NotContains(t, err.Error(), bad.text)
		}
		ci, _ := c.ConnectAs(t, "ci")
		_, err = admin.New(ci).ImportPassword(ctx, text, "ci", "", admin.PasswordLimits{})
		require.ErrorIs(t, err, client.ErrNotPermitted)

		current, err := admin.New(ops).Access(ctx)
		require.NoError(t, err)
		assert.Equal(t, []admin.Password{first}, current.Passwords)
		_, err = node.Authenticate(ctx, "ci", text, "10.9.9.9:1")
		require.NoError(t, err)
	})
}
