//go:build unix

package conformance

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client/ratelimit"
	"lockstep/e2e/harness"
	"lockstep/internal/localcluster"
	"lockstep/internal/testenv"
)

func TestValuesAreFenced(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		version := c.Do("set /a/b value=one if_version=0")
		c.Start("set /a/b value=two if_version=0").Expect("error ValueChanged")
		c.Do("set /a/b value=two if_version=%s", version)
		require.Equal(s, "two", c.Do("get /a/b"))
		require.Empty(s, c.Do("get /a"))
		holder := c.Hold("lock /a")
		c.Start("set /a value=other").Expect("error NotAcquired")
		holder.Send("write value=mine").Expect("ok")
		holder.Release()
		holder.Send("write value=late").Expect("error LockLost")
		require.Equal(s, "mine", c.Do("get /a"))
	})
}

func TestForbiddenValueIsAnError(t *testing.T) {
	run(t, func(s *scenario) {
		dir := s.TempDir()
		harness.MustLockstepd(s.T, "certs", "client", "web", "--ca-dir", s.cluster.Layout().CADir(), "--dir", dir)
		s.set("/deploy", "closed")
		s.cli("acl allow " + localcluster.ClientPrincipal + " / admin")
		s.cli("acl allow web /deploy/web admin")
		c := s.openCold("", "LOCKSTEP_CA="+dir+"/ca.pem", "LOCKSTEP_CERT="+dir+"/client.pem", "LOCKSTEP_KEY="+dir+"/client-key.pem")
		require.Empty(s, c.Do("get /deploy/web"))
		c.Start("get /deploy").Expect("error Denied")
		c.Start("observe /deploy").Expect("error Denied")
	})
}

func TestElection(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		leaders := c.Start("observe /leader")
		leaders.Expect("leader none")
		first, second := c.Hold("elect /leader name=a"), c.Start("elect /leader name=b")
		s.awaitWaiters("/leader", 1)
		first.Release()
		second.Held().Release()
		for _, name := range []string{"a", "none", "b", "none"} {
			leaders.Expect("leader " + name)
		}
	})
}

func TestJobRunsOnce(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		job, duplicate := c.Hold("once /job run=a"), c.Start("once /job run=a")
		s.awaitWaiters("/job", 1)
		job.Send("write value=progress").Expect("ok")
		job.Release()
		duplicate.Expect("ok 0")
		require.Equal(s, "progress", c.Do("get /job"))

		failing := c.Hold("once /job run=b fail")
		require.Equal(s, "0", c.Do("once /job run=a"), "a skip needs no lock")
		c.Start("delete /job run=b").Expect("error Rejected run_active")
		failing.Send("release")
		failing.Expect("error Rejected")
		c.Start("once /job run=b").Expect("error RunRejected failed")
		c.Hold("once /job run=b retry").Release()
		require.Equal(s, "0", c.Do("once /job run=b retry"))
		c.Hold("once /job run=b rerun").Release()
		require.Equal(s, "/job,a,succeeded,1 /job,b,succeeded,3", c.Do("runs /"))

		require.Equal(s, "1", c.Do("delete /job run=a"))
		require.Equal(s, "0", c.Do("delete /job run=a"))
		c.Hold("once /job run=a").Release()
	})
}

// An interrupted job must not be recorded as successful even if it returns normally, because it may
// have skipped some of its work.
func TestInterruptedJobDoesNotSucceed(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		job := c.Hold("once /job run=a")
		s.cli("release /job --force --now")
		harness.Eventually(s.T, "the loss", func() bool { return strings.HasPrefix(job.Send("check").Next(), "error LockLost") })
		job.ReleaseLost()
		c.Start("once /job run=a").Expect("error RunRejected unfinished")
		c.Hold("once /job run=a retry").Release()
	})
}

func TestScheduledJob(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		scheduled := time.Now().UTC().Truncate(time.Hour).Add(-150 * time.Minute) // on the hour in Kolkata
		id, late := scheduled.Format(time.RFC3339), scheduled.Add(50*time.Minute).Format("2006-01-02T15:04:05-07:00")
		job := c.Hold("once /job cron=@hourly time_zone=Asia/Kolkata start=%s fail", late)
		job.Send("release")
		require.Contains(s, job.Expect("error Rejected"), "run "+id+" fails")
		c.Start("once /job run=%s", id).Expect("error RunRejected failed")

		c.Hold("once /job run=%s retry retention=0.001", id).Release()
		harness.Eventually(s.T, "the end of the retention", func() bool { return c.Do("runs /job") == "" })
		c.Start("once /job run=%s", id).Expect("error RunRejected run_too_old")
		c.Hold("once /job cron=@hourly time_zone=UTC").Release()
		for _, invalid := range []string{
			"cron=@never time_zone=UTC", "cron=@daily time_zone=Mars", "cron=@daily time_zone=UTC start=2001-01-01T00:00:00+00:00",
		} {
			c.Start("once /job %s", invalid).Expect("error Rejected invalid")
		}
	})
}

