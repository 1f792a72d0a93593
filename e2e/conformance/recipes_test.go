//go:build unix

package conformance

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/localcluster"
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
		harness.MustLockstepd(s.T, "certs", "client", "web", "--ca-dir", s.cluster.Layout().PKI(), "--dir", dir)
		s.set("/deploy", "closed")
		s.cli("acl allow " + localcluster.Principal + " / admin")
		s.cli("acl allow web /deploy/web")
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
		job.Release()
		duplicate.Expect("ok 0")
		interrupted := c.Hold("once /job run=b")
		s.cli("release /job --force --now")
		c.Start("once /job run=b").Expect("error RunRejected unfinished")
		c.Hold("once /job run=b retry").Release()
		interrupted.ReleaseLost()
	})
}

func TestRateLimit(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		for _, want := range []string{"1", "1", "0"} {
			require.Equal(s, want, c.Do("allow /rate limit=2 window=3600"))
		}
	})
}
