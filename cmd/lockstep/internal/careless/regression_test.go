package careless

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/transport/simnet"
)

// withInactiveCopy starts clusters a and b. It then starts a second, empty cluster named b and points
// the operator's configuration at it.
func withInactiveCopy(t *testing.T, script func(w *world, a *site)) {
	inWorld(t, 1, func(w *world) {
		w.configured = true
		a, b := w.newSite("a"), w.newSite("b")
		w.install(a, "new", nil)
		w.install(b, "new", nil)
		require.True(w.t, w.execute(newCommand(a, "routes activate a --first")).ok())
		require.True(w.t, w.execute(newCommand(a, "routes add %s", b.address())).ok())
		require.True(w.t, w.deploySettings(a))
		b.partitioned = true
		w.install(w.newSite("b"), "wiped", nil)
		script(w, a)
	})
}

func TestRevocationFailsWhileAPredecessorMayServe(t *testing.T) {
	withInactiveCopy(t, func(w *world, a *site) {
		revoke := newCommand(a, "acl revoke eve")
		require.Equal(w.t, cli.ExitUnavailable, w.execute(revoke).code)
		w.stopOldClusters()
		require.True(w.t, w.activateAll(w.currentSites()))
		require.True(w.t, w.execute(revoke).ok())
	})
}

func TestACLChangeReachesAnInactiveCluster(t *testing.T) {
	withInactiveCopy(t, func(w *world, a *site) {
		require.True(w.t, w.execute(w.loadACL(a)).ok())
	})
}

func TestPasswordImportIgnoresRevocationsOfAWipedCluster(t *testing.T) {
	withInactiveCopy(t, func(w *world, a *site) {
		victim, wiped := passwords[0], w.sites[len(w.sites)-1]
		w.withClient(wiped, wiped.Net().AddHost("thief", simnet.ClientIdentity("operator")), func(ctx context.Context, c *client.Client) {
			forged := []admin.RevokedCertificate{{Password: victim.passwordID}}
			require.NoError(w.t, admin.New(c.Home()).RevokeCredentials(ctx, forged, false /* allowLockout */))
		})
		w.execute(w.issuePassword(a, victim))
		_, err := a.Node(a.CurrentLeader()).Authenticate(w.t.Context(), victim.principal, victim.password(), thiefAddress)
		require.NoError(w.t, err)
	})
}
