package engine

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine/authz"
)

// jobTrial runs jobs below /cron. Each run has its own grant.
type jobTrial struct {
	*trial
	sessions   map[string]SessionID
	aclVersion uint64
}

func newJobTrial(t *testing.T, limit func(*Limits)) *jobTrial {
	t.Helper()
	tr := &jobTrial{trial: newTrial(t, limit)}
	tr.sessions = map[string]SessionID{"a": tr.open("a"), "b": tr.open("b")}
	tr.setQuotas()
	return tr
}

func (tr *jobTrial) setQuotas(quotas ...authz.Quota) {
	tr.Helper()
	list := authz.List{Quotas: quotas, Rules: []authz.Rule{
		{Principal: "p", Path: "/", Permissions: authz.Admin}, {Principal: "*", Path: "/cron", Permissions: authz.Admin},
	}}
	tr.fine(tr.do(&SetACL{Request: tr.request(1), ACL: list, Version: tr.aclVersion}))
	tr.aclVersion++
}

// runWith calls work during a run, and returns the reason if the start was rejected.
func (tr *jobTrial) runWith(c StartRun, work func()) Reason {
	tr.Helper()
	session := tr.sessions[c.Principal]
	c.Token = tr.do(&Acquire{Request: tr.request(session), Owner: 1, Path: c.Path, Mode: Exclusive}).(*Granted).Grant.Token
	c.NonceHash = fmt.Sprint(c.Token)
	defer func() { tr.fine(tr.do(&Release{Request: tr.request(session), Owner: 1, Path: c.Path, Token: c.Token})) }()
	if rejection, ok := tr.do(&c).(*Rejected); ok {
		return rejection.Reason
	}
	work()
	tr.fine(tr.do(&FinishRun{Principal: c.Principal, Path: c.Path, ID: c.ID, NonceHash: c.NonceHash, Outcome: RunSucceeded}))
	return 0
}

func (tr *jobTrial) run(principal, path, id string) Reason {
	tr.Helper()
	return tr.runWith(StartRun{Principal: principal, Path: path, ID: id}, func() {})
}

func (tr *jobTrial) runRecords() int {
	_, runs := tr.recordTotals()
	return runs
}

func TestScheduledJobsKeepRunningAtCapacity(t *testing.T) {
	for name, quota := range map[string]authz.Quota{
		"principal quota": {Principal: "a", Runs: 12}, "namespace quota": {Namespace: "/cron", Runs: 12},
		"cluster limit": {Principal: "b", Runs: 1},
	} {
		t.Run(name, func(t *testing.T) {
			tr := newJobTrial(t, func(l *Limits) { l.Locks = 100 })
			tr.setQuotas(quota)
			require.Zero(t, tr.run("a", "/cron/single", minuteID(1)))
			require.Zero(t, tr.run("b", "/cron/foreign", minuteID(1)))
			require.Zero(t, tr.runWith(StartRun{Principal: "a", Path: "/cron/expired", ID: minuteID(1), RetentionMs: 1}, func() {}))
			tr.at(2*time.Second, &Tick{Term: 1})
			require.Nil(t, tr.View().Unfiltered().Run("/cron/expired", minuteID(1)))
			for i := 0; tr.run("a", "/cron/single", fmt.Sprint("name", i)) == 0; i++ {
				require.Less(t, i, 100)
			}
			records := tr.runRecords()
			for minute := 2; minute < 6; minute++ {
				for _, path := range []string{"/cron/single", "/cron/foreign", "/cron/expired"} {
					require.Zero(t, tr.run("a", path, minuteID(minute)), path)
					require.Equal(t, ReasonAlreadyRun, tr.run("a", path, minuteID(minute)), path)
					require.Equal(t, ReasonRunTooOld, tr.run("a", path, minuteID(minute-1)), path)
					require.Equal(t, records, tr.runRecords(), path)
					if quota.Principal == "a" {
						require.Equal(t, quota.Runs, tr.users["a"].Runs, path)
					}
				}
			}
			require.Equal(t, ReasonAlreadyRun, tr.run("a", "/cron/single", "name0"))
			require.NotZero(t, tr.run("a", "/cron/new", minuteID(1)))
		})
	}
}

func TestHistoryShrinksToALoweredQuota(t *testing.T) {
	tr := newJobTrial(t, nil)
	for minute := 10; minute < 30; minute += 2 {
		require.Zero(t, tr.run("a", "/cron/job", minuteID(minute)))
	}
	tr.setQuotas(authz.Quota{Namespace: "/cron", Runs: 3})
	require.Equal(t, ReasonQuota, tr.run("a", "/cron/job", minuteID(9)), "a backfill must not evict later runs")
	require.Zero(t, tr.run("a", "/cron/job", minuteID(11)))
	require.Equal(t, 10, tr.runRecords())
	for i, want := range []int{7, 4, 3, 3} {
		require.Zero(t, tr.run("a", "/cron/job", minuteID(30+i)))
		require.Equal(t, want, tr.runRecords())
	}
	for minute := range 31 {
		require.Equal(t, ReasonRunTooOld, tr.run("a", "/cron/job", minuteID(minute)), minute)
	}
}

func TestFloorOutlivesTheRunThatStoresIt(t *testing.T) {
	const path = "/cron/job"
	tr := newJobTrial(t, nil)
	for _, minute := range []int{1, 5} {
		require.Zero(t, tr.run("a", path, minuteID(minute)))
	}
	tr.fine(tr.do(&DeleteRun{Principal: "a", Path: path, ID: minuteID(4), Prune: true}))
	require.Zero(t, tr.runWith(StartRun{Principal: "a", Path: path, ID: minuteID(5), Rerun: true}, func() {}))
	require.Zero(t, tr.run("a", path, minuteID(3)))
	for _, minute := range []int{3, 5} {
		require.Equal(t, ReasonRunTooOld, tr.run("a", path, minuteID(1)))
		token := tr.View().Unfiltered().Run(path, minuteID(minute)).Token
		tr.fine(tr.do(&DeleteRun{Principal: "a", Path: path, ID: minuteID(minute), Token: token}))
	}
	require.Equal(t, ReasonRunTooOld, tr.run("a", path, minuteID(1)))
	require.Zero(t, tr.run("a", path, minuteID(3)))
	require.Equal(t, 1, tr.runRecords())
}

func TestPruneIsBoundedAndKeepsARunInProgress(t *testing.T) {
	const path, last = "/cron/job", MaxPrunedRuns + 10
	tr := newJobTrial(t, nil)
	require.Zero(t, tr.run("a", path, "name"))
	for minute := 2; minute <= last; minute++ {
		require.Zero(t, tr.run("a", path, minuteID(minute)))
	}
	prune := &DeleteRun{Principal: "a", Path: path, ID: minuteID(last), Prune: true}
	require.Zero(t, tr.runWith(StartRun{Principal: "a", Path: path, ID: minuteID(1)}, func() {
		for _, want := range []int{11, 2, 2} {
			tr.fine(tr.do(prune))
			require.Equal(t, want, tr.runRecords())
		}
	}))
	tr.fine(tr.do(prune))
	require.Equal(t, minuteID(last), tr.View().Unfiltered().RunFloor(path))
	for minute := range last + 1 {
		require.Equal(t, ReasonRunTooOld, tr.run("a", path, minuteID(minute)), minute)
	}
	require.Equal(t, ReasonAlreadyRun, tr.run("a", path, "name"))
	require.Zero(t, tr.run("a", path, minuteID(last+1)))
}
