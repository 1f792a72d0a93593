//go:build unix

package conformance

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client/once"
	"lockstep/client/ratelimit"
	"lockstep/e2e/harness"
	"lockstep/internal/localcluster"
	"lockstep/internal/testenv"
)

func TestValuesAreFenced(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		version := c.MustCall("set /a/b value=one if_version=0")
		c.StartCall("set /a/b value=two if_version=0").Expect("error ValueChanged")
		c.MustCall("set /a/b value=two if_version=%s", version)
		require.Equal(s, "two", c.MustCall("get /a/b"))
		require.Empty(s, c.MustCall("get /a"))
		holder := c.MustAcquire("lock /a")
		c.StartCall("set /a value=other").Expect("error NotAcquired")
		holder.StartFollowUpCall("write value=mine").Expect("ok")
		holder.Release()
		holder.StartFollowUpCall("write value=late").Expect("error LockLost")
		require.Equal(s, "mine", c.MustCall("get /a"))
	})
}

func TestForbiddenValueIsAnError(t *testing.T) {
	runScenario(t, func(s *scenario) {
		dir := s.TempDir()
		harness.MustRunLockstepd(s.T, "certs", "client", "web", "--ca-dir", s.cluster.FileLayout().CADir(), "--dir", dir)
		s.setValue("/deploy", "closed")
		s.mustRunCLI("acl allow " + localcluster.ClientPrincipal + " / admin")
		s.mustRunCLI("acl allow web /deploy/web admin")
		c := s.openColdClient("", "LOCKSTEP_CA="+dir+"/ca.pem", "LOCKSTEP_CERT="+dir+"/client.pem", "LOCKSTEP_KEY="+dir+"/client-key.pem")
		require.Empty(s, c.MustCall("get /deploy/web"))
		c.StartCall("get /deploy").Expect("error Denied")
		c.StartCall("observe /deploy").Expect("error Denied")
	})
}

func TestElection(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		leaders := c.StartCall("observe /leader")
		expectLeaders(leaders, "none")
		first, second := c.MustAcquire("elect /leader name=a"), c.StartCall("elect /leader name=b")
		s.awaitWaiters("/leader", 1)
		expectLeaders(leaders, "a")
		first.Release()
		second.WaitHeld().Release()
		expectLeaders(leaders, "none", "b", "none")
	})
}

func TestJobRunsOnce(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		job, duplicate := c.MustAcquire("once /job run=a"), c.StartCall("once /job run=a")
		s.awaitWaiters("/job", 1)
		job.StartFollowUpCall("write value=progress").Expect("ok")
		job.Release()
		duplicate.Expect("ok 0")
		require.Equal(s, "progress", c.MustCall("get /job"))

		failing := c.MustAcquire("once /job run=b fail")
		require.Equal(s, "0", c.MustCall("once /job run=a"), "a skip needs no lock")
		c.StartCall("delete /job run=b").Expect("error Rejected run_active")
		failing.StartFollowUpCall("release")
		failing.Expect("error Rejected")
		c.StartCall("once /job run=b").Expect("error RunRejected failed")
		c.MustAcquire("once /job run=b retry").Release()
		require.Equal(s, "0", c.MustCall("once /job run=b retry"))
		c.MustAcquire("once /job run=b rerun").Release()
		require.Equal(s, "/job,a,succeeded,1 /job,b,succeeded,3", c.MustCall("runs /"))

		require.Equal(s, "1", c.MustCall("delete /job run=a"))
		require.Equal(s, "0", c.MustCall("delete /job run=a"))
		c.MustAcquire("once /job run=a").Release()
	})
}

// An interrupted job must not be recorded as successful even if it returns normally, because it may
// have skipped some of its work.
func TestInterruptedJobDoesNotSucceed(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		job := c.MustAcquire("once /job run=a")
		s.mustRunCLI("release /job --force --now")
		harness.Eventually(s.T, "the loss",
			func() bool { return strings.HasPrefix(job.StartFollowUpCall("check").NextEvent(), "error LockLost") })
		job.ReleaseExpectingLoss()
		c.StartCall("once /job run=a").Expect("error RunRejected unfinished")
		c.MustAcquire("once /job run=a retry").Release()
	})
}

