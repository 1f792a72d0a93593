//go:build unix

package conformance

import (
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client/admin"
	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

func TestRevokedBareGrantKeepsItsLockUntilReleased(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("ttl=10")
		released, closed := c.MustAcquire("acquire /released"), c.MustAcquire("acquire /closed")
		s.revokeGrant("/released", released)
		s.revokeGrant("/closed", closed)
		countWarnings := func() int { return len(regexp.MustCompile(`still held`).FindAllString(c.LogOutput(), -1)) }
		harness.Eventually(s.T, "a warning after the margin", func() bool {
			c.MustCall("gc")
			require.Len(s, s.listHolders("/"), 2, "a bare grant was released prematurely")
			return countWarnings() >= 2
		})
		s.requireStaysHeld("/released")
		released.ReleaseExpectingLoss()
		s.awaitReleased("/released")

		c.StartCall("close")
		s.requireStaysHeld("/closed")
		s.checkClosedBareGrant("/closed")
		closed.ReleaseExpectingLoss()
		require.Equal(s, 2, countWarnings())
	})
}

func TestRevokedBareGrantOutlastsStopMargin(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a margin")
	runScenario(t, func(s *scenario) {
		holder := s.openClient("ttl=15").MustAcquire("acquire /a")
		s.revokeGrant("/a", holder)
		time.Sleep(16 * time.Second)
		s.requireStaysHeld("/a")
		holder.ReleaseExpectingLoss()
	})
}

func TestDroppedGrantIsReleasedAfterItsLoss(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a margin")
	runScenario(t, func(s *scenario) {
		c := s.openClient("ttl=10")
		c.MustCall("drop /a")
		_, err := admin.New(s.observerClient).Revoke(s.Context(), "/a", s.listHolders("/a")[0].Token)
		require.NoError(s, err)
		if s.language.Name == "typescript" || s.language == Java { // they do not force a collection
			time.Sleep(time.Second)
			c.MustCall("gc")
		}
		s.awaitReleased("/a")
	})
}
