//go:build unix

package conformance

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/internal/testenv"
)

func TestCanceledWatchDropsBufferedEvents(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		slow, fast := c.Start("watch /a step"), c.Start("watch /a")
		slow.SkipTo("current")
		for i := range 10 {
			s.set("/a", i)
		}
		fast.SkipTo("value /a 9")
		slow.Expect("value /a 0")
		slow.Send("release")
		slow.Expect("value /a 1")
		slow.Send("cancel").Expect("ok")
		slow.Send("release")
		slow.Expect("error Canceled")
	})
}

func TestWatchMissesNothingDuringWatchChurn(t *testing.T) {
	run(t, func(s *scenario) {
		const writes = 20
		net := s.newNetwork()
		c := s.open("", net.env...)
		watch := c.Start("watch /a")
		watch.SkipTo("current")
		for i := range writes {
			other := c.Start("watch /other/%d", i)
			s.set("/a", i)
			if i%8 == 0 {
				net.reset()
			}
			other.SkipTo("current")
			other.Send("cancel")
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
	run(t, func(s *scenario) {
		const watches, writes = 30, 4600
		s.cli("acl quota * --watches 12")
		c := s.open("")
		var slow *Call
		for range watches {
			slow = c.Start("watch /a step")
			slow.SkipTo("current")
		}
		for i := range writes {
			s.set("/a", i)
		}
		for range writes {
			slow.Send("release")
		}
		for i := range writes {
			require.Equal(s, fmt.Sprint("value /a ", i), slow.Next())
		}
	})
}
