package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/clientapi"
	"lockstep/internal/logpos"
	"lockstep/transport/simnet"
)

func TestHeartbeatsKeepTheSessionAlive(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t, WithLabel("test"))
		assert.Equal(t, 10*time.Second, session.TTL())
		assert.Equal(t, 4*time.Second, session.Grace())
		g := mustAcquireLock(t, session.Lock("/a"))
		ctx := g.Context()
		for range 20 {
			sleep(5 * time.Second)
			require.True(t, g.Held())
			require.Equal(t, StateAlive, session.State())
			left := testClock.Until(session.ValidUntil())
			require.LessOrEqual(t, left, 6*time.Second)
			require.Greater(t, left, 3*time.Second)
		}
		assert.NoError(t, ctx.Err())
	})
}

func TestValidityLapsesBeforeExpiryAndCanRecover(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		events := session.Events()
		require.Equal(t, StateAlive, (<-events).State)
		g := mustAcquireLock(t, session.Lock("/a"))
		ctx := g.Context()
		s.net.Partition("c", "n1")
		cut := testClock.Now()
		<-ctx.Done()
		assert.ErrorIs(t, context.Cause(ctx), ReasonJeopardy)
		assert.NotErrorIs(t, context.Cause(ctx), ErrLost)
		assert.LessOrEqual(t, testClock.Since(cut), 6*time.Second)
		assert.False(t, g.Held())
		assert.Equal(t, 1, s.holderCount("/a"), "the service still keeps the lock")
		assert.Equal(t, StateJeopardy, (<-events).State)

		s.net.HealAll()
		assert.Equal(t, StateAlive, (<-events).State)
		synctest.Wait()
		assert.True(t, g.Held(), "recovered")
		assert.Error(t, ctx.Err(), "a context that has ended never comes back")
		assert.NoError(t, g.Context().Err())
	})
}

func TestSessionExpires(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		g := mustAcquireLock(t, session.Lock("/a"))
		waiting := acquireInBackground(t.Context(), session.Lock("/a"))
		events := session.Events()
		s.net.Partition("c", "n1")
		sleep(20 * time.Second)
		s.net.HealAll()
		var last SessionEvent
		for e := range events {
			last = e
		}
		assert.Equal(t, StateExpired, last.State)
		require.ErrorIs(t, last.Cause, ErrSessionExpired)
		require.ErrorIs(t, (<-waiting).err, ErrSessionExpired)
		assert.False(t, g.Held())
		assert.ErrorIs(t, g.Release(t.Context()), ErrSessionExpired)
		assert.ErrorIs(t, context.Cause(session.Context()), ErrSessionExpired)
		_, err := session.Lock("/b").Acquire(t.Context())
		require.ErrorIs(t, err, ErrSessionExpired)
		assert.NoError(t, session.End(t.Context()), "ending what is over is fine")
		e, open := <-session.Events()
		assert.True(t, open)
		assert.Equal(t, StateExpired, e.State)
	})
}

func TestSuspendEndsValidity(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		session := c.openSession(t)
		g := mustAcquireLock(t, session.Lock("/a"))
		c.skew.suspendedNanos.Add(int64(7 * time.Second))
		assert.False(t, g.Held(), "asked before any timer has noticed")
		assert.True(t, session.ValidUntil().IsZero())
		sleep(3 * time.Second)
		assert.True(t, g.Held(), "a heartbeat that was sent since is acknowledged")
	})
}

func TestContextFollowsHeldUntilAfterSuspend(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		g := mustAcquireLock(t, c.openSession(t).Lock("/a"))
		held, now := g.Context(), clockwork.NewRealClock().Now()
		c.skew.suspendedNanos.Add(int64(g.HeldUntil().Sub(now) - time.Millisecond))
		require.Equal(t, time.Millisecond, g.HeldUntil().Sub(now))
		sleep(2 * time.Millisecond)
		assert.Error(t, held.Err())
	})
}

