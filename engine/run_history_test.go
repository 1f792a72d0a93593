package engine

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine/authz"
)

// jobFixture runs jobs below /cron. Each run has its own grant.
type jobFixture struct {
	*engineFixture
	sessions   map[string]SessionID
	aclVersion uint64
}

func newJobFixture(t *testing.T, limit func(*Limits)) *jobFixture {
	t.Helper()
	tr := &jobFixture{engineFixture: newEngineFixture(t, limit)}
	tr.sessions = map[string]SessionID{"a": tr.openSessionAs("a"), "b": tr.openSessionAs("b")}
	tr.setQuotas()
	return tr
}

func (f *jobFixture) setQuotas(quotas ...authz.Quota) {
	f.Helper()
	list := authz.ACL{Quotas: quotas, Rules: []authz.Rule{
		{Principal: "p", Path: "/", Permissions: authz.Admin}, {Principal: "*", Path: "/cron", Permissions: authz.Admin},
	}}
	f.requireAccepted(f.apply(&SetACL{Request: f.nextHeader(1), ACL: list, Version: f.aclVersion}))
	f.aclVersion++
}

// runJobWith calls work during a run, and returns the reason if the start was rejected.
func (f *jobFixture) runJobWith(c StartRun, work func()) Reason {
	f.Helper()
	session := f.sessions[c.Principal]
	c.Token = f.apply(&Acquire{Request: f.nextHeader(session), Owner: 1, Path: c.Path, Mode: Exclusive}).(*Granted).Grant.Token
	c.NonceHash = fmt.Sprint(c.Token)
	defer func() {
		f.requireAccepted(f.apply(&Release{Request: f.nextHeader(session), Owner: 1, Path: c.Path, Token: c.Token}))
	}()
	if rejection, ok := f.apply(&c).(*Rejected); ok {
		return rejection.Reason
	}
	work()
	f.requireAccepted(f.apply(&FinishRun{Principal: c.Principal, Path: c.Path, ID: c.ID, NonceHash: c.NonceHash, Outcome: RunSucceeded}))
	return 0
}

func (f *jobFixture) runJob(principal, path, id string) Reason {
	f.Helper()
	return f.runJobWith(StartRun{Principal: principal, Path: path, ID: id}, func() {})
}

func (f *jobFixture) runRecordCount() int {
	_, runs := f.countLimitersAndRuns()
	return runs
}

func TestScheduledJobsKeepRunningAtCapacity(t *testing.T) {
	for name, quota := range map[string]authz.Quota{
		"principal quota": {Principal: "a", Runs: 12}, "namespace quota": {Namespace: "/cron", Runs: 12},
		"cluster limit": {Principal: "b", Runs: 1},
	} {
		t.Run(name, func(t *testing.T) {
			tr := newJobFixture(t, func(l *Limits) { l.Locks = 100 })
			tr.setQuotas(quota)
			require.Zero(t, tr.runJob("a", "/cron/single", runIDAtMinute(1)))
			require.Zero(t, tr.runJob("b", "/cron/foreign", runIDAtMinute(1)))
			require.Zero(t, tr.runJobWith(StartRun{Principal: "a", Path: "/cron/expired", ID: runIDAtMinute(1), RetentionMs: 1}, func() {}))
			tr.applyAt(2*time.Second, &Tick{Term: 1})
			require.Nil(t, tr.View().Unfiltered().Run("/cron/expired", runIDAtMinute(1)))
			for i := 0; tr.runJob("a", "/cron/single", fmt.Sprint("name", i)) == 0; i++ {
				require.Less(t, i, 100)
			}
			records := tr.runRecordCount()
			for minute := 2; minute < 6; minute++ {
				for _, path := range []string{"/cron/single", "/cron/foreign", "/cron/expired"} {
					require.Zero(t, tr.runJob("a", path, runIDAtMinute(minute)), path)
					require.Equal(t, ReasonAlreadyRun, tr.runJob("a", path, runIDAtMinute(minute)), path)
					require.Equal(t, ReasonRunTooOld, tr.runJob("a", path, runIDAtMinute(minute-1)), path)
					require.Equal(t, records, tr.runRecordCount(), path)
					if quota.Principal == "a" {
						require.Equal(t, quota.Runs, tr.byPrincipal["a"].Runs, path)
					}
				}
			}
			require.Equal(t, ReasonAlreadyRun, tr.runJob("a", "/cron/single", "name0"))
			require.NotZero(t, tr.runJob("a", "/cron/new", runIDAtMinute(1)))
		})
	}
}

