package once_test

import (
	"context"
	"errors"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/client/once"
	"lockstep/nodes/nodestest"
)

const jobPath = "/cron/report"

func noopJob(context.Context, *client.Grant) error { return nil }

func TestAtMostOnceAtEachStep(t *testing.T) {
	unfinished := 0
	clienttest.InjectAtEachStep(t, func(t *testing.T, r *clienttest.FaultTrial) {
		var runs atomic.Int32
		r.Run(func(ctx context.Context) {
			_, err := once.Do(ctx, r.Holder, jobPath, "1", func(context.Context, *client.Grant) error {
				runs.Add(1)
				r.SimulateWork()
				return nil
			})
			if r.HolderSurvives() {
				assert.NoError(t, err)
			}
		}, func(ctx context.Context) {
			_, err := once.Do(ctx, r.HealthyClient, jobPath, "1", func(context.Context, *client.Grant) error {
				runs.Add(1)
				return nil
			})
			if errors.Is(err, once.ErrUnfinished) && !r.HolderSurvives() {
				unfinished++
			} else {
				require.NoError(t, err)
				assert.EqualValues(t, 1, runs.Load())
			}
			_, err = once.Do(ctx, r.HealthyClient, jobPath, "2", noopJob)
			require.NoError(t, err)
		})
		assert.LessOrEqual(t, runs.Load(), int32(1))
		ran, err := once.Do(t.Context(), r.HealthyClient, jobPath, "2", noopJob)
		require.NoError(t, err)
		assert.False(t, ran, "the old holder has overwritten the record")
	})
	assert.Positive(t, unfinished)
}

func TestAtLeastOnceAtEachStep(t *testing.T) {
	clienttest.InjectAtEachStep(t, func(t *testing.T, r *clienttest.FaultTrial) {
		var finished atomic.Int32
		r.Run(func(ctx context.Context) {
			_, _ = once.Do(ctx, r.Holder, jobPath, "1", func(context.Context, *client.Grant) error {
				if r.SimulateWork() {
					finished.Add(1)
				}
				return nil
			}, once.WithRetry())
		}, func(ctx context.Context) {
			_, err := once.Do(ctx, r.HealthyClient, jobPath, "1", func(context.Context, *client.Grant) error {
				finished.Add(1)
				return nil
			}, once.WithRetry())
			require.NoError(t, err)
			assert.Positive(t, finished.Load())
		})
		if r.HolderSurvives() {
			assert.EqualValues(t, 1, finished.Load())
		}
	})
}

// fixture holds a client connected to a cluster that runs in virtual time.
type fixture struct {
	*clienttest.Cluster
	t      *testing.T
	client *client.Client
}

func withFixture(t *testing.T, test func(*testing.T, fixture)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, nodestest.Config{})
		cluster.AwaitLeader()
		c, _ := cluster.Connect(t)
		test(t, fixture{cluster, t, c})
	})
}

// tryRun attempts a run with the given ID and reports whether the job was executed. It fails the test on error.
func (f fixture) tryRun(id string, opts ...once.Option) bool {
	f.t.Helper()
	ran, err := once.Do(f.t.Context(), f.client, jobPath, id, noopJob, opts...)
	require.NoError(f.t, err)
	return ran
}

func (f fixture) assertRejected(want error, id string, opts ...once.Option) {
	f.t.Helper()
	ran, err := once.Do(f.t.Context(), f.client, jobPath, id, noopJob, opts...)
	assert.ErrorIs(f.t, err, want, id)
	assert.False(f.t, ran, id)
}

