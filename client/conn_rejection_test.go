package client_test

import (
	"context"
	"errors"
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

// Pending calls must fail once the client's certificate is revoked, even if one node is down.
func TestRevokedCertificateFailsFast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		operator, _ := c.ConnectAs(t, "ops")
		holder, err := operator.NewSession(t.Context())
		require.NoError(t, err)
		for _, path := range []string{"/busy", "/shared"} {
			_, err = holder.Lock(path, client.WithMode(client.ModeShared)).Acquire(t.Context())
			require.NoError(t, err)
		}
		thief, _ := c.ConnectAs(t, "thief")
		session, err := thief.NewSession(t.Context(), client.WithTTL(time.Hour))
		require.NoError(t, err)
		grant, err := session.Lock("/shared", client.WithMode(client.ModeShared)).Acquire(t.Context())
		require.NoError(t, err)
		acquire := func() error {
			_, err := session.Lock("/busy").Acquire(t.Context())
			return err
		}
		ended := make(chan string, 4)
		start := func(what string, isQueued bool, call func() error) {
			go func() {
				err := call()
				assert.ErrorIs(t, err, client.ErrNotPermitted, what)
				assert.False(t, client.Retryable(err), what)
				// The revocation both removes queued requests and closes the connection, so their
				// outcome reaches the client only if the node sends it first.
				if isQueued && errors.Is(err, client.ReasonForbidden) {
					assert.ErrorContains(t, err, "the principal was revoked", what)
				} else {
					assert.ErrorContains(t, err, "are revoked; ask an operator for a new one", what)
				}
				ended <- what
			}()
		}
		start("a queued acquire", true /* isQueued */, acquire)
		start("a queued conversion", true /* isQueued */, func() error { return grant.Upgrade(t.Context()) })
		start("a watch", false /* isQueued */, func() (last error) {
			for _, err := range thief.Watch(t.Context(), "/") {
				last = err
			}
			return last
		})
		<-c.Clocks().Mono.After(time.Second)
		require.Empty(t, ended)
		revoked := admin.RevokedCertificate{Principal: "thief", IssuedBefore: c.Clocks().Wall().Add(time.Second)}
		require.NoError(t, admin.New(operator).SetACL(t.Context(), admin.ACL{Revoked: []admin.RevokedCertificate{revoked}}, 0, false))
		start("a later acquire", false /* isQueued */, acquire)
		c.Crash(c.Followers()[0])
		<-c.Clocks().Mono.After(15 * time.Second)
		assert.Len(t, ended, cap(ended))
		begun := c.Clocks().Mono.Now()
		_, err = admin.New(thief).Status(t.Context(), "")
		require.ErrorIs(t, err, client.ErrNotPermitted)
		assert.Less(t, c.Clocks().Mono.Since(begun), time.Second, "it is known by now")
	})
}

func TestHolderDetectsRevokedCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		operator, _ := c.ConnectAs(t, "ops")
		thief, _ := c.ConnectAs(t, "thief")
		session, err := thief.NewSession(t.Context())
		require.NoError(t, err)
		grant, err := session.Lock("/deploy").Acquire(t.Context())
		require.NoError(t, err)
		require.NoError(t, session.AuthError())

		revoked := admin.RevokedCertificate{Principal: "thief", IssuedBefore: c.Clocks().Wall().Add(time.Second)}
		require.NoError(t, admin.New(operator).SetACL(t.Context(), admin.ACL{Revoked: []admin.RevokedCertificate{revoked}}, 0, false))

		<-grant.Context().Done()
		lost := context.Cause(grant.Context())
		require.ErrorIs(t, lost, client.ReasonJeopardy)
		require.ErrorIs(t, lost, client.ErrNotPermitted)
		assert.ErrorContains(t, lost, "are revoked; ask an operator for a new one")
		assert.ErrorContains(t, session.AuthError(), "are revoked")
	})
}
