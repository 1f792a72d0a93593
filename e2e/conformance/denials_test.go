//go:build unix

package conformance

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client/ratelimit"
	"lockstep/e2e/harness"
	"lockstep/internal/localcluster"
	"lockstep/internal/testenv"
)

// unconfirmedWrites are calls of the principal "web" that have taken effect, but whose responses have not arrived.
type unconfirmedWrites struct {
	client  Client
	network faultyNetwork
	// calls is indexed by operation.
	calls map[string]*DriverCall
}

// openWebClient connects a client of the principal "web" through a faulty network.
func (s *scenario) openWebClient() (Client, faultyNetwork) {
	s.Helper()
	dir := s.TempDir()
	harness.MustRunLockstepd(s.T, "certs", "client", "web", "--ca-dir", s.cluster.FileLayout().CADir(), "--dir", dir)
	s.mustRunCLI("acl allow " + localcluster.ClientPrincipal + " / admin")
	s.mustRunCLI("acl allow web / admin")
	network := s.newFaultyNetwork()
	c := s.openClient("", append(network.clientEnv,
		"LOCKSTEP_CA="+dir+"/ca.pem", "LOCKSTEP_CERT="+dir+"/client.pem", "LOCKSTEP_KEY="+dir+"/client-key.pem")...)
	return c, network
}

func (s *scenario) startUnconfirmedWrites() unconfirmedWrites {
	s.Helper()
	c, network := s.openWebClient()
	c.MustCall("set /set value=old")
	c.MustCall("allow /reset rate=1 period=3600")

	network.delayResponses()
	calls := map[string]*DriverCall{
		"set":   c.StartCall("set /set value=new"),
		"lock":  c.StartCall("lock /lock"),
		"lease": c.StartCall("lease /lease ttl=600"),
		"allow": c.StartCall("allow /allow rate=1 period=3600"),
		"reset": c.StartCall("reset /reset rate=1 period=3600"),
	}
	s.awaitHolder("/lock")
	s.awaitHolder("/lease")
	harness.Eventually(s.T, "the writes", func() bool {
		value, err := s.observerClient.Value(s.Context(), "/set")
		require.NoError(s, err)
		return string(value.Data) == "new" && !s.hasPermit("/allow") && s.hasPermit("/reset")
	})
	return unconfirmedWrites{c, network, calls}
}

func (w unconfirmedWrites) loseResponses() {
	w.network.resetConnections()
	w.network.heal()
}

func (s *scenario) hasPermit(path string) bool {
	s.Helper()
	result, err := ratelimit.New(s.observerClient, path, 1, time.Hour).Peek(s.Context())
	require.NoError(s, err)
	return result.Allowed
}

// deniedRetryPattern matches the error of a write that was denied after an earlier attempt may have taken effect.
func (s *scenario) deniedRetryPattern() string {
	if s.language.Name == "go" {
		return "^error Denied .*outcome unknown" // a Go error matches both
	}
	return "^error Unavailable unknown_outcome: .*access was denied"
}

func TestLostResponseWithoutDenialIsRetried(t *testing.T) {
	testenv.SkipIfShort(t, "reconnects after a lost response")
	runScenario(t, func(s *scenario) {
		writes := s.startUnconfirmedWrites()
		writes.loseResponses()
		for _, op := range []string{"set", "lease", "reset"} {
			writes.calls[op].Expect("ok")
		}
		writes.calls["allow"].Expect("ok 1")
		writes.calls["lock"].WaitHeld().Release()
	})
}

// The candidate has its grant, and is writing its name. The waiters are still queued.
func TestRevocationFailsWaitingCalls(t *testing.T) {
	testenv.SkipIfShort(t, "reconnects after a revocation")
	runScenario(t, func(s *scenario) {
		c, network := s.openWebClient()
		rival := s.openClient("")
		rival.MustAcquire("lock /busy")
		leader := rival.MustAcquire("lock /leader")
		calls := map[string]*DriverCall{
			"lock":  c.StartCall("lock /busy"),
			"lease": c.StartCall("lease /busy ttl=600 wait=600"),
			"elect": c.StartCall("elect /leader name=web"),
		}
		s.awaitWaiters("/", len(calls))
		network.delayRequests()
		leader.Release()
		time.Sleep(300 * time.Millisecond) // nothing shows when the grant arrives
		s.mustRunCLI("acl revoke web --yes")
		network.resetConnections()
		network.heal()
		for _, op := range []string{"elect", "lease"} {
			assert.Regexp(s, s.deniedRetryPattern(), calls[op].NextEvent(), op)
		}
		// A session's waiter may get the denial before its connection closes.
		assert.Regexp(s, "^error Denied|"+s.deniedRetryPattern(), calls["lock"].NextEvent())
	})
}

