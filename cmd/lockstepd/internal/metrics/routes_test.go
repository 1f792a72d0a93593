package metrics

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/client/clienttest"
	"lockstep/nodes/nodestest"
)

func TestMetricsShowARangeWithoutAnOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := clienttest.StartFederation(t, nodestest.Config{NodeCount: 1}, "a", "b", "c")
		scrapeLeader := func(c *clienttest.Cluster) map[string]float64 { return scrape(t, New(), c.Node(c.AwaitLeader())) }
		// alerting reports whether the LockstepRangeWithoutOwner alert would fire for a cluster.
		alerting := func(owner string) (fires bool) {
			labels := `{federation="test",owner="` + owner + `"}`
			known := scrapeLeader(f.Clusters[owner])["lockstep_routes_known_number"+labels]
			for _, c := range f.Clusters {
				fires = fires || scrapeLeader(c)["lockstep_routes_transferred_number"+labels] > known
			}
			return fires
		}
		opts := federation.MoveOptions{OnProgress: func(s federation.Step) {
			require.Equal(t, s.Phase == federation.PhaseTransferred, alerting(s.TargetCluster), "%+v", s)
			require.False(t, alerting(s.SourceCluster), "an outdated table of a third cluster does no harm")
			if s.Phase == federation.PhaseTransferred {
				source, _ := f.Clusters[s.SourceCluster].Connect(t)
				target, _ := f.Clusters[s.TargetCluster].Connect(t)
				table, _, err := admin.New(source).Routes(t.Context())
				require.NoError(t, err)
				require.NoError(t, admin.New(target).SetRoutes(t.Context(), table))
				require.True(t, alerting(s.TargetCluster), "the target knows the route, but has not accepted it")
			}
		}}
		for _, to := range []string{"c", "b", "a"} {
			require.NoError(t, f.Operator.Move(t.Context(), routes.Range{Prefix: "/orders"}, to, opts))
		}
		const active = `lockstep_routes_active{federation="test"}`
		require.Subset(t, scrapeLeader(f.Clusters["b"]), map[string]float64{active: 1})
		require.Subset(t, scrapeLeader(f.StartCluster(t, "d")), map[string]float64{active: 0})
	})
}
