package transport

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// synctest also fails the test if a worker outlives Close.
func TestWorkerPool_BlockedTasksAreIsolated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tasks = 5 * maxIdleWorkers
		var pool WorkerPool
		for _, idle := range []int{maxIdleWorkers, maxIdleWorkers, 0} {
			if idle == 0 {
				pool.Close()
			}
			var begun atomic.Int32
			end := make(chan struct{})
			for range tasks {
				pool.Go(func() {
					begun.Add(1)
					<-end
				})
			}
			synctest.Wait()
			require.EqualValues(t, tasks, begun.Load())
			close(end)
			synctest.Wait()
			require.Len(t, pool.idleWorkerChs, idle)
		}
	})
}
