package client

import (
	"testing"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Fake exposes the fake cluster to external tests, which need to import package admin.
type Fake struct{ service *service }

func RunWithFake(t *testing.T, test func(*testing.T, Fake)) {
	run(t, func(t *testing.T) { test(t, Fake{newService(t, "n1")}) })
}

func (f Fake) Connect(t *testing.T, host string) *Client { return f.service.connect(t, host).Client }

// Intercept makes the service drop the requests for which drop returns true.
func (f Fake) Intercept(drop func(*lockstepv1.ClientFrame) bool) {
	f.service.with(func() { f.service.intercept = drop })
}

// WithDialQueue adds a shared dial queue to deps, as Open does.
func WithDialQueue(deps Deps) Deps {
	deps.dials = &dialLimiter{queues: map[string]*dialQueue{}}
	return deps
}

// UnlessLost exposes unlessLost, so that tests can lose a grant after a request's initial checks.
var UnlessLost = unlessLost
