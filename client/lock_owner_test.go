package client

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func TestGrantHasOneChild(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		session := s.connect(t, "c").session(t)
		try := func(path string, opts ...LockOption) error {
			_, err := session.Lock(path, opts...).TryAcquire(t.Context())
			return err
		}
		a, blocker := acquired(t, session.Lock("/a")), acquired(t, session.Lock("/b"))
		require.ErrorIs(t, try("/a", Within(a)), ReasonDeadlock)
		require.ErrorIs(t, try("/a", Reentrant()), ErrHeld)
		require.ErrorContains(t, try("/a", WithOwner(a.Owner())), "pass Within")
		_, err := s.connect(t, "other").Acquire(t.Context(), "/c", Within(a))
		require.ErrorContains(t, err, "another client")

		waiting := inBackground(t.Context(), session.Lock("/b"), Within(a))
		pass(time.Second)
		require.ErrorIs(t, try("/c", Within(a)), ReasonSecondChild, "the child is waiting")
		require.NoError(t, blocker.Release(t.Context()))
		b := (<-waiting).grant
		require.ErrorIs(t, try("/c", Within(a)), ReasonSecondChild, "the child is held")

		c := acquired(t, session.Lock("/c"), Within(b))
		assert.Equal(t, a.Owner(), c.Owner())
		require.NoError(t, b.Release(t.Context()))
		require.ErrorContains(t, try("/d", Within(b)), "was released")
		require.ErrorIs(t, try("/d", Within(a)), ReasonSecondChild, "the grandchild takes its place")
		require.NoError(t, c.Release(t.Context()))
		require.NoError(t, try("/d", Within(a)))
	})
}

func TestNextChildWaitsForTheReleaseInFlight(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		session := s.connect(t, "c").session(t)
		lock := session.Lock("/b", Within(acquired(t, session.Lock("/a"))))
		first := acquired(t, lock)
		s.with(func() { s.intercept = func(f *lockstepv1.ClientFrame) bool { return f.GetRelease() != nil } })
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, first.Release(ended), ErrOutcomeUnknown)
		next := inBackground(t.Context(), lock)
		pass(100 * time.Millisecond)
		s.with(func() { s.intercept = nil })
		s.net.CutConnections("c", "n1")
		got := <-next
		require.NoError(t, got.err)
		assert.Greater(t, got.grant.Token(), first.Token())
	})
}

func TestHandOverHandDoesNotRetainReleasedGrants(t *testing.T) {
	run(t, func(t *testing.T) {
		session := newService(t, "n1").connect(t, "c").session(t)
		g := acquired(t, session.Lock("/first"))
		first := weak.Make(g.acquisition)
		for i := range 100 {
			next := acquired(t, session.Lock(fmt.Sprint("/", i), Within(g)))
			require.NoError(t, g.Release(t.Context()))
			g = next
		}
		pass(time.Minute)
		runtime.GC()
		assert.Nil(t, first.Value())
		assert.True(t, g.Held())
	})
}
