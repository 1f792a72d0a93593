//go:build unix

package conformance

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
)

// requireLostAfterTTL requires that a holder has stopped one stop margin before a session expires that was last
// renewed at the given time. A slow machine only makes the check later, so it cannot fail a correct client.
func requireLostAfterTTL(holder *DriverCall, renewedAt time.Time, ttl time.Duration) {
	holder.client.t.Helper()
	time.Sleep(time.Until(renewedAt.Add(ttl - ttl*2/5)))
	require.Regexp(holder.client.t, "^error LockLost", holder.StartFollowUpCall("check").NextEvent(), "the grant is valid for too long")
}

// The server counts the TTL from when it receives a heartbeat. A client that counted from the response would
// still use its lock after the session has expired.
func TestValidityStartsWhenHeartbeatIsSent(t *testing.T) {
	runScenario(t, func(s *scenario) {
		// The delay is shorter than the time for which clients wait for a heartbeat's response.
		const ttl, delay = 12 * time.Second, 1800 * time.Millisecond
		proxy, c := s.openProxiedClient("ttl=12")
		holder := c.MustAcquire("lock /a")
		var hasResponded atomic.Bool
		renewedAt := make(chan time.Time, 1)
		proxy.SetFilter(func(m *harness.Message) bool {
			if !m.Has("heartbeatReply") {
				return true
			}
			if hasResponded.Swap(true) {
				return m.DelayUntil(nil)
			}
			renewedAt <- time.Now()
			time.Sleep(delay)
			return true
		})
		harness.Eventually(s.T, "a heartbeat", hasResponded.Load)
		requireLostAfterTTL(holder, <-renewedAt, ttl)
	})
}

// Only heartbeats get through. They keep the session alive, but must not extend a grant whose end the client has missed.
func TestHeartbeatsDoNotExtendGrantsWhileEventsAreMissing(t *testing.T) {
	runScenario(t, func(s *scenario) {
		proxy, c := s.openProxiedClient("ttl=8")
		holder := c.MustAcquire("lock /a")
		proxy.SetFilter(func(m *harness.Message) bool { return !m.Has("sessionEvents", "sessionState") || m.DelayUntil(nil) })
		s.mustRunCLI("release /a --force --now")
		requireLostAfterTTL(holder, time.Now(), 8*time.Second)
		s.requireLossReason(holder, "not_extended")
	})
}
