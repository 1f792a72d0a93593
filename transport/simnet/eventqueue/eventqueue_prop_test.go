package eventqueue_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"lockstep/transport/simnet/eventqueue"
)

// Compares the queue with a naive implementation that always picks the earliest event and breaks ties
// in insertion order.
func TestProp_EventsFireInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type item struct {
			due   time.Duration
			enter int
		}
		var (
			mu       sync.Mutex
			happened []item
			waiting  []item
			entered  int
		)
		clock := clockwork.NewFakeClock()
		// The lock is held throughout, so the timer cannot run events.
		mu.Lock()
		defer mu.Unlock()
		a := eventqueue.New(clock, &mu, func(i item) { happened = append(happened, i) })
		t.Repeat(map[string]func(*rapid.T){
			"enter": func(t *rapid.T) {
				i := item{a.Now() + time.Duration(rapid.IntRange(-2, 5).Draw(t, "after")), entered}
				entered++
				a.Add(i.due, i)
				waiting = append(waiting, i)
			},
			"time passes": func(t *rapid.T) {
				clock.Advance(time.Duration(rapid.IntRange(0, 3).Draw(t, "by")))
				happened = nil
				a.RunDue()
				for _, got := range happened {
					first := -1
					for k, w := range waiting {
						if first < 0 || w.due < waiting[first].due {
							first = k
						}
					}
					require.Equal(t, waiting[first], got)
					waiting = append(waiting[:first], waiting[first+1:]...)
				}
				for _, w := range waiting {
					require.Greater(t, w.due, a.Now(), "it is due, and has not happened")
				}
			},
		})
	})
}

func TestTimerRunsDueEvents(t *testing.T) {
	clock := clockwork.NewFakeClock()
	var mu sync.Mutex
	happened := make(chan int, 10)
	a := eventqueue.New(clock, &mu, func(i int) { happened <- i })
	mu.Lock()
	a.Add(20, 2)
	a.Add(10, 1)
	a.Add(10, 11)
	a.Add(0, 0)
	mu.Unlock()
	require.Equal(t, 0, <-happened)
	for _, want := range []int{1, 11, 2} {
		if want != 11 {
			require.NoError(t, clock.BlockUntilContext(t.Context(), 1))
			clock.Advance(10)
		}
		require.Equal(t, want, <-happened)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.Error(t, clock.BlockUntilContext(ended, 1), "there is nothing to do, and no timer")
}
