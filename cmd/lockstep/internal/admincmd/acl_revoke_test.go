package admincmd

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/api/routes"
	"lockstep/client/admin"
)

func TestRevocationMustReachAllCurrentClusters(t *testing.T) {
	a, b, newB := routes.Cluster{Name: "a", Epoch: 1}, routes.Cluster{Name: "b", Epoch: 1}, routes.Cluster{Name: "b", Epoch: 2}
	active := func(name string, known ...routes.Cluster) *routes.Table {
		return &routes.Table{Cluster: name, Active: true, Clusters: known}
	}
	check := func(tables ...*routes.Table) error { return checkRoutedClustersReached(tables) }
	assert.NoError(t, check(active("a", a, b), active("b", a, b)))
	assert.NoError(t, check(active("a", a, routes.Cluster{Name: "removed", StateChanges: 2})))
	assert.ErrorContains(t, check(active("a", a, b)), "missed cluster b")
	assert.ErrorContains(t, check(active("a", a, newB), active("b", a, b)), "missed cluster b")
	assert.ErrorContains(t, check(&routes.Table{Cluster: "a", Clusters: routes.Clusters{a}}), "only reached inactive")
}

func TestCertificateReplacedWithinASecondIsRevoked(t *testing.T) {
	issued := time.Unix(100, 0)
	r := revocationBatch{credentialsByCluster: [][]admin.NodeCredentials{{{Credentials: []admin.Credential{
		{Principal: "node/n1", Serial: "a1", Issued: issued},
		{Principal: "node/n1", Serial: "a2", Issued: issued},
		{Principal: "node/n1", Serial: "a2", Issued: issued, IsNodeCertificate: true},
		{Principal: "node/n2", Serial: "b1", Issued: issued}, // n2 has not responded
	}}}}}
	r.addReplacedCertificates()
	assert.Equal(t, []admin.RevokedCertificate{{Principal: "node/n1", Serial: "a1"}}, r.revocations)
}