func TestInvalidCallsDoNotConsumeRunID(t *testing.T) {
	withFixture(t, func(t *testing.T, f fixture) {
		for _, id := range []string{"", "a\n", "\xff", strings.Repeat("x", 257), "1999-01-01T00:00:00"} {
			f.assertRejected(client.ErrInvalid, id)
		}
		f.assertRejected(client.ReasonNotExclusive, "1", once.WithLock(client.WithMode(client.ModeShared)))
		f.assertRejected(client.ErrInvalid, "1", once.WithRetention(-time.Hour))
		_, err := once.Do(t.Context(), f.client, jobPath, "1", nil)
		assert.ErrorIs(t, err, client.ErrInvalid)
		assert.True(t, f.tryRun("1"))
	})
}

func TestErrorsAndPanicsFailTheRun(t *testing.T) {
	withFixture(t, func(t *testing.T, f fixture) {
		for id, job := range map[string]once.Job{
			"error":  func(context.Context, *client.Grant) error { return assert.AnError },
			"panic":  func(context.Context, *client.Grant) error { panic("bug") },
			"Goexit": func(context.Context, *client.Grant) error { runtime.Goexit(); return nil },
		} {
			var call sync.WaitGroup
			call.Go(func() {
				defer func() { assert.Equal(t, id == "panic", recover() != nil) }()
				_, err := once.Do(t.Context(), f.client, jobPath, id, job)
				assert.ErrorIs(t, err, assert.AnError)
			})
			call.Wait()
			f.assertRejected(once.ErrFailed, id)
			assert.True(t, f.tryRun(id, once.WithRetry()))
			assert.False(t, f.tryRun(id, once.WithRetry()))
			assert.True(t, f.tryRun(id, once.WithRerun()))
		}
	})
}

