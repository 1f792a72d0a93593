package client

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRepeatedReleaseIgnoresOtherGrants(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		first, second := mustAcquireLock(t, session.Lock("/a")), mustAcquireLock(t, session.Lock("/b"))
		require.NoError(t, first.Release(t.Context()))
		require.ErrorIs(t, first.Release(t.Context()), ReasonNotHeld)
		done := second.beginRelease()
		require.ErrorIs(t, first.Release(t.Context()), ReasonNotHeld)
		require.NoError(t, <-done)
		s.requireAtMostOnce(t)
	})
}
