package once_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client/clienttest"
	"lockstep/client/once"
	"lockstep/nodes/nodestest"
)

func TestScheduledJobDoesNotRunAgainAfterRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		cl, _ := c.Connect(t)
		hourly := once.Schedule{Cron: "@hourly", TimeZone: "UTC"}
		requireRuns := func(path string, opts ...once.Option) {
			t.Helper()
			ran, err := once.DoScheduled(t.Context(), cl, path, hourly, noopJob, opts...)
			require.NoError(t, err)
			require.True(t, ran)
		}
		backup := c.CloneLeaderDisk()
		requireRuns(jobPath)
		c.RestoreFromDisk(backup)

		ran, err := once.DoScheduled(t.Context(), cl, jobPath, hourly, noopJob)
		require.ErrorIs(t, err, once.ErrUnfinished)
		require.ErrorContains(t, err, "may have started before the cluster was restored")
		require.False(t, ran)
		runs, _, err := once.List(t.Context(), cl, jobPath)
		require.NoError(t, err)
		require.Len(t, runs, 1)
		require.Equal(t, once.Unfinished, runs[0].State)
		require.True(t, runs[0].IsPresumed())

		requireRuns(jobPath, once.WithRetry())
		<-c.Clocks().Mono.After(time.Hour)
		requireRuns(jobPath)
	})
}