func TestWallClockJumpOnlyShortensValidity(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		session := c.openSession(t)
		g := mustAcquireLock(t, session.Lock("/a"))
		until := g.HeldUntil()

		c.skew.wallOffsetNanos.Add(int64(2 * time.Second))
		assert.Equal(t, 2*time.Second, until.Sub(g.HeldUntil()), "forward")
		c.skew.wallOffsetNanos.Add(-int64(2 * time.Hour))
		assert.Equal(t, until, g.HeldUntil(), "backward extends nothing")
		c.skew.wallOffsetNanos.Add(int64(4 * time.Hour))
		assert.False(t, g.Held())
		c.skew.wallOffsetNanos.Add(-int64(2 * time.Hour))
		assert.False(t, g.Held(), "what ended does not come back")
		sleep(3 * time.Second)
		assert.True(t, g.Held(), "but by a new heartbeat")
	})
}

// Heartbeats are acknowledged, but the client has missed a grant event. It must fetch the session
// state before extending its grants.
func TestMissedEventsLimitGrantValidity(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		g := mustAcquireLock(t, session.Lock("/a"))
		s.withMutex(func() {
			s.dropEvents = true
			s.endGrant(s.findGrant("/a", uint64(g.Token())), lockstepv1.EndReason_END_REASON_HOLD_EXPIRED)
			// The state cannot be fetched either.
			s.dropRequest = func(f *lockstepv1.ClientFrame) bool { return f.GetGetSession() != nil }
		})
		sleep(8 * time.Second)
		assert.Equal(t, StateAlive, session.State())
		assert.False(t, g.Held(), "no heartbeat since covers the grant")
		s.withMutex(func() { s.dropRequest = nil })
		s.net.CutConnections("c", "n1")
		sleep(3 * time.Second)
		assert.False(t, g.Held())
		assert.ErrorIs(t, context.Cause(g.Context()), ErrLost)
		assert.ErrorIs(t, g.Release(t.Context()), ReasonNotHeld)
		mustAcquireLock(t, session.Lock("/b"))
	})
}

// The first response is lost, and the grant has ended when the response to the retry arrives.
func TestStaleGrantsAreIgnored(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		other := mustAcquireLock(t, session.Lock("/other"))
		s.withMutex(func() { s.dropResponse = func(f *lockstepv1.NodeFrame) bool { return f.GetGranted() != nil } })
		waiting := acquireInBackground(t.Context(), session.Lock("/a", WithHold(time.Second)))
		s.net.Partition("c", "n1")
		sleep(2 * time.Second)
		s.withMutex(func() { s.dropResponse = nil })
		require.Zero(t, s.holderCount("/a"))
		s.net.CutConnections("c", "n1")
		s.net.HealAll()
		require.ErrorIs(t, (<-waiting).err, ErrLost)
		sleep(3 * time.Second)
		assert.True(t, other.Held())
	})
}

func TestAcquireReturnsOnlyValidGrants(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		s.withMutex(func() { s.onHeartbeats = func(*lockstepv1.SendHeartbeats) bool { return false } })
		sleep(7 * time.Second)
		require.Equal(t, StateJeopardy, session.State())
		waiting := acquireInBackground(t.Context(), session.Lock("/a"))
		require.Equal(t, 1, s.holderCount("/a"))
		select {
		case <-waiting:
			t.Fatal("a grant without validity was handed out")
		default:
		}
		s.withMutex(func() { s.onHeartbeats = nil })
		got := <-waiting
		require.NoError(t, got.err)
		assert.True(t, got.grant.Held())

		// An abandoned grant is released.
		s.withMutex(func() { s.onHeartbeats = func(*lockstepv1.SendHeartbeats) bool { return false } })
		sleep(7 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		_, err := session.Lock("/b").Acquire(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		synctest.Wait()
		assert.Zero(t, s.holderCount("/b"))
	})
}

func TestAcquireFailsFastIfGrantEndsBeforeValid(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		s.withMutex(func() { s.onHeartbeats = func(*lockstepv1.SendHeartbeats) bool { return false } })
		sleep(7 * time.Second)
		waiting := acquireInBackground(t.Context(), session.Lock("/a"))
		broken := testClock.Now()
		s.withMutex(func() { s.endGrant(s.getOrCreateLock("/a").holders[0], lockstepv1.EndReason_END_REASON_BROKEN) })
		require.ErrorIs(t, (<-waiting).err, ErrLost)
		assert.Zero(t, testClock.Since(broken))
	})
}

func TestEndEventClosesSession(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		synctest.Wait()
		s.withMutex(func() { s.expireSession(s.sessions[uint64(session.ID())], lockstepv1.EndReason_END_REASON_BROKEN) })
		synctest.Wait()
		assert.ErrorIs(t, context.Cause(session.Context()), ErrSessionExpired, "before the next heartbeat")
	})
}

