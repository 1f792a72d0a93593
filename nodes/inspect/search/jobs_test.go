package search

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
)

// newRecordFixture returns an engine in which root may do anything, and ann may read /a.
func newRecordFixture(t *testing.T) *engineFixture {
	t.Helper()
	f := newFixture()
	f.openSession("root", "")
	require.IsType(t, &engine.Done{}, f.applyCommand(&engine.SetACL{Request: f.nextRequest(1), ACL: authz.ACL{Rules: []authz.Rule{
		{Principal: "root", Path: "/", Permissions: authz.Admin | authz.Acquire}, {Principal: "ann", Path: "/a", Permissions: authz.Read},
	}}}))
	return f
}

type plannedRun struct {
	id    string
	state engine.RunState
}

// runJob performs the runs in order under one grant, and returns its token.
func (f *engineFixture) runJob(t *testing.T, path string, runs ...plannedRun) uint64 {
	t.Helper()
	granted := f.applyCommand(&engine.Acquire{Request: f.nextRequest(1), Owner: 1, Path: path, Mode: engine.Exclusive})
	require.IsType(t, &engine.Granted{}, granted)
	token := granted.(*engine.Granted).Grant.Token
	for _, r := range runs {
		nonce := fmt.Sprint(f.Index())
		require.IsType(t, &engine.RunStarted{}, f.applyCommand(&engine.StartRun{
			Principal: "root", Path: path, ID: r.id, Token: token, NonceHash: nonce, Retry: true,
			StartTime: time.Unix(int64(f.Index()), 0).UTC().Format(time.RFC3339),
		}))
		if r.state == engine.RunRunning {
			return uint64(token)
		}
		if r.state != engine.RunUnfinished {
			f.applyCommand(&engine.FinishRun{Principal: "root", Path: path, ID: r.id, NonceHash: nonce, Outcome: r.state})
		}
	}
	f.applyCommand(&engine.Release{Request: f.nextRequest(1), Owner: 1, Path: path, Token: token})
	return uint64(token)
}

func TestJobsAreListedByLastOutcomeWithFailuresFirst(t *testing.T) {
	f := newRecordFixture(t)
	f.runJob(t, "/a/fixed", plannedRun{"v9", engine.RunFailed})
	f.runJob(t, "/a/fixed", plannedRun{"v10", engine.RunSucceeded}) // its ID sorts first
	f.runJob(t, "/a/new", plannedRun{"1", engine.RunRunning})
	f.runJob(t, "/a/one-grant", plannedRun{"b", engine.RunSucceeded}, plannedRun{"a", engine.RunFailed})
	f.runJob(t, "/b/Busy", plannedRun{"1", engine.RunFailed}, plannedRun{"2", engine.RunRunning})
	f.runJob(t, "/b/crashed", plannedRun{"1", engine.RunUnfinished})
	const (
		oneGrant, busy, crashed = "/a/one-grant last=a active= 1/2", "/b/Busy last=1 active=2 1/2", "/b/crashed last=1 active= 1/1"
		fixed, fresh            = "/a/fixed last=v10 active= 1/2", "/a/new last= active=1 0/1"
	)
	for name, c := range map[string]struct {
		principal      string
		request        *lockstepv1.ListJobs
		want           []string
		total, failing int
	}{
		"first page":      {"root", &lockstepv1.ListJobs{}, []string{oneGrant, busy, crashed}, 5, 3},
		"second page":     {"root", &lockstepv1.ListJobs{Skip: 3}, []string{fixed, fresh}, 5, 3},
		"search":          {"root", &lockstepv1.ListJobs{Search: "busy"}, []string{busy}, 1, 1},
		"unreadable jobs": {"ann", &lockstepv1.ListJobs{}, []string{oneGrant, fixed, fresh}, 3, 1},
	} {
		t.Run(name, func(t *testing.T) {
			page, failing := f.newSearcher(c.principal).SearchJobs("/", c.request, 3)
			var got []string
			for _, j := range page.Items {
				got = append(got, fmt.Sprintf("%s last=%s active=%s %d/%d", j.Path, j.LastRun.ID, j.ActiveRun.ID, j.FailedRuns, j.TotalRuns))
			}
			require.Equal(t, c.want, got)
			require.Equal(t, []int{c.total, c.failing}, []int{page.TotalMatches, failing})
		})
	}
}