func TestInterruptedJobDoesNotSucceed(t *testing.T) {
	withFixture(t, func(t *testing.T, f fixture) {
		for _, revoked := range []string{jobPath, "/outer"} {
			err := f.client.Do(t.Context(), "/outer", func(ctx context.Context, outer *client.Grant) error {
				_, err := once.Do(ctx, f.client, jobPath, revoked, func(ctx context.Context, g *client.Grant) error {
					if revoked == outer.Path() {
						g = outer
					}
					_, err := admin.New(f.client).Revoke(t.Context(), g.Path(), g.Token())
					require.NoError(t, err)
					<-ctx.Done()
					return nil
				})
				return err
			})
			assert.ErrorIs(t, err, client.ErrLost)
			f.assertRejected(once.ErrUnfinished, revoked)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err := once.Do(ctx, f.client, jobPath, "canceled", func(ctx context.Context, _ *client.Grant) error {
			cancel()
			<-ctx.Done()
			return ctx.Err()
		})
		assert.ErrorIs(t, err, context.Canceled)
		f.assertRejected(once.ErrUnfinished, "canceled")
	})
}

func TestDurationSurvivesALeaderChange(t *testing.T) {
	withFixture(t, func(t *testing.T, f fixture) {
		_, err := once.Do(t.Context(), f.client, jobPath, "1", func(context.Context, *client.Grant) error {
			f.Sleep(time.Minute)
			f.Crash(f.AwaitLeader())
			return nil
		})
		require.NoError(t, err)
		status, err := once.Get(t.Context(), f.client, jobPath, "1")
		require.NoError(t, err)
		assert.Greater(t, status.Run.Duration, 58*time.Second)
	})
}

func TestRecordsStayUntilDeletedOrExpired(t *testing.T) {
	withFixture(t, func(t *testing.T, f fixture) {
		const migrations, scheduled = 40, "1999-01-01T00:00:00Z"
		for _, first := range []bool{true, false} {
			for i := range migrations {
				assert.Equal(t, first, f.tryRun(strconv.Itoa(i)))
			}
			assert.Equal(t, first, f.tryRun("brief", once.WithRetention(5*time.Second)))
			assert.Equal(t, first, f.tryRun(scheduled, once.WithRetention(5*time.Second)))
			_, err := f.Session(t).SetValue(t.Context(), jobPath, []byte("progress"))
			require.NoError(t, err)
		}
		runs, _, err := once.List(t.Context(), f.client, "/cron", client.ReadPageSize(7))
		require.NoError(t, err)
		assert.Len(t, runs, migrations+2)

		f.Sleep(10 * time.Second)
		assert.True(t, f.tryRun("brief"))
		f.assertRejected(once.ErrTooOld, scheduled)
		for _, want := range []bool{true, false} {
			deleted, err := once.Delete(t.Context(), f.client, jobPath, "1")
			require.NoError(t, err)
			assert.Equal(t, want, deleted)
		}
		assert.True(t, f.tryRun("1"))
	})
}

func TestScheduledRunKeepsItsIDWhileItWaits(t *testing.T) {
	withFixture(t, func(t *testing.T, f fixture) {
		overrun, err := f.client.Acquire(t.Context(), jobPath)
		require.NoError(t, err)
		f.Clocks().Mono.AfterFunc(70*time.Second, func() { assert.NoError(t, overrun.Release(t.Context())) })
		minute := f.Clocks().Wall().UTC().Truncate(time.Minute)
		schedule := once.Schedule{Cron: "* * * * *", TimeZone: "UTC"}
		ran, err := once.DoScheduled(t.Context(), f.client, jobPath, schedule, func(ctx context.Context, _ *client.Grant) error {
			assert.Equal(t, minute.Format(time.RFC3339), once.RunID(ctx))
			return nil
		}, once.WithLock(client.WithWait(time.Hour)))
		require.NoError(t, err)
		assert.True(t, ran)

		_, err = f.client.Acquire(t.Context(), jobPath)
		require.NoError(t, err)
		assert.False(t, f.tryRun(minute.String(), once.WithLock(client.WithWait(0))), "a skip needs no lock")
	})
}

func TestScheduledRunWaitsUntilTheNextScheduledTime(t *testing.T) {
	const forever = 48 * time.Hour
	for name, test := range map[string]struct {
		cron string
		// The lock is held for busy. The outage begins with the call, or after a second if the lock is held.
		busy, outage time.Duration
		opts         []client.LockOption
		wantElapsed  time.Duration
		want         error
	}{
		"outage":                   {cron: "@daily", outage: 20 * time.Minute, wantElapsed: 20 * time.Minute},
		"outage in the queue":      {cron: "@daily", busy: time.Minute, outage: 70 * time.Minute, wantElapsed: 70 * time.Minute},
		"endless outage":           {cron: "@daily", outage: forever, wantElapsed: time.Hour, want: client.ErrUnavailable},
		"outage past the next run": {cron: "*/5 * * * *", outage: 6 * time.Minute, wantElapsed: 6 * time.Minute, want: client.ErrTimeout},
		"overrun":                  {cron: "*/5 * * * *", busy: forever, wantElapsed: 5 * time.Minute, want: client.ErrTimeout},
		"explicit wait": {
			cron: "@daily", outage: forever, opts: []client.LockOption{client.WithWait(time.Minute)},
			wantElapsed: time.Minute, want: client.ErrUnavailable,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, f fixture) {
				runner, host := f.Connect(t)
				partition := func() {
					for _, node := range f.Names() {
						f.Net().Partition(host, node)
					}
				}
				if test.busy > 0 {
					overrun, err := f.client.Acquire(t.Context(), jobPath)
					require.NoError(t, err)
					defer f.Clocks().Mono.AfterFunc(test.busy, func() { assert.NoError(t, overrun.Release(t.Context())) }).Stop()
				}
				if test.outage > 0 && test.busy > 0 {
					f.Clocks().Mono.AfterFunc(time.Second, partition)
				} else if test.outage > 0 {
					partition()
				}
				defer f.Clocks().Mono.AfterFunc(test.outage, f.Net().HealAll).Stop()
				start, schedule := f.Clocks().Mono.Now(), once.Schedule{Cron: test.cron, TimeZone: "UTC"}
				ran, err := once.DoScheduled(t.Context(), runner, jobPath, schedule, noopJob, once.WithLock(test.opts...))
				require.ErrorIs(t, err, test.want)
				assert.Equal(t, test.want == nil, ran)
				assert.InDelta(t, test.wantElapsed.Seconds(), f.Clocks().Mono.Since(start).Seconds(), 30)
			})
		})
	}
}

