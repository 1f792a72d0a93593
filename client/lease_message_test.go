package client

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestLeaseRequestIdentifiesClient(t *testing.T) {
	t.Parallel()
	r := LeaseRequest{Path: "/deploy"}
	m := r.toProto(&lockOptions{leaseClientKind: "deployer"}, "web-1")
	assert.Equal(t, "deployer", m.GetClientKind())
	assert.Equal(t, "web-1", m.GetHost())
}
