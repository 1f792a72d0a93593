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

// withInactiveDuplicateCluster starts clusters a and b. It then starts a second, empty cluster named b and points
// the operator's configuration at it.
func withInactiveDuplicateCluster(t *testing.T, script func(w *testWorld, a *clusterSite)) {
	runInWorld(t, 1, func(w *testWorld) {
		w.configListsAllClusters = true
		a, b := w.newSite("a"), w.newSite("b")
		w.startNewIncarnation(a, "new", nil)
		w.startNewIncarnation(b, "new", nil)
		require.True(w.t, w.runUninterrupted(newCommand(a, "routes activate a --first")).succeeded())
		require.True(w.t, w.runUninterrupted(newCommand(a, "routes add %s", b.preferredAddress())).succeeded())
		require.True(w.t, w.loadACLAndPasswords(a))
		b.isPartitioned = true
		w.startNewIncarnation(w.newSite("b"), "wiped", nil)
		script(w, a)
	})
}

func TestRevocationFailsWhileOldClusterMayServe(t *testing.T) {
	withInactiveDuplicateCluster(t, func(w *testWorld, a *clusterSite) {
		revoke := newCommand(a, "acl revoke eve")
		require.Equal(w.t, cli.ExitUnavailable, w.runUninterrupted(revoke).exitCode)
		w.stopOldClusters()
		require.True(w.t, w.activateAll(w.currentSites()))
		require.True(w.t, w.runUninterrupted(revoke).succeeded())
	})
}

func TestACLChangeReachesAnInactiveCluster(t *testing.T) {
	withInactiveDuplicateCluster(t, func(w *testWorld, a *clusterSite) {
		require.True(w.t, w.runUninterrupted(w.loadACLCommand(a)).succeeded())
	})
}

func TestPasswordImportIgnoresRevocationsOfAWipedCluster(t *testing.T) {
	withInactiveDuplicateCluster(t, func(w *testWorld, a *clusterSite) {
		victim, wiped := appPasswords[0], w.sites[len(w.sites)-1]
		w.withClient(wiped, wiped.Net().AddHost("thief", simnet.ClientIdentity("operator")), func(ctx context.Context, c *client.Client) {
			forged := []admin.RevokedCertificate{{Password: victim.passwordID}}
			require.NoError(w.t, admin.New(c.Home()).RevokeCredentials(ctx, forged, false /* allowLockout */))
		})
		w.runUninterrupted(w.issuePasswordCommand(a, victim))
		_, err := a.Node(a.CurrentLeader()).Authenticate(w.t.Context(), victim.principal, victim.password(), attackerAddress)
		require.NoError(w.t, err)
	})
}
