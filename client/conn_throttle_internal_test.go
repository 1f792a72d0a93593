package client

import (
	"testing"

	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func TestLiftedThrottleForgetsItsRequests(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		l := newFakeService(t, "n1").connect(t, "a").home.links[0]
		for name, lift := range map[string]func(){
			"expired":       func() { l.mu.Lock(); defer l.mu.Unlock(); l.expireThrottleLocked() },
			"limit reached": func() { l.updateThrottle(&lockstepv1.NodeFrame{Id: 1}) },
		} {
			l.mu.Lock()
			l.throttle.isActive.Store(true)
			l.throttle.limit, l.throttle.inFlightIDs = maxThrottleLimit-0.001, map[uint64]struct{}{1: {}, 2: {}}
			l.mu.Unlock()
			lift()
			require.False(t, l.throttle.isActive.Load(), name)
			require.Empty(t, l.throttle.inFlightIDs, name)
		}
	})
}
