package client

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// An ended session does not send requests that were made while no node was reachable.
func TestEndDropsUnsentRequests(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c1").openSession(t, WithTTL(time.Minute))
		s.net.CutLink("c1", "n1")
		s.net.CutLink("n1", "c1")
		s.net.CutConnections("c1", "n1")
		sleep(time.Second)
		acquiring := make(chan error, maxInFlightWrites+1)
		for i := range maxInFlightWrites + 1 { // one more than the window allows
			go func() {
				_, err := session.Lock(fmt.Sprint("/", i)).Acquire(context.Background())
				acquiring <- err
			}()
		}
		sleep(time.Second)
		ending := make(chan error, 1)
		go func() { ending <- session.End(context.Background()) }()
		sleep(time.Second)
		for range maxInFlightWrites + 1 {
			require.ErrorIs(t, <-acquiring, ErrSessionExpired)
		}
		s.net.RestoreLink("c1", "n1")
		s.net.RestoreLink("n1", "c1")
		require.NoError(t, <-ending)
		s.withMutex(func() { assert.Len(t, s.executionCounts, 1, "only EndSession") })
		s.requireAtMostOnce(t)
	})
}