func TestEndReleasesEverything(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		g := mustAcquireLock(t, session.Lock("/a"))
		ctx := g.Context()
		waiting := acquireInBackground(t.Context(), session.Lock("/a"))
		require.NoError(t, session.End(t.Context()))
		assert.False(t, g.Held())
		assert.ErrorIs(t, context.Cause(ctx), ErrLost)
		require.ErrorIs(t, (<-waiting).err, ErrSessionExpired)
		assert.Zero(t, s.holderCount("/a"))
		assert.Empty(t, s.sessions)
		assert.Equal(t, StateExpired, session.State())
		_, err := session.Lock("/b").Acquire(t.Context())
		require.ErrorIs(t, err, ErrSessionExpired)
		require.ErrorIs(t, err, ReasonClosed)
	})
}

func TestNewEpochEndsEverySession(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		session := c.openSession(t)
		waiting := acquireInBackground(t.Context(), session.Lock("/a"))
		require.NoError(t, (<-waiting).err)
		waiting = acquireInBackground(t.Context(), session.Lock("/a"))
		s.withMutex(func() {
			s.epoch++
			clear(s.sessions)
			clear(s.locks)
		})
		s.net.CutConnections("c", "n1")
		err := (<-waiting).err
		require.ErrorIs(t, err, ErrSessionExpired)
		require.ErrorIs(t, err, ReasonNewEpoch)
		assert.EqualValues(t, 8, c.Home().Epoch())
		mustAcquireLock(t, c.openSession(t).Lock("/a"))
	})
}

func TestSessionOptionsAreChecked(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		for name, opts := range map[string][]SessionOption{
			"negative TTL":          {WithTTL(-time.Second)},
			"grace as long as TTL":  {WithTTL(5 * time.Second), WithGrace(5 * time.Second)},
			"grace below the drift": {WithTTL(101 * time.Second), WithGrace(2*time.Second - 1)},
			"negative grace":        {WithGrace(-1)},
			"endless label":         {WithLabel(string(make([]byte, maxStringBytes+1)))},
		} {
			_, err := c.NewSession(t.Context(), opts...)
			require.ErrorIs(t, err, ErrInvalid, name)
		}
		require.Empty(t, s.sessions)
	})
}

func TestRetriedOpenCreatesOneSession(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		s.withMutex(func() {
			s.dropResponse = func(*lockstepv1.NodeFrame) bool { s.dropResponse = nil; return true }
		})
		opened := make(chan error, 1)
		go func() {
			_, err := c.NewSession(t.Context())
			opened <- err
		}()
		sleep(time.Second)
		s.net.CutConnections("c", "n1")
		require.NoError(t, <-opened)
		s.withMutex(func() { assert.Len(t, s.sessions, 1) })
	})
}

func TestAbandonedOpenEndsTheSession(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		s.net.SetLatency("n1", "c", time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		_, err := c.NewSession(ctx, WithTTL(24*time.Hour))
		require.ErrorIs(t, err, ErrOutcomeUnknown)
		s.withMutex(func() { assert.Len(t, s.sessions, 1) })
		sleep(5 * time.Second)
		s.withMutex(func() { assert.Empty(t, s.sessions) })
	})
}

func TestResponseThatRacesWithATimeoutOpensNoSession(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		c := newFakeService(t, "n1").connect(t, "c")
		o := c.home.newOpenSessionRequest(nil)
		l := o.newSession.link
		o.link, o.responseConn = l, l.conn
		o.handler.onTimeout(&o.rpcCall)
		require.Error(t, (<-o.resultCh).err)
		opened := &lockstepv1.SessionOpened{Session: 7, TtlNs: int64(10 * time.Second), GraceNs: int64(time.Second)}
		o.handler.onResponse(&o.rpcCall, &lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionOpened{SessionOpened: opened}}, nil)
		assert.Zero(t, l.sessionCount())
	})
}