func TestPrune(t *testing.T) {
	withFixture(t, func(t *testing.T, f fixture) {
		const scheduled = 250
		id := func(n int) string { return time.Unix(int64(n)*60, 0).UTC().Format(time.RFC3339) }
		for i := range scheduled {
			f.tryRun(id(i + 1))
		}
		f.tryRun("v1")
		_, err := once.Do(t.Context(), f.client, jobPath+"/below", id(1), noopJob)
		require.NoError(t, err)
		prune := func(o once.PruneOptions, want once.PruneResult) {
			got, err := once.Prune(t.Context(), f.client, jobPath, o)
			require.NoError(t, err)
			assert.Equal(t, want, got)
		}
		_, err = once.Do(t.Context(), f.client, jobPath, id(100), func(context.Context, *client.Grant) error {
			prune(once.PruneOptions{}, once.PruneResult{DeletedRuns: scheduled - 1, KeptRunning: 1, KeptNamed: 1, Floor: id(scheduled)})
			return nil
		}, once.WithRerun())
		require.NoError(t, err)
		assert.False(t, f.tryRun("v1"))
		prune(once.PruneOptions{DeleteNamed: true}, once.PruneResult{DeletedRuns: 2, Floor: id(scheduled)})
		f.assertRejected(once.ErrTooOld, id(scheduled))
		prune(once.PruneOptions{DeleteFloor: true}, once.PruneResult{})
		runs, _, err := once.List(t.Context(), f.client, "/")
		require.NoError(t, err)
		assert.Len(t, runs, 1)
		assert.True(t, f.tryRun(id(scheduled)))
	})
}

func TestJobKeepsItsExclusiveGrant(t *testing.T) {
	withFixture(t, func(t *testing.T, f fixture) {
		_, err := once.Do(t.Context(), f.client, jobPath, "1", func(ctx context.Context, g *client.Grant) error {
			assert.ErrorIs(t, g.Downgrade(ctx), client.ReasonRunActive)
			assert.Equal(t, client.ModeExclusive, g.Mode())
			return nil
		})
		require.NoError(t, err)
	})
}

// Other processes of the same principal use up its request quota, so the grant expires before it is validated.
func TestSuccessIsRecordedOverQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{NodeCount: 1, Latency: time.Millisecond})
		operator, _ := c.Connect(t)
		acl := admin.ACL{
			Rules: []admin.AccessRule{
				{Principal: "operator", Path: "/", Permissions: admin.PermissionAdmin},
				{Principal: "cron", Path: "/cron", Permissions: admin.PermissionAcquire | admin.PermissionRead},
			},
			Quotas: []admin.Quota{{Principal: "cron", Requests: 2}},
		}
		require.NoError(t, admin.New(operator).SetACL(t.Context(), acl, 0, false /* allowLockout */))
		worker, _ := c.ConnectAs(t, "cron")
		loadCtx, stopLoad := context.WithCancel(t.Context())
		var load sync.WaitGroup
		defer load.Wait()
		defer stopLoad()
		_, err := once.Do(t.Context(), worker, jobPath, "1", func(context.Context, *client.Grant) error {
			for range 100 {
				other, _ := c.ConnectAs(t, "cron")
				load.Go(func() {
					for loadCtx.Err() == nil {
						_, _ = other.Value(loadCtx, jobPath)
					}
				})
			}
			<-c.Clocks().Mono.After(2 * time.Second)
			return nil
		}, once.WithLock(client.WithHold(5*time.Second)))
		require.NoError(t, err)
		status, err := once.Get(t.Context(), operator, jobPath, "1")
		require.NoError(t, err)
		assert.True(t, status.Succeeded())
	})
}
