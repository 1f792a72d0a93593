package client

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/clientapi"
)

func isGetSession(f *lockstepv1.ClientFrame) bool { return f.GetGetSession() != nil }

func requireReturned(t *testing.T, waiting <-chan acquireResult) acquireResult {
	t.Helper()
	select {
	case got := <-waiting:
		return got
	default:
		require.FailNow(t, "the acquire has not returned")
		return acquireResult{}
	}
}

func TestStateIsFetchedOnlyAfterRebind(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		other, session := s.connect(t, "other").openSession(t), s.connect(t, "c").openSession(t)
		a, b := mustAcquireLock(t, other.Lock("/a")), mustAcquireLock(t, other.Lock("/b"))
		fetches := 0
		s.withMutex(func() {
			s.dropRequest = func(f *lockstepv1.ClientFrame) bool {
				if isGetSession(f) {
					fetches++
				}
				return false
			}
		})
		first := acquireInBackground(t.Context(), session.Lock("/a", WithHold(time.Hour)))
		second := acquireInBackground(t.Context(), session.Lock("/b"))
		sleep(3 * session.TTL())
		require.NoError(t, a.Release(t.Context()))
		sleep(time.Second)
		require.NoError(t, requireReturned(t, first).err)
		s.withMutex(func() {
			assert.Zero(t, fetches, "neither a long wait nor a hold needs the state")
			s.dropEvents = true
		})
		require.NoError(t, b.Release(t.Context()))
		sleep(time.Second)
		require.NoError(t, requireReturned(t, second).err)
		s.withMutex(func() { assert.Equal(t, 1, fetches) })
	})
}

// A response that follows a gap does not prove that the client has seen all earlier events.
func TestFramesDuringStateFetchAreSkipped(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		g := mustAcquireLock(t, session.Lock("/a"))
		s.withMutex(func() {
			s.dropEvents, s.dropRequest = true, isGetSession
			s.endGrant(s.findGrant("/a", uint64(g.Token())), lockstepv1.EndReason_END_REASON_BROKEN)
		})
		sleep(time.Second)
		waiting := acquireInBackground(t.Context(), session.Lock("/b"))
		sleep(7 * time.Second)
		require.Equal(t, 1, s.holderCount("/b"))
		assert.False(t, g.Held())
		s.withMutex(func() { s.dropRequest = nil })
		s.net.CutConnections("c", "n1")
		sleep(time.Second)
		require.NoError(t, requireReturned(t, waiting).err)
		assert.False(t, g.Held())
		s.requireAtMostOnce(t)
	})
}

func TestRejectionDoesNotWaitForStateFetch(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		other, session := s.connect(t, "other").openSession(t), s.connect(t, "c").openSession(t)
		mustAcquireLock(t, other.Lock("/taken"))
		mustAcquireLock(t, session.Lock("/a"))
		s.withMutex(func() { s.dropRequest = isGetSession })
		s.net.CutConnections("c", "n1")
		sleep(time.Second)
		trying := acquireInBackground(t.Context(), session.Lock("/taken", WithWait(0)))
		sleep(time.Second)
		require.ErrorIs(t, requireReturned(t, trying).err, ErrHeld)
	})
}

func TestStateFetchDoesNotReviveEndedGrant(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		s.withMutex(func() { s.dropResponse = func(f *lockstepv1.NodeFrame) bool { return f.GetGranted() != nil } })
		waiting := acquireInBackground(t.Context(), session.Lock("/a"))
		s.withMutex(func() {
			s.dropEvents = true
			s.endGrant(s.getOrCreateLock("/a").holders[0], lockstepv1.EndReason_END_REASON_BROKEN)
		})
		sleep(time.Second)
		require.ErrorIs(t, requireReturned(t, waiting).err, ErrLost)
	})
}

func TestResponseAfterCancellation(t *testing.T) {
	for name, c := range map[string]struct {
		hold time.Duration
		want error
	}{
		"the grant is released": {time.Hour, ErrTimeout},
		"the grant has ended":   {50 * time.Millisecond, ErrLost},
	} {
		t.Run(name, func(t *testing.T) {
			runInVirtualTime(t, func(t *testing.T) {
				s := newFakeService(t, "n1")
				session := s.connect(t, "c").openSession(t)
				s.net.SetLatency("n1", "c", 300*time.Millisecond)
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				_, err := session.Lock("/a", WithHold(c.hold)).Acquire(ctx)
				require.ErrorIs(t, err, c.want)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				assert.Zero(t, s.holderCount("/a"))
			})
		})
	}
}

func TestGrantAfterTimeoutIsReleased(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		blocker := mustAcquireLock(t, s.connect(t, "other").openSession(t).Lock("/a"))
		session := s.connect(t, "c").openSession(t, WithTTL(time.Minute))
		ctx, giveUp := context.WithCancel(t.Context())
		waiting := acquireInBackground(ctx, session.Lock("/a"))
		s.net.SetLatency("n1", "c", acquireCancelTimeout*3/2)
		require.NoError(t, blocker.Release(t.Context()))
		giveUp()
		require.ErrorIs(t, (<-waiting).err, ErrOutcomeUnknown)
		require.Equal(t, 1, s.holderCount("/a"))
		sleep(10 * time.Second)
		assert.Zero(t, s.holderCount("/a"))
		assert.Empty(t, session.Grants())
	})
}

// The client retries state fetches and revocation acknowledgments that a node rejects.
func TestRejectedCleanupIsRetried(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		g := mustAcquireLock(t, s.connect(t, "c").openSession(t).Lock("/a"))
		states, reports := 0, 0
		s.withMutex(func() {
			s.dropEvents = true
			s.dropRequest = func(f *lockstepv1.ClientFrame) bool {
				count := &states
				if f.GetAckRevocation() != nil {
					count = &reports
				} else if !isGetSession(f) {
					return false
				}
				*count++
				if *count > 1 {
					return false
				}
				s.dropEvents = false
				s.sessions[uint64(g.Session().ID())].eventStream.send(&lockstepv1.NodeFrame{
					Id: f.GetId(), Body: &lockstepv1.NodeFrame_Problem{Problem: &lockstepv1.Problem{Code: lockstepv1.Code_CODE_INVALID}},
				})
				return true
			}
		})
		s.revokeGrant("/a", g.Token())
		<-g.Context().Done()
		require.ErrorIs(t, g.Release(t.Context()), ReasonRevoked)
		sleep(2 * clientapi.DefaultConfig().BackoffMax)
		assert.Zero(t, s.holderCount("/a"))
		s.withMutex(func() { assert.Equal(t, [2]int{2, 2}, [2]int{states, reports}) })
	})
}

// Bind requests must not accumulate during an outage.
func TestBindRequestEndsWithItsConnection(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		s.connect(t, "c").openSession(t)
		s.withMutex(func() { s.injectedProblem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED} })
		for range 3 {
			s.net.CutConnections("c", "n1")
			sleep(time.Second)
		}
		bindings := 0
		s.withMutex(func() {
			s.injectedProblem = nil
			s.dropRequest = func(f *lockstepv1.ClientFrame) bool {
				if f.GetBindSession() != nil {
					bindings++
				}
				return false
			}
		})
		sleep(5 * time.Second)
		s.withMutex(func() { assert.Equal(t, 1, bindings) })
	})
}
