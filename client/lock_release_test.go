package client

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReleasedGrantDoesNotSeeTheNextRelease(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		session := s.connect(t, "c").session(t)
		first, second := acquired(t, session.Lock("/a")), acquired(t, session.Lock("/b"))
		require.NoError(t, first.Release(t.Context()))
		require.ErrorIs(t, first.Release(t.Context()), ReasonNotHeld)
		done := second.beginRelease()
		require.ErrorIs(t, first.Release(t.Context()), ReasonNotHeld)
		require.NoError(t, <-done)
		s.exactlyOnce(t)
	})
}