func TestScheduledJobWaitsUntilTheNextScheduledTime(t *testing.T) {
	testenv.SkipIfShort(t, "waits for the next minute")
	run(t, func(s *scenario) {
		n := s.newNetwork()
		c, connected := s.open("timeout=2", n.env...), s.open("")
		connected.Hold("lock /busy")
		const margin = 20 * time.Second
		if next := time.Now().Add(margin).Truncate(time.Minute); next.After(time.Now()) {
			time.Sleep(time.Until(next))
		}
		start := time.Now().UTC().Truncate(time.Minute)
		const minutely = "cron=*_*_*_*_* time_zone=UTC"
		n.partition()
		nightly, stale := c.Start("once /nightly cron=@yearly time_zone=UTC"), c.Start("once /stale %s", minutely)
		overrun := connected.Start("once /busy %s", minutely)
		time.Sleep(time.Until(start.Add(time.Minute)) - time.Second)
		overrun.Pending()
		overrun.Expect("error NotAcquired")
		n.heal()
		n.reset()
		nightly.Held().Release()
		stale.Expect("error NotAcquired")
		require.Empty(s, c.Do("runs /stale"))
	})
}

func TestScheduledJobSurvivesALossBeforeItStarts(t *testing.T) {
	run(t, func(s *scenario) {
		n := s.newNetwork()
		c, holder := s.open("ttl=15", n.env...), s.open("").Hold("lock /job")
		job := c.Start("once /job cron=@yearly time_zone=UTC")
		s.awaitWaiters("/job", 1)
		n.delayRequests() // the client receives its grant, but cannot record the start
		holder.Release()
		time.Sleep(500 * time.Millisecond)
		s.cli("release /job --force --now")
		n.heal()
		job.Held().Release()
	})
}

func TestLateSkipIsLogged(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		scheduled := time.Now().UTC().Truncate(time.Hour).Add(-time.Hour)
		c.Hold("once /job run=%s", scheduled.Format(time.RFC3339)).Release()
		for _, delay := range []time.Duration{time.Minute, 30 * time.Minute} {
			require.Equal(s, "0", c.Do("once /job cron=@hourly time_zone=UTC start=%s", scheduled.Add(delay).Format("2006-01-02T15:04:05-07:00")))
		}
		harness.Eventually(s.T, "a warning", func() bool { return strings.Contains(c.Log(), "started 30m0s after") })
		require.NotContains(s, c.Log(), "started 1m0s after")
	})
}

// hourly is a rate limit that refills too slowly to affect a test.
const hourly = "rate=1 period=3600"

// takeHourly returns the result of `take`, with the retry time in whole hours.
func (c Client) takeHourly(request string) string {
	c.t.Helper()
	return c.doHourly("take cost=1", request)
}

func (c Client) doHourly(operation, request string) string {
	c.t.Helper()
	words := strings.Fields(c.Do("%s %s %s", operation, hourly, request))
	seconds, err := strconv.ParseFloat(words[2], 64)
	require.NoError(c.t, err)
	return fmt.Sprintf("allowed=%s remaining=%s retry=%vh", words[0], words[1], math.Round(seconds/3600))
}

func TestRateLimit(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		for _, step := range []struct{ request, want string }{
			{"/a burst=3 cost=2", "allowed=1 remaining=1 retry=0h"},
			{"/a burst=3 cost=3 wait=600", "allowed=0 remaining=1 retry=2h"},
			{"/a burst=3 cost=3 key=../ü", "allowed=1 remaining=0 retry=0h"},
			{"/b /a burst=3 cost=2", "allowed=0 remaining=1 retry=1h"},
			{"/b /a burst=3", "allowed=1 remaining=0 retry=0h"},
			{"/b burst=5", "allowed=1 remaining=3 retry=0h"},
		} {
			require.Equal(s, step.want, c.takeHourly(step.request), step.request)
		}
		c.Do("reset /a key=../ü %s", hourly)
		require.Equal(s, "1", c.Do("allow /a key=../ü %s", hourly))
		require.Equal(s, "0", c.Do("allow /a %s", hourly))
		c.Start("wait /a wait=600 %s", hourly).Expect("error NotAcquired rate_limited")
		for _, invalid := range []string{"cost=0", "cost=2", "rate=0", "period=0", "burst=0", "/c"} {
			c.Start("take /c cost=1 %s %s", hourly, invalid).Expect("error Rejected")
		}
		for range 3 {
			c.Do("wait /c rate=1 period=0.1")
		}
		require.Empty(s, s.holders("/"))
	})
}

