package render

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/api/routes"
	"lockstep/client/admin/federation"
)

func TestClusterThatMissedAnAddressSyncIsReported(t *testing.T) {
	a, b := routes.Cluster{Name: "a"}, routes.Cluster{Name: "b", Addresses: []string{"new:1"}}
	s := &federation.Status{Clusters: []federation.Member{
		{Cluster: a, Table: &routes.Table{Active: true, Clusters: routes.Clusters{a, {Name: "b", Addresses: []string{"old:1"}}}}},
		{Cluster: b, Table: &routes.Table{Active: true, Clusters: routes.Clusters{a, b}}},
	}}
	problems := NewRoutesStatus(s, "/", error.Error).Problems
	require.Len(t, problems, 1)
	require.Equal(t, "cluster a has outdated node addresses for cluster b", problems[0].Message)
}
