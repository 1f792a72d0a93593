package client

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func TestRetriedRequestKeepsItsPlaceInCallOrder(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		s.withMutex(func() { s.dropRequest = func(f *lockstepv1.ClientFrame) bool { return f.GetAcquire() != nil } })
		served := make(chan int, 10)
		for i := range cap(served) {
			go func() {
				assert.NoError(t, c.Do(t.Context(), "/a", func(context.Context, *Grant) error {
					served <- i
					return nil
				}))
			}()
			sleep(10 * time.Millisecond)
			s.withMutex(func() { s.dropRequest = nil }) // only the first request is dropped
		}
		s.net.CutConnections("c", "n1")
		for i := range cap(served) {
			assert.Equal(t, i, <-served)
		}
		sleep(time.Second)
		assert.Empty(t, c.home.defaultSession.sequencer.queuesByPath)
	})
}

func TestOnlyConsecutiveSharedCallsAreSentTogether(t *testing.T) {
	var order acquireSequencer
	var turns []*sendTicket
	for _, mode := range "SSXSSX" {
		turns = append(turns, order.enqueue([]string{"/a"}, mode == 'S'))
	}
	unblocked := func() (indexes []int) {
		for i, call := range turns {
			if call == nil {
				continue
			}
			wasWoken := call.wakeCh == nil || len(call.wakeCh) > 0
			if _, blocked := call.findBlockingQueue(); !blocked && wasWoken {
				indexes = append(indexes, i)
			}
		}
		return indexes
	}
	assert.Equal(t, []int{0, 1}, unblocked())
	for _, step := range []struct {
		queued int
		want   []int
	}{{1, []int{0}}, {0, []int{2}}, {2, []int{3, 4}}, {3, []int{4}}, {4, []int{5}}, {5, nil}} {
		turns[step.queued].recordResponse(true /* queued */, nil)
		turns[step.queued] = nil
		assert.Equal(t, step.want, unblocked(), "after call %d", step.queued)
	}
	assert.Empty(t, order.queuesByPath)
}
