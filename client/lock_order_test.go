package client

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func TestRetriedRequestKeepsItsPlaceInCallOrder(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		c := s.connect(t, "c")
		s.with(func() { s.intercept = func(f *lockstepv1.ClientFrame) bool { return f.GetAcquire() != nil } })
		served := make(chan int, 10)
		for i := range cap(served) {
			go func() {
				assert.NoError(t, c.Do(t.Context(), "/a", func(context.Context, *Grant) error {
					served <- i
					return nil
				}))
			}()
			pass(10 * time.Millisecond)
			s.with(func() { s.intercept = nil }) // only the first request is dropped
		}
		s.net.CutConnections("c", "n1")
		for i := range cap(served) {
			assert.Equal(t, i, <-served)
		}
		pass(time.Second)
		assert.Empty(t, c.home.defaultSession.order.lines)
	})
}
