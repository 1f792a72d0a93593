package client

import (
	"testing"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// FakeCluster exposes the fake cluster to external tests, which need to import package admin.
type FakeCluster struct{ service *fakeService }

func RunWithFake(t *testing.T, test func(*testing.T, FakeCluster)) {
	runInVirtualTime(t, func(t *testing.T) { test(t, FakeCluster{newFakeService(t, "n1")}) })
}

func (f FakeCluster) Connect(t *testing.T, host string) *Client {
	return f.service.connect(t, host).Client
}

// Intercept makes the service drop the requests for which drop returns true.
func (f FakeCluster) Intercept(drop func(*lockstepv1.ClientFrame) bool) {
	f.service.withMutex(func() { f.service.dropRequest = drop })
}

// WaitUnlessLost exposes waitUnlessLost, so that tests can lose a grant after a request's initial checks.
var WaitUnlessLost = waitUnlessLost
