//go:build unix

package conformance

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// loseSessionFrames withholds the session's grants, events and state from the client. The returned function
// closes the connections that carried them, and lets the client reconnect.
func loseSessionFrames(proxy *harness.Proxy) (reconnect func()) {
	healed := make(chan struct{})
	proxy.SetFilter(func(m *harness.Message) bool {
		if m.Has("granted", "sessionEvents", "sessionState") {
			m.DelayUntil(healed)
			return false
		}
		return true
	})
	return func() {
		proxy.SetFilter(nil)
		close(healed)
	}
}

// The TTL is long, so only the session's state can tell the client about the loss.
func TestGrantThatEndedDuringDisconnectIsLost(t *testing.T) {
	runScenario(t, func(s *scenario) {
		proxy, c := s.openProxiedClient("")
		kept, ended := c.MustAcquire("lock /kept"), c.MustAcquire("lock /ended")
		reconnect := loseSessionFrames(proxy)
		s.mustRunCLI("release /ended --force --now")
		reconnect()
		c.MustAcquire("lock /later") // the client has caught up
		require.Regexp(s, "^error LockLost", ended.StartFollowUpCall("check").NextEvent(), "the grant has ended")
		s.requireLossReason(ended, "not_holder")
		kept.Release()
	})
}

// After a reconnect, the server still reports that the requests were granted, although the grants have ended.
// The client may fail the calls or queue them again.
func TestStaleGrantIsNotUsedAfterReconnect(t *testing.T) {
	runScenario(t, func(s *scenario) {
		proxy, c := s.openProxiedClient("")
		rival := s.openClient("")
		blocker := rival.MustAcquire("lock /queued")
		calls := map[string]*DriverCall{"/queued": c.StartCall("lock /queued")}
		s.awaitWaiters("/queued", 1)
		c.MustAcquire("lock /earlier") // the client knows that it is queued

		reconnect := loseSessionFrames(proxy)
		blocker.Release()
		calls["/immediate"] = c.StartCall("lock /immediate")
		for path := range calls {
			s.awaitHolder(path)
			s.mustRunCLI("release --force --now " + path)
			rival.MustAcquire("lock %s", path)
		}
		reconnect()
		for path, call := range calls {
			harness.Eventually(s.T, "an outcome or a new request", func() bool { return !call.IsPending() || len(s.listWaiters(path)) > 0 })
			if !call.IsPending() {
				require.Regexp(s, "^error LockLost", call.NextEvent(), "another client holds %s", path)
			}
		}
	})
}

// delayPastRetry breaks the connection that carries the next request with the given body, and delivers that request
// when the client has sent its retry. The retry is then delayed until deliverRetry is called. A client cannot avoid
// this retry by fetching the session's state, which does not have the request yet.
func delayPastRetry(proxy *harness.Proxy, body string) (deliverRetry func()) {
	var attempts atomic.Int64
	retried, resumed := make(chan struct{}), make(chan struct{})
	proxy.SetFilter(func(m *harness.Message) bool {
		if !m.IsRequest || !m.Has(body) {
			return true
		}
		switch attempts.Add(1) {
		case 1:
			m.DisconnectClient()
			return m.DelayUntil(retried)
		case 2:
			close(retried)
		}
		return m.DelayUntil(resumed)
	})
	return func() { close(resumed) }
}

func TestRetriedWriteIsAppliedOnce(t *testing.T) {
	runScenario(t, func(s *scenario) {
		proxy, c := s.openProxiedClient("")
		deliverRetry := delayPastRetry(proxy, "setValue")
		write := c.StartCall("set /a value=first")
		observer := s.openClient("")
		harness.Eventually(s.T, "the first attempt", func() bool { return observer.MustCall("get /a") == "first" })
		s.setValue("/a", "second")
		deliverRetry()
		write.Expect("ok")
		c.MustCall("set /later value=x") // it follows the retry
		require.Equal(s, "second", observer.MustCall("get /a"), "the write was applied twice")
	})
}

func TestRetriedAcquireIsAppliedOnce(t *testing.T) {
	runScenario(t, func(s *scenario) {
		proxy, c := s.openProxiedClient("")
		deliverRetry := delayPastRetry(proxy, "acquire")
		call := c.StartCall("lock /a")
		s.awaitHolder("/a")
		deliverRetry()
		call.WaitHeld()
		c.MustAcquire("lock /later") // it follows the retry
		require.EqualValues(s, 1, s.listHolders("/a")[0].HoldCount, "the acquire was applied twice")
		call.Release()
		s.awaitReleased("/a")
	})
}

// The call is canceled while its response is in flight, so the client has no queued request to withdraw.
func TestGrantThatArrivesAfterCancellationIsReleased(t *testing.T) {
	runScenario(t, func(s *scenario) {
		proxy, c := s.openProxiedClient("")
		canceled := make(chan struct{})
		proxy.SetFilter(func(m *harness.Message) bool { return !m.Has("granted", "sessionState") || m.DelayUntil(canceled) })
		call := c.StartCall("lock /a")
		s.awaitHolder("/a")
		call.StartFollowUpCall("cancel")
		call.Expect("error Canceled")
		close(canceled)
		s.awaitReleased("/")
	})
}

func TestLostReleaseIsRetried(t *testing.T) {
	runScenario(t, func(s *scenario) {
		proxy, c := s.openProxiedClient("")
		holder := c.MustAcquire("lock /a")
		var releases atomic.Int64
		proxy.SetFilter(func(m *harness.Message) bool { return !m.Has("release") || releases.Add(1) > 2 })
		holder.Release()
		s.awaitReleased("/")
		require.Greater(s, releases.Load(), int64(2))
	})
}