// The job ends before the client hears about the forced release, and another holder may already have run.
func TestJobDoesNotSucceedAfterUnnoticedForcedRelease(t *testing.T) {
	runScenario(t, func(s *scenario) {
		proxy, c := s.openProxiedClient("")
		job := c.MustAcquire("once /job run=a")
		jobEndedCh := make(chan struct{})
		markJobEnded := sync.OnceFunc(func() { close(jobEndedCh) })
		proxy.SetFilter(func(m *harness.Message) bool {
			if m.IsRequest && m.Has("validate", "finishRun") {
				markJobEnded()
			}
			return m.IsRequest || !m.Has("sessionEvents") || m.DelayUntil(jobEndedCh)
		})
		s.mustRunCLI("release /job --force --now")
		job.StartFollowUpCall("release")
		require.Regexp(s, "^error LockLost", job.NextEvent(), "the run was reported as successful")
		require.Equal(s, "/job,a,unfinished,1", c.MustCall("runs /job"))
	})
}

// A principal that is over its request quota can record an outcome, but cannot validate a grant.
func TestJobSucceedsIfValidationOutlastsGrant(t *testing.T) {
	testJobSucceedsWithoutValidation(t, "ttl=5 timeout=10")
}

func TestJobSucceedsIfValidationOutlastsRequestTimeout(t *testing.T) {
	testJobSucceedsWithoutValidation(t, "ttl=15 timeout=5")
}

func testJobSucceedsWithoutValidation(t *testing.T, options string) {
	t.Helper()
	runScenario(t, func(s *scenario) {
		proxy, c := s.openProxiedClient(options)
		proxy.SetFilter(func(m *harness.Message) bool { return !m.IsRequest || !m.Has("validate") })
		c.MustAcquire("once /job run=a").StartFollowUpCall("release")
		require.Eventually(s, func() bool {
			status, err := once.Get(s.Context(), s.observerClient, "/job", "a")
			return err == nil && status.Succeeded()
		}, 40*time.Second, 100*time.Millisecond, "the run was not recorded as successful")
	})
}

func TestScheduledJob(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		scheduled := time.Now().UTC().Truncate(time.Hour).Add(-150 * time.Minute) // on the hour in Kolkata
		id, late := scheduled.Format(time.RFC3339), scheduled.Add(50*time.Minute).Format("2006-01-02T15:04:05-07:00")
		job := c.MustAcquire("once /job cron=@hourly time_zone=Asia/Kolkata start=%s fail", late)
		job.StartFollowUpCall("release")
		require.Contains(s, job.Expect("error Rejected"), "run "+id+" fails")
		c.StartCall("once /job run=%s", id).Expect("error RunRejected failed")

		c.MustAcquire("once /job run=%s retry retention=0.001", id).Release()
		harness.Eventually(s.T, "the end of the retention", func() bool { return c.MustCall("runs /job") == "" })
		c.StartCall("once /job run=%s", id).Expect("error RunRejected run_too_old")
		c.MustAcquire("once /job cron=@hourly time_zone=UTC").Release()
		for _, invalid := range []string{
			"cron=@never time_zone=UTC", "cron=@daily time_zone=Mars", "cron=@daily time_zone=UTC start=2001-01-01T00:00:00+00:00",
		} {
			c.StartCall("once /job %s", invalid).Expect("error Rejected invalid")
		}
	})
}

func TestScheduledJobWaitsUntilTheNextScheduledTime(t *testing.T) {
	testenv.SkipIfShort(t, "waits for the next minute")
	runScenario(t, func(s *scenario) {
		n := s.newFaultyNetwork()
		c, connected := s.openClient("timeout=2", n.clientEnv...), s.openClient("")
		connected.MustAcquire("lock /busy")
		const margin = 20 * time.Second
		if next := time.Now().Add(margin).Truncate(time.Minute); next.After(time.Now()) {
			time.Sleep(time.Until(next))
		}
		start := time.Now().UTC().Truncate(time.Minute)
		const minutely = "cron=*_*_*_*_* time_zone=UTC"
		n.partition()
		nightly, stale := c.StartCall("once /nightly cron=@yearly time_zone=UTC"), c.StartCall("once /stale %s", minutely)
		overrun := connected.StartCall("once /busy %s", minutely)
		time.Sleep(time.Until(start.Add(time.Minute)) - time.Second)
		overrun.RequirePending()
		overrun.Expect("error NotAcquired")
		n.heal()
		n.resetConnections()
		nightly.WaitHeld().Release()
		stale.Expect("error NotAcquired")
		require.Empty(s, c.MustCall("runs /stale"))
	})
}