func TestHistoryShrinksToALoweredQuota(t *testing.T) {
	tr := newJobFixture(t, nil)
	for minute := 10; minute < 30; minute += 2 {
		require.Zero(t, tr.runJob("a", "/cron/job", runIDAtMinute(minute)))
	}
	tr.setQuotas(authz.Quota{Namespace: "/cron", Runs: 3})
	require.Equal(t, ReasonQuota, tr.runJob("a", "/cron/job", runIDAtMinute(9)), "a backfill must not evict later runs")
	require.Zero(t, tr.runJob("a", "/cron/job", runIDAtMinute(11)))
	require.Equal(t, 10, tr.runRecordCount())
	for i, want := range []int{7, 4, 3, 3} {
		require.Zero(t, tr.runJob("a", "/cron/job", runIDAtMinute(30+i)))
		require.Equal(t, want, tr.runRecordCount())
	}
	for minute := range 31 {
		require.Equal(t, ReasonRunTooOld, tr.runJob("a", "/cron/job", runIDAtMinute(minute)), minute)
	}
}

func TestRunFloorSurvivesRunDeletion(t *testing.T) {
	const path = "/cron/job"
	tr := newJobFixture(t, nil)
	for _, minute := range []int{1, 5} {
		require.Zero(t, tr.runJob("a", path, runIDAtMinute(minute)))
	}
	tr.requireAccepted(tr.apply(&DeleteRun{Principal: "a", Path: path, ID: runIDAtMinute(4), Prune: true}))
	require.Zero(t, tr.runJobWith(StartRun{Principal: "a", Path: path, ID: runIDAtMinute(5), Rerun: true}, func() {}))
	require.Zero(t, tr.runJob("a", path, runIDAtMinute(3)))
	for _, minute := range []int{3, 5} {
		require.Equal(t, ReasonRunTooOld, tr.runJob("a", path, runIDAtMinute(1)))
		token := tr.View().Unfiltered().Run(path, runIDAtMinute(minute)).Token
		tr.requireAccepted(tr.apply(&DeleteRun{Principal: "a", Path: path, ID: runIDAtMinute(minute), Token: token}))
	}
	require.Equal(t, ReasonRunTooOld, tr.runJob("a", path, runIDAtMinute(1)))
	require.Zero(t, tr.runJob("a", path, runIDAtMinute(3)))
	require.Equal(t, 1, tr.runRecordCount())
}

func TestPruneIsBoundedAndKeepsARunInProgress(t *testing.T) {
	const path, last = "/cron/job", MaxPrunedRuns + 10
	tr := newJobFixture(t, nil)
	require.Zero(t, tr.runJob("a", path, "name"))
	for minute := 2; minute <= last; minute++ {
		require.Zero(t, tr.runJob("a", path, runIDAtMinute(minute)))
	}
	prune := &DeleteRun{Principal: "a", Path: path, ID: runIDAtMinute(last), Prune: true}
	require.Zero(t, tr.runJobWith(StartRun{Principal: "a", Path: path, ID: runIDAtMinute(1)}, func() {
		for _, want := range []int{11, 2, 2} {
			tr.requireAccepted(tr.apply(prune))
			require.Equal(t, want, tr.runRecordCount())
		}
	}))
	tr.requireAccepted(tr.apply(prune))
	require.Equal(t, runIDAtMinute(last), tr.View().Unfiltered().RunFloor(path))
	for minute := range last + 1 {
		require.Equal(t, ReasonRunTooOld, tr.runJob("a", path, runIDAtMinute(minute)), minute)
	}
	require.Equal(t, ReasonAlreadyRun, tr.runJob("a", path, "name"))
	require.Zero(t, tr.runJob("a", path, runIDAtMinute(last+1)))
}