func TestSlowEventReaderDropsOldestEvents(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		events := session.Events()
		for range MaxSessionEvents {
			session.mu.Lock()
			session.setStateLocked(StateJeopardy, testClock.Now())
			session.setStateLocked(StateAlive, testClock.Now())
			session.mu.Unlock()
		}
		require.NoError(t, session.End(t.Context()))
		var last SessionEvent
		n := 0
		for e := range events {
			last = e
			n++
		}
		assert.Equal(t, MaxSessionEvents, n)
		assert.Equal(t, StateExpired, last.State, "the latest is never missed")
	})
}

func TestClosedClientRejectsCalls(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		session := c.openSession(t)
		g := mustAcquireLock(t, session.Lock("/a"))
		waiting := acquireInBackground(t.Context(), session.Lock("/a"))
		require.NoError(t, c.Close())
		require.NoError(t, c.Close(), "again")
		require.ErrorIs(t, (<-waiting).err, ReasonClosed)
		assert.False(t, g.Held())
		assert.ErrorIs(t, g.Release(t.Context()), ReasonClosed)
		assert.ErrorIs(t, session.End(t.Context()), ReasonClosed)
		_, err := c.NewSession(t.Context())
		require.ErrorIs(t, err, ReasonClosed)
		_, err = clientapi.Of(c).Status(t.Context(), "")
		require.ErrorIs(t, err, ReasonClosed)
		for _, err := range c.Watch(t.Context(), "/") {
			require.ErrorIs(t, err, ReasonClosed)
		}
		assert.Equal(t, 1, s.holderCount("/a"), "closing abandons, it does not release")
	})
}

func TestErrorDetails(t *testing.T) {
	e := &Error{
		Op: "acquire", Path: "/a", Err: ErrHeld, Holder: &GrantInfo{Session: 3, Token: 9},
		RetryAfter: time.Second, Cause: context.Canceled,
	}
	assert.EqualError(t, e, "lockstep: acquire /a: lock is held (held by session 3 with token 9) (try again in 1s): context canceled")
	require.ErrorIs(t, e, ErrHeld)
	require.ErrorIs(t, e, context.Canceled)
	gapErr := &CompactedError{OldestPosition: Position(logpos.NewPosition(3, 1))}
	require.ErrorIs(t, gapErr, ReasonCompacted)
	assert.False(t, errors.Is(gapErr, ErrHeld))
}

// A session that is alive but too slow to ever be valid must not block other clients.
func TestSlowClientLockIsReleased(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "a").openSession(t, WithTTL(3*time.Second), WithGrace(2*time.Second))
		for _, way := range [][2]string{{"a", "n1"}, {"n1", "a"}} {
			s.net.SetLatency(way[0], way[1], 700*time.Millisecond)
		}
		sleep(5 * time.Second)
		_, err := session.Lock("/slow").Acquire(t.Context())
		require.ErrorIs(t, err, ErrLost)
		require.ErrorContains(t, err, "use a longer TTL")
		sleep(5 * time.Second)
		assert.Zero(t, s.holderCount("/slow"))
		assert.NoError(t, session.Context().Err(), "the session goes on")
	})
}

// If the grace period is most of the TTL, each heartbeat keeps the session valid only briefly.
func TestLongGraceLeavesNoGapsBetweenHeartbeats(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session, err := s.connect(t, "a").NewSession(t.Context(), WithTTL(10*time.Second), WithGrace(8*time.Second))
		require.NoError(t, err)
		events := session.Events()
		require.Equal(t, StateAlive, (<-events).State)
		sleep(time.Minute)
		require.Empty(t, events, "the session was always valid")
	})
}

// Validity is measured from when OpenSession was first sent, so the first heartbeat must be scheduled
// from that time too.
func TestFirstHeartbeatIsTimedFromRequest(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		first := make(chan time.Time, 100)
		s.withMutex(func() {
			s.onHeartbeats = func(r *lockstepv1.SendHeartbeats) bool {
				if len(r.GetHeartbeats()) > 0 {
					first <- testClock.Now()
				}
				return true
			}
		})
		slow := simnet.LinkQuality{Latency: 700 * time.Millisecond}
		s.net.SetLink("c", "n1", slow)
		s.net.SetLink("n1", "c", slow)
		asked := testClock.Now()
		session := c.openSession(t)
		require.Greater(t, testClock.Since(asked), time.Second)
		s.net.SetLink("c", "n1", simnet.LinkQuality{})
		assert.Equal(t, session.TTL()/heartbeatsPerTTL, (<-first).Sub(asked))
	})
}