func TestScheduledJobRetriesLockLostBeforeStart(t *testing.T) {
	runScenario(t, func(s *scenario) {
		n := s.newFaultyNetwork()
		c, holder := s.openClient("ttl=15", n.clientEnv...), s.openClient("").MustAcquire("lock /job")
		job := c.StartCall("once /job cron=@yearly time_zone=UTC")
		s.awaitWaiters("/job", 1)
		n.delayRequests() // the client receives its grant, but cannot record the start
		holder.Release()
		time.Sleep(500 * time.Millisecond)
		s.mustRunCLI("release /job --force --now")
		n.heal()
		job.WaitHeld().Release()
	})
}

func TestLateScheduledJobSkipIsLogged(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		scheduled := time.Now().UTC().Truncate(time.Hour).Add(-time.Hour)
		c.MustAcquire("once /job run=%s", scheduled.Format(time.RFC3339)).Release()
		for _, delay := range []time.Duration{time.Minute, 30 * time.Minute} {
			require.Equal(s, "0", c.MustCall("once /job cron=@hourly time_zone=UTC start=%s",
				scheduled.Add(delay).Format("2006-01-02T15:04:05-07:00")))
		}
		harness.Eventually(s.T, "a warning", func() bool { return strings.Contains(c.LogOutput(), "started 30m0s after") })
		require.NotContains(s, c.LogOutput(), "started 1m0s after")
	})
}

// hourlyRateLimitArgs is a rate limit that refills too slowly to affect a test.
const hourlyRateLimitArgs = "rate=1 period=3600"

// takeHourlyPermit returns the result of `take`, with the retry time in whole hours.
func (c Client) takeHourlyPermit(request string) string {
	c.t.Helper()
	return c.runHourlyLimiterOp("take cost=1", request)
}

func (c Client) runHourlyLimiterOp(operation, request string) string {
	c.t.Helper()
	words := strings.Fields(c.MustCall("%s %s %s", operation, hourlyRateLimitArgs, request))
	seconds, err := strconv.ParseFloat(words[2], 64)
	require.NoError(c.t, err)
	return fmt.Sprintf("allowed=%s remaining=%s retry=%vh", words[0], words[1], math.Round(seconds/3600))
}

func TestRateLimit(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		for _, step := range []struct{ request, want string }{
			{"/a burst=3 cost=2", "allowed=1 remaining=1 retry=0h"},
			{"/a burst=3 cost=3 wait=600", "allowed=0 remaining=1 retry=2h"},
			{"/a burst=3 cost=3 key=../ü", "allowed=1 remaining=0 retry=0h"},
			{"/b /a burst=3 cost=2", "allowed=0 remaining=1 retry=1h"},
			{"/b /a burst=3", "allowed=1 remaining=0 retry=0h"},
		} {
			require.Equal(s, step.want, c.takeHourlyPermit(step.request), step.request)
		}
		require.Equal(s, "allowed=1 remaining=3 retry=0h", c.takeHourlyPermit("/b burst=5"))
		c.MustCall("reset /a key=../ü %s", hourlyRateLimitArgs)
		require.Equal(s, "1", c.MustCall("allow /a key=../ü %s", hourlyRateLimitArgs))
		require.Equal(s, "0", c.MustCall("allow /a %s", hourlyRateLimitArgs))
		c.StartCall("wait /a wait=600 %s", hourlyRateLimitArgs).Expect("error NotAcquired rate_limited")
		for _, invalid := range []string{"cost=0", "cost=2", "rate=0", "period=0", "burst=0", "/c"} {
			c.StartCall("take /c cost=1 %s %s", hourlyRateLimitArgs, invalid).Expect("error Rejected")
		}
		for range 3 {
			c.MustCall("wait /c rate=1 period=0.1")
		}
		require.Empty(s, s.listHolders("/"))
	})
}

func TestRateLimitPeekUsesNoPermit(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		require.Equal(s, "allowed=1 remaining=2 retry=0h", c.runHourlyLimiterOp("peek", "/a burst=2 key=ü"))
		require.NotContains(s, s.mustRunCLI("acl orphans -o json"), "rate limiter")
		for _, want := range []string{"allowed=1 remaining=1 retry=0h", "allowed=0 remaining=0 retry=1h"} {
			require.Equal(s, "1", c.MustCall("allow /a burst=2 key=ü %s", hourlyRateLimitArgs))
			require.Equal(s, want, c.runHourlyLimiterOp("peek", "/a burst=2 key=ü"))
		}
		require.Regexp(s, `/a +0 of 2 +\S+`, s.mustRunCLI("limiter /a --rate 1 --period 1h --burst 2 --key ü"))
		require.Contains(s, s.mustRunCLI("limiter /a --rate 5 --period 1h -o json"), `"remaining": 5`)
	})
}

