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

func TestGrantAllowsOneNestedCall(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		try := func(path string, opts ...LockOption) error {
			_, err := session.Lock(path, opts...).TryAcquire(t.Context())
			return err
		}
		a, blocker := mustAcquireLock(t, session.Lock("/a")), mustAcquireLock(t, session.Lock("/b"))
		require.ErrorIs(t, try("/a", Within(a)), ReasonDeadlock)
		require.ErrorIs(t, try("/a", Reentrant()), ErrHeld)
		require.ErrorContains(t, try("/a", WithOwner(a.Owner())), "pass Within")
		_, err := s.connect(t, "other").Acquire(t.Context(), "/c", Within(a))
		require.ErrorContains(t, err, "another client")

		waiting := acquireInBackground(t.Context(), session.Lock("/b"), Within(a))
		sleep(time.Second)
		require.ErrorIs(t, try("/c", Within(a)), ReasonSecondChild, "the child is waiting")
		require.NoError(t, blocker.Release(t.Context()))
		b := (<-waiting).grant
		require.ErrorIs(t, try("/c", Within(a)), ReasonSecondChild, "the child is held")

		c := mustAcquireLock(t, session.Lock("/c"), Within(b))
		assert.Equal(t, a.Owner(), c.Owner())
		require.NoError(t, b.Release(t.Context()))
		require.ErrorContains(t, try("/d", Within(b)), "was released")
		require.ErrorIs(t, try("/d", Within(a)), ReasonSecondChild, "the grandchild takes its place")
		require.NoError(t, c.Release(t.Context()))
		require.NoError(t, try("/d", Within(a)))
	})
}

func TestNextChildWaitsForTheReleaseInFlight(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		lock := session.Lock("/b", Within(mustAcquireLock(t, session.Lock("/a"))))
		first := mustAcquireLock(t, lock)
		s.withMutex(func() { s.dropRequest = func(f *lockstepv1.ClientFrame) bool { return f.GetRelease() != nil } })
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, first.Release(ended), ErrOutcomeUnknown)
		next := acquireInBackground(t.Context(), lock)
		sleep(100 * time.Millisecond)
		s.withMutex(func() { s.dropRequest = nil })
		s.net.CutConnections("c", "n1")
		got := <-next
		require.NoError(t, got.err)
		assert.Greater(t, got.grant.Token(), first.Token())
	})
}

func TestHandOverHandDoesNotRetainReleasedGrants(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		session := newFakeService(t, "n1").connect(t, "c").openSession(t)
		g := mustAcquireLock(t, session.Lock("/first"))
		first := weak.Make(g.grantHandleState)
		for i := range 100 {
			next := mustAcquireLock(t, session.Lock(fmt.Sprint("/", i), Within(g)))
			require.NoError(t, g.Release(t.Context()))
			g = next
		}
		sleep(time.Minute)
		runtime.GC()
		assert.Nil(t, first.Value())
		assert.True(t, g.Held())
	})
}
