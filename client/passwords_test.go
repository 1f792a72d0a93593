package client_test

import (
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

func TestOperatorsManagePasswordsAtTheSameTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{Latency: time.Millisecond, Tune: func(c *nodes.Config) { c.Operators = []string{"operator"} }})
		defer c.Stop()
		node, ctx := c.Node(c.Leader()), t.Context()
		ops, _ := c.Connect(t)
		limits := client.PasswordLimits{Networks: []netip.Prefix{netip.MustParsePrefix("10.1.2.3/8")}}
		var all sync.WaitGroup
		for range 5 {
			all.Go(func() {
				text, _, err := ops.Admin().IssuePassword(ctx, "ci", "builds", limits)
				assert.NoError(t, err)
				_, err = node.Authenticate(ctx, "ci", text, "10.9.9.9:1")
				assert.NoError(t, err)
			})
		}
		all.Wait()
		before, err := ops.Access(ctx)
		require.NoError(t, err)
		require.Len(t, before.Passwords, 5)

		want := before.Passwords[1:]
		want[0].Expires = time.Unix(1<<32, 0).UTC()
		limited, err := ops.Admin().LimitPassword(ctx, want[0].ID, func(l *client.PasswordLimits) { l.Expires = want[0].Expires })
		require.NoError(t, err)
		assert.Equal(t, want[0], limited)
		_, err = ops.Admin().RevokePassword(ctx, before.Passwords[0].ID)
		require.NoError(t, err)
		_, err = ops.Admin().RevokePassword(ctx, before.Passwords[0].ID)
		require.ErrorIs(t, err, client.ErrInvalid)
		require.NoError(t, ops.Admin().SetACL(ctx, before.ACL, before.Version+2, false /* sure */))
		after, err := ops.Access(ctx)
		require.NoError(t, err)
		assert.Equal(t, want, after.Passwords, "an old list neither drops passwords nor brings one back")

		ci, _ := c.ConnectAs(t, "ci")
		own, err := ci.Access(ctx)
		require.NoError(t, err)
		assert.Empty(t, own.Passwords)
		_, _, err = ci.Admin().IssuePassword(ctx, "operator", "", limits)
		require.ErrorIs(t, err, client.ErrNotPermitted)
		_, err = ci.Admin().RevokePassword(ctx, want[0].ID)
		require.ErrorIs(t, err, client.ErrNotPermitted)
	})
}
