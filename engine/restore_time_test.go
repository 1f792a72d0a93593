package engine

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// restoreAtMinute restores the fixture's state, in an epoch that is far ahead of the clock.
func (f *jobFixture) restoreAtMinute(minute int64) {
	f.Helper()
	view, err := f.StartEpoch(f.Epoch()+1<<30, 0 /* keepLeases */, time.Unix(minute*60, 0))
	require.NoError(f, err)
	var snapshot bytes.Buffer
	require.NoError(f, view.WriteSnapshot(&snapshot))
	f.Engine, err = Restore(&snapshot, Config{})
	require.NoError(f, err)
	f.sessions["a"] = f.openSessionAs("a")
}

func TestUnrecordedScheduledRunsAreUnfinishedAfterRestore(t *testing.T) {
	const path = "/cron/job"
	tr := newJobFixture(t, nil)
	require.Zero(t, tr.runJob("a", path, runIDAtMinute(1)))
	tr.restoreAtMinute(10)
	state := func(path, id string) RunState { return tr.View().Unfiltered().Run(path, id).State }

	require.Equal(t, ReasonAlreadyRun, tr.runJob("a", path, runIDAtMinute(1)))
	require.Equal(t, RunSucceeded, state(path, runIDAtMinute(1)))
	for _, path := range []string{path, "/cron/unknown"} {
		for _, id := range []string{runIDAtMinute(2), runIDAtMinute(11)} {
			require.Equal(t, ReasonAlreadyRun, tr.runJob("a", path, id))
			require.Equal(t, RunUnfinished, state(path, id))
			require.Equal(t, ReasonAlreadyRun, tr.runJob("a", path, id))
			require.Zero(t, tr.runJobWith(StartRun{Principal: "a", Path: path, ID: id, Retry: true}, func() {}))
			require.Equal(t, RunSucceeded, state(path, id))
		}
		require.Zero(t, tr.runJobWith(StartRun{Principal: "a", Path: path, ID: runIDAtMinute(3), Retry: true}, func() {}))
		require.Zero(t, tr.runJobWith(StartRun{Principal: "a", Path: path, ID: runIDAtMinute(4), Rerun: true}, func() {}))
		require.Zero(t, tr.runJob("a", path, "1970-01-01T00:11:00.001Z"))
		require.Zero(t, tr.runJob("a", path, "name"))
	}
	require.NoError(t, tr.CheckInvariants())

	tr.restoreAtMinute(20)
	require.Equal(t, ReasonAlreadyRun, tr.runJob("a", path, runIDAtMinute(21)))
	tr.restoreAtMinute(15) // corrects a clock that was ahead
	require.Zero(t, tr.runJob("a", path, runIDAtMinute(20)))
}

func TestSnapshotWithRestoreTimeIsPinned(t *testing.T) {
	requireGoldenSnapshot(t, "testdata/snapshot_restored", restoreIntoEpoch(t, newEngineWithRecords(), 1_800_000_000))
}

func TestRaiseRestoreTimeWaitsForClusterVersion(t *testing.T) {
	tr := newJobFixture(t, nil)
	raise := func(minute uint64) *RaiseRestoreTime {
		return &RaiseRestoreTime{Request: tr.nextHeader(1), RestoredAtMs: minute * 60_000}
	}
	tr.requireAccepted(tr.apply(&RaiseClusterVersion{Term: 1, Version: ClusterVersionRestoreTime - 1}))
	require.NotNil(t, tr.View().CheckRaiseRestoreTime(nil))
	require.IsType(t, &Rejected{}, tr.apply(raise(10)))
	require.Zero(t, tr.runJob("a", "/cron/job", runIDAtMinute(1)))

	tr.requireAccepted(tr.apply(&RaiseClusterVersion{Term: 1, Version: ClusterVersionRestoreTime}))
	require.Nil(t, tr.View().CheckRaiseRestoreTime(nil))
	tr.requireAccepted(tr.apply(raise(10)))
	tr.requireAccepted(tr.apply(raise(5)))
	require.Equal(t, ReasonAlreadyRun, tr.runJob("a", "/cron/job", runIDAtMinute(11)))
	require.Zero(t, tr.runJob("a", "/cron/job", runIDAtMinute(12)))
}
