package transport

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// The bubble also fails if a goroutine outlives Dismiss.
func TestCrew_BlockedTasksHoldNobodyUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tasks = 5 * maxResting
		var crew Crew
		for _, resting := range []int{maxResting, maxResting, 0} {
			if resting == 0 {
				crew.Dismiss()
			}
			var begun atomic.Int32
			end := make(chan struct{})
			for range tasks {
				crew.Go(func() {
					begun.Add(1)
					<-end
				})
			}
			synctest.Wait()
			require.EqualValues(t, tasks, begun.Load())
			close(end)
			synctest.Wait()
			require.Len(t, crew.resting, resting)
		}
	})
}