func TestRunsAreFoundByPathAndToken(t *testing.T) {
	f := newRecordFixture(t)
	backfill := f.runJob(t, "/a",
		plannedRun{"z", engine.RunSucceeded}, plannedRun{"y", engine.RunFailed}, plannedRun{"x", engine.RunSucceeded})
	f.runJob(t, "/a", plannedRun{"w", engine.RunSucceeded})
	f.runJob(t, "/a/child/job", plannedRun{"child", engine.RunFailed})
	hidden := f.runJob(t, "/b", plannedRun{"hidden", engine.RunFailed})
	paths := []string{"/a", "/b", "/a/child", "/a"}
	for name, c := range map[string]struct {
		request *lockstepv1.SearchRuns
		want    []string
	}{
		"newest first":               {&lockstepv1.SearchRuns{Paths: paths}, []string{"w", "x", "y", "z"}},
		"later page":                 {&lockstepv1.SearchRuns{Paths: paths, Skip: 3}, []string{"z"}},
		"a grant's failure is first": {&lockstepv1.SearchRuns{Paths: paths, Tokens: []uint64{hidden, backfill}}, []string{"y", "x", "z"}},
		"grant without a run":        {&lockstepv1.SearchRuns{Paths: paths, Tokens: []uint64{hidden + 1}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			page, jobPaths := f.newSearcher("ann").SearchRuns(c.request, 10)
			var got []string
			for _, r := range page.Items {
				got = append(got, r.ID)
			}
			require.Equal(t, c.want, got)
			require.Equal(t, []string{"/a"}, jobPaths)
		})
	}
}

func TestLimitersAreSummarizedByPathAndPeriod(t *testing.T) {
	f := newRecordFixture(t)
	take := func(path, key string, period time.Duration, cost uint64) {
		require.IsType(t, &engine.RateDecision{}, f.applyCommand(&engine.TakePermits{
			Principal: "root", RequestHash: f.newSecretHash(), Wait: engine.WaitForever,
			Limits: []engine.RateLimit{{Path: path, Key: key, Rate: 60, Period: period, Burst: 60, Cost: cost}},
		}))
	}
	take("/a", "1", time.Minute, 20)
	take("/a", "2", time.Minute, 50)
	take("/a", "2", time.Minute, 50) // waits
	take("/a", "3", time.Minute, 30)
	take("/a", "", time.Hour, 5)
	take("/a/child", "", time.Minute, 9)
	take("/b", "", time.Minute, 9)
	list := func(principal, prefix string, m *lockstepv1.ListLimiters) (got []string) {
		for _, l := range f.newSearcher(principal).SearchLimiters(prefix, m, 10).Items {
			got = append(got, fmt.Sprintf("%s %dms buckets=%d used=%d waiters=%d",
				l.Path, l.PeriodMs, l.Buckets, l.BusiestBucket.PermitsInUse(), l.Waiters))
		}
		return got
	}
	const hourly = "/a 3600000ms buckets=1 used=5 waiters=0"
	require.Equal(t, []string{hourly, "/a 60000ms buckets=3 used=50 waiters=1", "/a/child 60000ms buckets=1 used=9 waiters=0"},
		list("ann", "/", &lockstepv1.ListLimiters{}))
	require.Equal(t, []string{"/b 60000ms buckets=1 used=9 waiters=0"}, list("root", "/", &lockstepv1.ListLimiters{Search: "B"}))

	f.now += engine.LogTime(15 * time.Second) // without a log entry: the buckets refill, and the waiter has stopped polling
	require.Equal(t, []string{hourly, "/a 60000ms buckets=3 used=35 waiters=0"}, list("root", "/a", &lockstepv1.ListLimiters{Exact: true}))
}

func TestExhaustedBucketIsNotHiddenByKeyWithHigherRate(t *testing.T) {
	f := newRecordFixture(t)
	for _, limit := range []engine.RateLimit{
		{Path: "/a", Key: "1", Rate: 500, Period: time.Hour, Burst: 500, Cost: 6},
		{Path: "/a", Key: "2", Rate: 5, Period: time.Hour, Burst: 5, Cost: 5},
	} {
		require.IsType(t, &engine.RateDecision{}, f.applyCommand(&engine.TakePermits{
			Principal: "root", RequestHash: f.newSecretHash(), Limits: []engine.RateLimit{limit},
		}))
	}
	busiest := f.newSearcher("ann").SearchLimiters("/", &lockstepv1.ListLimiters{}, 10).Items[0].BusiestBucket
	require.EqualValues(t, 5, busiest.Rate)
	require.EqualValues(t, 5, busiest.PermitsInUse())
}