func TestRateLimitPeriodsAreIndependent(t *testing.T) {
	runScenario(t, func(s *scenario) {
		const fast = "rate=1000 period=0.0015"
		c := s.openClient("")
		c.MustCall("wait /a %s", hourlyRateLimitArgs)
		waiter := c.StartCall("wait /a %s", hourlyRateLimitArgs)
		c.awaitLimiterWaiters("/a", 1)
		c.MustCall("wait /a %s", fast)
		c.MustCall("reset /a %s", fast)
		require.Equal(s, "allowed=0 remaining=0 retry=2h", c.takeHourlyPermit("/a"))
		waiter.RequirePending()
	})
}

func TestRateLimitWaitersAreServedInOrder(t *testing.T) {
	testenv.SkipIfShort(t, "waits for a poll")
	runScenario(t, func(s *scenario) {
		c := s.openClient("timeout=4") // shorter than the pause between polls
		c.MustCall("wait /a %s", hourlyRateLimitArgs)
		waiters := make([]*DriverCall, 20)
		for i := range waiters {
			waiters[i] = c.StartCall("wait /a %s", hourlyRateLimitArgs)
			c.MustCall("sync")
		}
		c.awaitLimiterWaiters("/a", len(waiters))
		waiters[0].StartFollowUpCall("cancel")
		waiters[0].Expect("error Canceled")
		c.MustCall("reset /a %s", hourlyRateLimitArgs)
		waiters[1].Expect("ok")
		c.MustCall("close")
		for _, w := range waiters[2:] {
			w.Expect("error Closed")
		}
	})
}

func TestLongRateLimitKeys(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		for _, key := range []string{strings.Repeat("ü", 512), strings.Repeat("ü", 513), strings.Repeat("\x01", 12_000), "lockstep-sha256:a"} {
			require.Equal(s, "1", c.MustCall("allow /a key=%s %s", key, hourlyRateLimitArgs))
			allowed, err := ratelimit.New(s.observerClient, "/a", 1, time.Hour).ForKey(key).Allow(s.Context(), 1)
			require.NoError(s, err)
			require.False(s, allowed, "all clients use the same bucket")
		}
	})
}

func TestCanceledRateLimitWaitIsWithdrawn(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		c.MustCall("wait /a %s", hourlyRateLimitArgs)
		for range 3 { // a slow attempt cannot tell a withdrawal from an expiry, which takes 8 s
			began, waiter := time.Now(), c.StartCall("wait /a %s", hourlyRateLimitArgs)
			c.awaitLimiterWaiters("/a", 1)
			waiter.StartFollowUpCall("cancel")
			waiter.Expect("error Canceled")
			c.awaitLimiterWaiters("/a", 0)
			if time.Since(began) < 7*time.Second {
				return
			}
		}
		s.Fatal("the canceled waiter kept its place")
	})
}

func TestExcessRateLimitWaitersQueueInClient(t *testing.T) {
	testenv.SkipIfShort(t, "starts many calls")
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		c.MustCall("wait /a %s", hourlyRateLimitArgs)
		first := c.StartCall("wait /a %s", hourlyRateLimitArgs)
		c.awaitLimiterWaiters("/a", 1)
		for range 999 {
			c.StartCall("wait /a %s", hourlyRateLimitArgs)
		}
		c.awaitLimiterWaiters("/a", 1000)
		canceled, excess := c.StartCall("wait /a %s", hourlyRateLimitArgs), c.StartCall("wait /a %s", hourlyRateLimitArgs)
		c.MustCall("wait /a key=other %s", hourlyRateLimitArgs)
		canceled.StartFollowUpCall("cancel")
		canceled.Expect("error Canceled")
		require.Contains(s, c.takeHourlyPermit("/a"), "retry=1001h")
		c.MustCall("reset /a %s", hourlyRateLimitArgs)
		first.Expect("ok")
		c.awaitLimiterWaiters("/a", 1000)
		last := c.StartCall("wait /a %s", hourlyRateLimitArgs)
		c.MustCall("sync")
		c.MustCall("close")
		excess.Expect("error Closed")
		last.Expect("error Closed")
	})
}

// awaitLimiterWaiters waits until an exhausted limiter has n waiters.
func (c Client) awaitLimiterWaiters(path string, n int) {
	c.t.Helper()
	harness.Eventually(c.t, fmt.Sprint(n, " waiters"), func() bool {
		return strings.HasSuffix(c.takeHourlyPermit(path), fmt.Sprintf("retry=%dh", n+1))
	})
}