func TestPeekUsesNoPermit(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		require.Equal(s, "allowed=1 remaining=2 retry=0h", c.doHourly("peek", "/a burst=2 key=ü"))
		require.NotContains(s, s.cli("acl leftovers -o json"), "rate limiter")
		for _, want := range []string{"allowed=1 remaining=1 retry=0h", "allowed=0 remaining=0 retry=1h"} {
			require.Equal(s, "1", c.Do("allow /a burst=2 key=ü %s", hourly))
			require.Equal(s, want, c.doHourly("peek", "/a burst=2 key=ü"))
		}
		require.Regexp(s, `/a +0 of 2 +\S+`, s.cli("limiter /a --rate 1 --period 1h --burst 2 --key ü"))
		require.Contains(s, s.cli("limiter /a --rate 5 --period 1h -o json"), `"remaining": 5`)
	})
}

func TestRateLimitPeriodsAreIndependent(t *testing.T) {
	run(t, func(s *scenario) {
		const fast = "rate=1000 period=0.0015"
		c := s.open("")
		c.Do("wait /a %s", hourly)
		waiter := c.Start("wait /a %s", hourly)
		c.awaitHourlyWaiters("/a", 1)
		c.Do("wait /a %s", fast)
		c.Do("reset /a %s", fast)
		require.Equal(s, "allowed=0 remaining=0 retry=2h", c.takeHourly("/a"))
		waiter.Pending()
	})
}

func TestRateLimitWaitersAreServedInOrder(t *testing.T) {
	testenv.SkipIfShort(t, "waits for a poll")
	run(t, func(s *scenario) {
		c := s.open("timeout=4") // shorter than the pause between polls
		c.Do("wait /a %s", hourly)
		waiters := make([]*Call, 20)
		for i := range waiters {
			waiters[i] = c.Start("wait /a %s", hourly)
			c.Do("sync")
		}
		c.awaitHourlyWaiters("/a", len(waiters))
		waiters[0].Send("cancel")
		waiters[0].Expect("error Canceled")
		c.Do("reset /a %s", hourly)
		waiters[1].Expect("ok")
		c.Do("close")
		for _, w := range waiters[2:] {
			w.Expect("error Closed")
		}
	})
}

func TestLongRateLimitKeys(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		for _, key := range []string{strings.Repeat("ü", 512), strings.Repeat("ü", 513), strings.Repeat("\x01", 12_000), "lockstep-sha256:a"} {
			require.Equal(s, "1", c.Do("allow /a key=%s %s", key, hourly))
			allowed, err := ratelimit.New(s.observer, "/a", 1, time.Hour).ForKey(key).Allow(s.Context(), 1)
			require.NoError(s, err)
			require.False(s, allowed, "all clients use the same bucket")
		}
	})
}

func TestCanceledRateLimitWaitIsWithdrawn(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		c.Do("wait /a %s", hourly)
		for range 3 { // a slow attempt cannot tell a withdrawal from an expiry, which takes 8 s
			began, waiter := time.Now(), c.Start("wait /a %s", hourly)
			c.awaitHourlyWaiters("/a", 1)
			waiter.Send("cancel")
			waiter.Expect("error Canceled")
			c.awaitHourlyWaiters("/a", 0)
			if time.Since(began) < 7*time.Second {
				return
			}
		}
		s.Fatal("the canceled waiter kept its place")
	})
}

func TestExcessRateLimitWaitersStayInTheClient(t *testing.T) {
	testenv.SkipIfShort(t, "starts many calls")
	run(t, func(s *scenario) {
		c := s.open("")
		c.Do("wait /a %s", hourly)
		first := c.Start("wait /a %s", hourly)
		c.awaitHourlyWaiters("/a", 1)
		for range 999 {
			c.Start("wait /a %s", hourly)
		}
		c.awaitHourlyWaiters("/a", 1000)
		canceled, excess := c.Start("wait /a %s", hourly), c.Start("wait /a %s", hourly)
		c.Do("wait /a key=other %s", hourly)
		canceled.Send("cancel")
		canceled.Expect("error Canceled")
		require.Contains(s, c.takeHourly("/a"), "retry=1001h")
		c.Do("reset /a %s", hourly)
		first.Expect("ok")
		c.awaitHourlyWaiters("/a", 1000)
		last := c.Start("wait /a %s", hourly)
		c.Do("sync")
		c.Do("close")
		excess.Expect("error Closed")
		last.Expect("error Closed")
	})
}

// awaitHourlyWaiters waits until an exhausted limiter has n waiters.
func (c Client) awaitHourlyWaiters(path string, n int) {
	c.t.Helper()
	harness.Eventually(c.t, fmt.Sprint(n, " waiters"), func() bool {
		return strings.HasSuffix(c.takeHourly(path), fmt.Sprintf("retry=%dh", n+1))
	})
}
