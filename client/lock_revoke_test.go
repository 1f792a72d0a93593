package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// countRevocationAcks counts revocation acknowledgments. It fails the test if one is sent while g is still valid.
func (s *fakeService) countRevocationAcks(t *testing.T, g *Grant) *int {
	t.Helper()
	n := new(int)
	s.withMutex(func() {
		s.dropRequest = func(f *lockstepv1.ClientFrame) bool {
			if f.GetAckRevocation() != nil {
				*n++
				assert.False(t, g.Held(), "validity ends first")
			}
			return false
		}
	})
	return n
}

func TestRevokedGrantIsValidUntilReleased(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		holder := s.connect(t, "a").openSession(t)
		g := mustAcquireLock(t, holder.Lock("/a"))
		ctx := g.Context()
		waiting := acquireInBackground(t.Context(), s.connect(t, "bb").openSession(t).Lock("/a"))
		acks := s.countRevocationAcks(t, g)

		s.revokeGrant("/a", g.Token())
		synctest.Wait()
		require.ErrorIs(t, context.Cause(ctx), ReasonRevoked)
		require.ErrorIs(t, context.Cause(ctx), ErrLost)
		sleep(time.Minute)
		require.Empty(t, waiting)
		require.ErrorIs(t, g.Release(t.Context()), ReasonNotHeld)
		require.NoError(t, (<-waiting).err)
		assert.Equal(t, 1, *acks)
		assert.Equal(t, StateAlive, holder.State(), "the session goes on")
	})
}

func TestStateFetchRevealsRevocation(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		g := mustAcquireLock(t, s.connect(t, "a").openSession(t).Lock("/a"))
		s.withMutex(func() { s.dropEvents = true })
		acks := s.countRevocationAcks(t, g)
		s.revokeGrant("/a", g.Token())
		sleep(3 * time.Second)
		assert.False(t, g.Held())
		require.ErrorIs(t, g.Release(t.Context()), ReasonRevoked)
		sleep(10 * time.Second)
		assert.Equal(t, 0, s.holderCount("/a"))
		assert.Equal(t, 1, *acks, "exactly one response")
	})
}

func TestYieldCallbackDelaysRevocation(t *testing.T) {
	for name, c := range map[string]struct {
		takes    time.Duration
		releases bool
		want     time.Duration
	}{
		"in time":            {2 * time.Second, false, 2 * time.Second},
		"with a release":     {2 * time.Second, true, 2 * time.Second},
		"longer than it may": {time.Hour, false, 7 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runInVirtualTime(t, func(t *testing.T) {
				s := newFakeService(t, "n1")
				session := s.connect(t, "a").openSession(t)
				yielded := make(chan struct{})
				g := mustAcquireLock(t, session.Lock("/a", WithYield(7*time.Second, func(ctx context.Context, g *Grant) {
					defer close(yielded)
					assert.True(t, g.Held(), "as ever")
					select {
					case <-testClock.After(c.takes):
					case <-ctx.Done():
					}
					if c.releases {
						assert.NoError(t, g.Release(t.Context()))
					}
				})))
				s.revokeGrant("/a", g.Token())
				began := testClock.Now()
				<-g.Context().Done()
				assert.InDelta(t, c.want.Seconds(), testClock.Since(began).Seconds(), 0.1)
				<-yielded
				sleep(time.Minute)
				if !c.releases {
					assert.Equal(t, 1, s.holderCount("/a"))
					require.ErrorIs(t, g.Release(t.Context()), ReasonRevoked)
				}
				waited := mustAcquireLock(t, s.connect(t, "bb").openSession(t).Lock("/a"))
				assert.Greater(t, waited.Token(), g.Token())
			})
		})
	}
}

func TestReacquireAfterRevocation(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		lock := s.connect(t, "a").openSession(t).Lock("/a", WithOwner(7))
		g := mustAcquireLock(t, lock)
		s.withMutex(func() {
			// Delay the acknowledgment of the revocation.
			s.dropRequest = func(f *lockstepv1.ClientFrame) bool { return f.GetAckRevocation() != nil }
		})
		s.revokeGrant("/a", g.Token())
		synctest.Wait()
		require.False(t, g.Held())
		require.ErrorIs(t, g.Release(t.Context()), ErrLost)
		again := acquireInBackground(t.Context(), lock)
		sleep(time.Second)
		s.withMutex(func() {
			assert.Empty(t, again)
			s.dropRequest = nil
		})
		s.net.CutConnections("a", "n1") // the client resends the dropped request
		r := <-again
		require.NoError(t, r.err)
		assert.Greater(t, r.grant.Token(), g.Token())
		s.requireAtMostOnce(t)
	})
}

func TestRevokedLockRejectsReentry(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		yielding, yielded := make(chan struct{}), make(chan struct{})
		lock := s.connect(t, "a").openSession(t).Lock("/a", WithYield(5*time.Second, func(context.Context, *Grant) {
			close(yielding)
			<-yielded
		}))
		g := mustAcquireLock(t, lock)
		s.revokeGrant("/a", g.Token())
		<-yielding
		_, err := lock.Acquire(t.Context(), Within(g), Reentrant())
		require.ErrorIs(t, err, ReasonRevoked)
		assert.True(t, g.Held())
		close(yielded)
	})
}

// The server holds a revoked grant until this release acknowledges the revocation, so the error must
// not claim only that the grant has ended.
func TestReleaseReportsRevocationAfterEarlierLoss(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		g := mustAcquireLock(t, s.connect(t, "a").openSession(t).Lock("/a", WithHold(time.Second)))
		<-g.Context().Done() // the client's deadline is earlier than the server's
		s.revokeGrant("/a", g.Token())
		synctest.Wait()
		require.ErrorIs(t, g.Release(t.Context()), ReasonRevoked)
	})
}

func TestRevokerCannotForgeLogLines(t *testing.T) {
	by := Revoker{Principal: "ops", Label: "a\nb", Reason: "c\x1b[2J"}
	assert.Equal(t, `ops (a\nb): c\x1b[2J`, by.String())
}
