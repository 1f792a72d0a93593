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
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		session := s.connect(t, "c1").session(t, WithTTL(time.Minute))
		s.net.Cut("c1", "n1")
		s.net.Cut("n1", "c1")
		s.net.CutConnections("c1", "n1")
		pass(time.Second)
		acquiring := make(chan error, maxOutstanding+1)
		for i := range maxOutstanding + 1 { // one more than the window allows
			go func() {
				_, err := session.Lock(fmt.Sprint("/", i)).Acquire(context.Background())
				acquiring <- err
			}()
		}
		pass(time.Second)
		ending := make(chan error, 1)
		go func() { ending <- session.End(context.Background()) }()
		pass(time.Second)
		for range maxOutstanding + 1 {
			require.ErrorIs(t, <-acquiring, ErrSessionExpired)
		}
		s.net.Join("c1", "n1")
		s.net.Join("n1", "c1")
		require.NoError(t, <-ending)
		s.with(func() { assert.Len(t, s.executed, 1, "only EndSession") })
		s.exactlyOnce(t)
	})
}
