//go:build unix

package conformance

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/internal/testenv"
)

func TestCanceledWatchDropsBufferedEvents(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		slow, fast := c.StartCall("watch /a step"), c.StartCall("watch /a")
		slow.SkipToEvent("current")
		for i := range 10 {
			s.setValue("/a", i)
		}
		fast.SkipToEvent("value /a 9")
		slow.Expect("value /a 0")
		slow.StartFollowUpCall("release")
		slow.Expect("value /a 1")
		slow.StartFollowUpCall("cancel").Expect("ok")
		slow.StartFollowUpCall("release")
		slow.Expect("error Canceled")
	})
}

func TestWatchMissesNothingDuringWatchChurn(t *testing.T) {
	runScenario(t, func(s *scenario) {
		const writes = 20
		net := s.newFaultyNetwork()
		c := s.openClient("", net.clientEnv...)
		watch := c.StartCall("watch /a")
		watch.SkipToEvent("current")
		for i := range writes {
			other := c.StartCall("watch /other/%d", i)
			s.setValue("/a", i)
			if i%8 == 0 {
				net.resetConnections()
			}
			other.SkipToEvent("current")
			other.StartFollowUpCall("cancel")
		}
		for i := range writes {
			watch.Expect(fmt.Sprint("value /a ", i))
		}
	})
}

// Identical watches must share a subscription, because the quota is too low for one each. The test
// includes a slow watch that overflows its buffer.
func TestEqualWatchesShareASubscription(t *testing.T) {
	testenv.SkipIfShort(t, "writes thousands of values")
	runScenario(t, func(s *scenario) {
		const watches, writes = 30, 4600
		s.mustRunCLI("acl quota * --watches 12")
		c := s.openClient("")
		var slow *DriverCall
		for range watches {
			slow = c.StartCall("watch /a step")
			slow.SkipToEvent("current")
		}
		for i := range writes {
			s.setValue("/a", i)
		}
		for range writes {
			slow.StartFollowUpCall("release")
		}
		for i := range writes {
			require.Equal(s, fmt.Sprint("value /a ", i), slow.NextEvent())
		}
	})
}
