package render

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/api/health"
	"lockstep/client/admin"
)

var (
	testDate = time.Date(2026, 12, 22, 0, 0, 0, 0, time.UTC)
	oldCA    = admin.CA{ID: "0a1b2c3d", Name: "dev authority", ValidUntil: testDate.AddDate(0, 0, 20), Clients: 3}
	newCA    = admin.CA{ID: "9f8e7d6c", Name: "dev authority", ValidUntil: testDate.AddDate(10, 0, 0), Clients: 1}
)

// newClusterRotatingCA returns a cluster in the middle of a CA rotation. n2 does not trust the new CA yet.
func newClusterRotatingCA() ClusterStatus {
	n1, n2, n3 := newTestNode("n1", "leader", 98), newTestNode("n2", "follower", 98), newTestNode("n3", "follower", 98)
	n1.Status.Certificates = &admin.Certificates{
		ValidUntil: testDate.AddDate(2, 0, 0), Issuer: newCA.ID, CAs: []admin.CA{oldCA, newCA},
	}
	n2.Status.Certificates = &admin.Certificates{ValidUntil: testDate.AddDate(0, 0, 12), Issuer: oldCA.ID, CAs: []admin.CA{oldCA}}
	n2.Status.Problems.Add(health.CertificateExpiring, "n2", "the certificate of node n2 expires in 12 days", "renew it")
	return NewClusterStatus([]NodeStatus{n1, n2, n3}) // n3 runs an earlier version
}

func TestCAsAreCombined(t *testing.T) {
	assert.Equal(t, []TrustedCA{
		{ID: oldCA.ID, Name: oldCA.Name, ValidUntil: oldCA.ValidUntil, TrustedByNodes: []string{
			"n1", "n2",
		}, CertifiedNodes: []string{"n2"}, ClientConnCount: 6},
		{
			ID: newCA.ID, Name: newCA.Name, ValidUntil: newCA.ValidUntil, TrustedByNodes: []string{"n1"},
			CertifiedNodes: []string{"n1"}, ClientConnCount: 1,
		},
	}, newClusterRotatingCA().CAs)
}