// No response is lost, but the lease can keep its place or be granted, and the client cannot withdraw it.
func TestRevocationOfQueuedLeaseLeavesOutcomeUnknown(t *testing.T) {
	testenv.SkipIfShort(t, "reconnects after a revocation")
	runScenario(t, func(s *scenario) {
		c, _ := s.openWebClient()
		s.openClient("").MustAcquire("lock /busy")
		lease := c.StartCall("lease /busy ttl=600 wait=600")
		s.awaitWaiters("/busy", 1)
		s.mustRunCLI("acl revoke web --yes")
		assert.Regexp(s, s.deniedRetryPattern(), lease.NextEvent())
	})
}

// The cluster removes the waiter, so the outcome is known.
func TestPermissionLossDeniesQueuedLease(t *testing.T) {
	testenv.SkipIfShort(t, "waits for the lease's next poll")
	runScenario(t, func(s *scenario) {
		c, _ := s.openWebClient()
		holder := s.openClient("").MustAcquire("lock /busy")
		lease := c.StartCall("lease /busy ttl=600 wait=600")
		s.awaitWaiters("/busy", 1)
		s.mustRunCLI("acl remove web --yes")
		holder.Release()
		want := "^error Denied"
		if s.language.Name == "go" {
			want = `^error LockLost .*\(forbidden\)` // the other clients queue again, and that request is denied
		}
		event := lease.NextEvent()
		assert.Regexp(s, want, event)
		assert.NotContains(s, event, "outcome unknown")
		s.awaitReleased("/busy")
	})
}

func TestRevocationAfterLostResponseLeavesOutcomeUnknown(t *testing.T) {
	testenv.SkipIfShort(t, "reconnects after a revocation")
	runScenario(t, func(s *scenario) {
		writes := s.startUnconfirmedWrites()
		s.mustRunCLI("acl revoke web --yes")
		writes.loseResponses()
		for op, call := range writes.calls {
			assert.Regexp(s, s.deniedRetryPattern(), call.NextEvent(), op)
		}
		for _, request := range []string{"set /set value=later", "allow /allow rate=1 period=3600"} {
			event := writes.client.StartCall("%s", request).NextEvent()
			assert.Regexp(s, "^error Denied", event, "%s was never sent", request)
			assert.NotContains(s, event, "outcome unknown")
		}
	})
}

// The cluster still returns the outcomes of a session's and a lease's requests.
func TestPermissionLossAfterLostResponseLeavesOutcomeUnknown(t *testing.T) {
	testenv.SkipIfShort(t, "reconnects after an ACL change")
	runScenario(t, func(s *scenario) {
		writes := s.startUnconfirmedWrites()
		s.mustRunCLI("acl remove web --yes")
		writes.loseResponses()
		for _, op := range []string{"allow", "reset"} {
			assert.Regexp(s, s.deniedRetryPattern(), writes.calls[op].NextEvent(), op)
		}
		writes.calls["set"].Expect("ok")
		writes.calls["lease"].Expect("ok")
		writes.calls["lock"].WaitHeld().Release()
	})
}

// In Go, a closed client's error is ErrUnavailable, which by itself means that the request had no effect.
func TestCloseAfterLostResponseIsNotARejection(t *testing.T) {
	testenv.SkipIfShort(t, "closes a client that gets no responses")
	runScenario(t, func(s *scenario) {
		writes := s.startUnconfirmedWrites()
		writes.client.StartCall("close")
		want := "^error Closed"
		if s.language.Name == "go" {
			want += " .*outcome unknown"
		}
		for _, op := range []string{"lease", "allow", "reset"} {
			assert.Regexp(s, want, writes.calls[op].NextEvent(), op)
		}
		writes.loseResponses()
	})
}
