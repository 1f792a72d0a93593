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
		require.NotNil(t, session.spares.acquire.kept.Load())
		require.NoError(t, first.Release(t.Context()))
		require.ErrorIs(t, first.Release(t.Context()), ReasonNotHeld)
		require.NotNil(t, session.spares.release.kept.Load())
		told := second.beginRelease()
		require.ErrorIs(t, first.Release(t.Context()), ReasonNotHeld)
		require.NoError(t, <-told)
		s.exactlyOnce(t)
	})
}

func TestOnlyPlainCallsAreReused(t *testing.T) {
	n := new(conn)
	for name, j := range map[string]journey{
		"plain":         {conn: n, attempts: 1},
		"not in flight": {attempts: 1},
		"repeated":      {conn: n, attempts: 2},
		"late":          {conn: n, attempts: 1, late: true},
		"renewed":       {conn: n, attempts: 1, renewed: true},
	} {
		require.Equal(t, name == "plain", new(link).conclude(&call{journey: j}), name)
	}
}
