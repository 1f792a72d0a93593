package client

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func isGetSession(f *lockstepv1.ClientFrame) bool { return f.GetGetSession() != nil }

// returned asserts that an acquire has finished and returns its outcome.
func returned(t *testing.T, waiting <-chan outcome) outcome {
	t.Helper()
	select {
	case got := <-waiting:
		return got
	default:
		require.FailNow(t, "the acquire has not returned")
		return outcome{}
	}
}

func TestStateIsFetchedOnlyAfterABinding(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		other, session := s.connect(t, "other").session(t), s.connect(t, "c").session(t)
		a, b := acquired(t, other.Lock("/a")), acquired(t, other.Lock("/b"))
		fetches := 0
		s.with(func() {
			s.intercept = func(f *lockstepv1.ClientFrame) bool {
				if isGetSession(f) {
					fetches++
				}
				return false
			}
		})
		first, second := inBackground(t.Context(), session.Lock("/a", WithHold(time.Hour))), inBackground(t.Context(), session.Lock("/b"))
		pass(3 * session.TTL())
		require.NoError(t, a.Release(t.Context()))
		pass(time.Second)
		require.NoError(t, returned(t, first).err)
		s.with(func() {
			assert.Zero(t, fetches, "neither a long wait nor a hold needs the state")
			s.mute = true
		})
		require.NoError(t, b.Release(t.Context()))
		pass(time.Second)
		require.NoError(t, returned(t, second).err)
		s.with(func() { assert.Equal(t, 1, fetches) })
	})
}

// A response that follows a gap does not prove that the client has seen all earlier events.
func TestFramesBeforeTheStateAreSkipped(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		session := s.connect(t, "c").session(t)
		g := acquired(t, session.Lock("/a"))
		s.with(func() {
			s.mute, s.intercept = true, isGetSession
			s.endGrant(s.find("/a", uint64(g.Token())), lockstepv1.EndReason_END_REASON_BROKEN)
		})
		pass(time.Second)
		waiting := inBackground(t.Context(), session.Lock("/b"))
		pass(7 * time.Second)
		require.Equal(t, 1, s.holders("/b"))
		assert.False(t, g.Held())
		s.with(func() { s.intercept = nil })
		s.net.CutConnections("c", "n1")
		pass(time.Second)
		require.NoError(t, returned(t, waiting).err)
		assert.False(t, g.Held())
		s.exactlyOnce(t)
	})
}

func TestRejectionDoesNotWaitForTheState(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		other, session := s.connect(t, "other").session(t), s.connect(t, "c").session(t)
		acquired(t, other.Lock("/taken"))
		acquired(t, session.Lock("/a"))
		s.with(func() { s.intercept = isGetSession })
		s.net.CutConnections("c", "n1")
		pass(time.Second)
		trying := inBackground(t.Context(), session.Lock("/taken", WithWait(0)))
		pass(time.Second)
		require.ErrorIs(t, returned(t, trying).err, ErrHeld)
	})
}

func TestStateResponseIsNotAGrant(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		session := s.connect(t, "c").session(t)
		s.with(func() { s.swallow = func(f *lockstepv1.NodeFrame) bool { return f.GetGranted() != nil } })
		waiting := inBackground(t.Context(), session.Lock("/a"))
		s.with(func() {
			s.mute = true
			s.endGrant(s.lock("/a").holders[0], lockstepv1.EndReason_END_REASON_BROKEN)
		})
		pass(time.Second)
		require.ErrorIs(t, returned(t, waiting).err, ErrLost)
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
			run(t, func(t *testing.T) {
				s := newService(t, "n1")
				session := s.connect(t, "c").session(t)
				s.net.SetLatency("n1", "c", 300*time.Millisecond)
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				_, err := session.Lock("/a", WithHold(c.hold)).Acquire(ctx)
				require.ErrorIs(t, err, c.want)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				assert.Zero(t, s.holders("/a"))
			})
		})
	}
}

func TestGrantAfterTimeout(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		blockers := acquired(t, s.connect(t, "other").session(t).Lock("/a"))
		session := s.connect(t, "c").session(t, WithTTL(time.Minute))
		ctx, giveUp := context.WithCancel(t.Context())
		waiting := inBackground(ctx, session.Lock("/a"))
		s.net.SetLatency("n1", "c", cancelTimeout*3/2)
		require.NoError(t, blockers.Release(t.Context()))
		giveUp()
		require.ErrorIs(t, (<-waiting).err, ErrOutcomeUnknown)
		require.Equal(t, 1, s.holders("/a"))
		pass(10 * time.Second)
		assert.Zero(t, s.holders("/a"))
		assert.Empty(t, session.Grants())
	})
}

// The client retries state fetches and revocation acknowledgments that a node rejects.
func TestRejectedCleanupIsRetried(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		g := acquired(t, s.connect(t, "c").session(t).Lock("/a"))
		states, reports := 0, 0
		s.with(func() {
			s.mute = true
			s.intercept = func(f *lockstepv1.ClientFrame) bool {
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
				s.mute = false
				s.sessions[uint64(g.Session().ID())].on.send(&lockstepv1.NodeFrame{
					Id: f.GetId(), Body: &lockstepv1.NodeFrame_Problem{Problem: &lockstepv1.Problem{Code: lockstepv1.Code_CODE_INVALID}},
				})
				return true
			}
		})
		s.revocation("/a", g.Token())
		pass(3*DefaultConfig().BackoffMax + g.Session().Grace())
		assert.Zero(t, s.holders("/a"))
		s.with(func() { assert.Equal(t, [2]int{2, 2}, [2]int{states, reports}) })
	})
}

// Bind requests must not accumulate during an outage.
func TestBindingEndsWithItsConnection(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		s.connect(t, "c").session(t)
		s.with(func() { s.problem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED} })
		for range 3 {
			s.net.CutConnections("c", "n1")
			pass(time.Second)
		}
		bindings := 0
		s.with(func() {
			s.problem = nil
			s.intercept = func(f *lockstepv1.ClientFrame) bool {
				if f.GetBindSession() != nil {
					bindings++
				}
				return false
			}
		})
		pass(5 * time.Second)
		s.with(func() { assert.Equal(t, 1, bindings) })
	})
}
