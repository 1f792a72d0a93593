package client

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/clientapi"
)

func (s *fakeService) failRequestsWith(code lockstepv1.Code) {
	s.withMutex(func() { s.injectedProblem = &lockstepv1.Problem{Code: code, Detail: "out of order"} })
}

func TestCallsDoNotHang(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		session := c.openSession(t, WithTTL(time.Hour))
		g := mustAcquireLock(t, session.Lock("/a"))
		s.failRequestsWith(lockstepv1.Code_CODE_NO_QUORUM)
		timed := func(what string, do func() error) {
			began := testClock.Now()
			err := do()
			require.ErrorIs(t, err, ErrUnavailable, what)
			assert.ErrorContains(t, err, "out of order", what)
			assert.InDelta(t, 10, testClock.Since(began).Seconds(), 1, what)
		}
		timed("read", func() error {
			for _, err := range c.ListLocks(t.Context(), "/").All() {
				return err
			}
			return nil
		})
		timed("session", func() error { _, err := c.NewSession(t.Context()); return err })
		timed("validate", func() error { return g.Validate(t.Context()) })
		timed("release", func() error { return g.Release(t.Context()) })
		timed("end", func() error { return session.End(t.Context()) })
		s.withMutex(func() { s.injectedProblem = nil })
		sleep(5 * time.Second)
		assert.Zero(t, s.holderCount("/a"), "the release went on in the background")
		assert.Empty(t, s.sessions, "and so did the end; the session that was given up is gone, too")
		s.requireAtMostOnce(t)
	})
}

// The OpenSession response is lost, so the session may exist.
func TestLostOpenResponseReportsUnknownOutcome(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		s.withMutex(func() { s.dropResponse = func(f *lockstepv1.NodeFrame) bool { return f.GetSessionOpened() != nil } })
		_, err := c.NewSession(t.Context(), WithTTL(time.Hour))
		require.ErrorIs(t, err, ErrUnavailable)
		require.ErrorIs(t, err, ErrOutcomeUnknown)
		assert.Len(t, s.sessions, 1)
	})
}

func TestBacklogWaitIsBounded(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t, WithTTL(time.Hour))
		s.failRequestsWith(lockstepv1.Code_CODE_NO_LEADER)
		var waiting []<-chan acquireResult
		for range maxInFlightWrites + 5 {
			waiting = append(waiting, acquireInBackground(t.Context(), session.Lock("/a", WithMode(ModeShared))))
		}
		sleep(5 * time.Second)
		late := acquireInBackground(t.Context(), session.Lock("/a", WithMode(ModeShared)))
		for _, w := range waiting {
			require.ErrorIs(t, (<-w).err, ErrUnavailable)
		}
		require.ErrorIs(t, (<-late).err, ErrUnavailable)
		s.withMutex(func() { s.injectedProblem = nil })
		sleep(10 * time.Second)
		assert.Zero(t, s.holderCount("/a"))
		mustAcquireLock(t, session.Lock("/a"))
		s.requireAtMostOnce(t)
	})
}

// The window is full of requests with unknown outcomes, so they cannot be canceled until their
// responses free up sequence numbers.
func TestFullWindowOfUnknownOutcomesDrains(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t, WithTTL(time.Hour))
		s.withMutex(func() {
			s.dropResponse = func(*lockstepv1.NodeFrame) bool { return true }
		})
		var waiting []<-chan acquireResult
		for i := range maxInFlightWrites {
			waiting = append(waiting, acquireInBackground(t.Context(), session.Lock(fmt.Sprint("/", i))))
		}
		for _, w := range waiting {
			require.ErrorIs(t, (<-w).err, ErrOutcomeUnknown)
		}
		for i := range maxInFlightWrites {
			require.Equal(t, 1, s.holderCount(fmt.Sprint("/", i)))
		}
		s.withMutex(func() { s.dropResponse = nil })
		s.net.CutConnections("c", "n1")
		mustAcquireLock(t, session.Lock("/b"))
		sleep(5 * time.Second)
		for i := range maxInFlightWrites {
			assert.Zero(t, s.holderCount(fmt.Sprint("/", i)))
		}
		assert.Equal(t, session.requestWindow.lastSequence, session.requestWindow.ackedThrough)
		s.requireAtMostOnce(t)
	})
}

func TestRetryableErrorsAreRetried(t *testing.T) {
	for _, code := range []lockstepv1.Code{
		lockstepv1.Code_CODE_NO_LEADER, lockstepv1.Code_CODE_NO_QUORUM, lockstepv1.Code_CODE_RESOURCE_EXHAUSTED,
		lockstepv1.Code_CODE_STOPPING, lockstepv1.Code_CODE_UNKNOWN_OUTCOME, lockstepv1.Code_CODE_NOT_BOUND,
	} {
		t.Run(code.String(), func(t *testing.T) {
			runInVirtualTime(t, func(t *testing.T) {
				s := newFakeService(t, "n1")
				session := s.connect(t, "c").openSession(t)
				s.failRequestsWith(code)
				waiting := acquireInBackground(t.Context(), session.Lock("/a"))
				sleep(3 * time.Second)
				s.withMutex(func() { s.injectedProblem = nil })
				got := <-waiting
				require.NoError(t, got.err)
				sleep(10 * time.Second)
				assert.True(t, got.grant.Held())
				s.requireAtMostOnce(t)
			})
		})
	}
}

func TestSessionSurvivesLostBinding(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		g := mustAcquireLock(t, s.connect(t, "c").openSession(t).Lock("/a"))
		s.withMutex(func() { s.dropBindingsOnce = true })
		sleep(time.Minute)
		assert.False(t, s.dropBindingsOnce)
		assert.True(t, g.Held(), "the session was bound again")
	})
}

func TestPermanentErrors(t *testing.T) {
	for code, want := range map[lockstepv1.Code]error{
		lockstepv1.Code_CODE_INVALID:              ErrInvalid,
		lockstepv1.Code_CODE_NOT_PERMITTED:        ErrNotPermitted,
		lockstepv1.Code_CODE_TOO_STALE:            ReasonTooStale,
		lockstepv1.Code_CODE_INCOMPATIBLE_VERSION: ReasonIncompatibleVersion,
		lockstepv1.Code_CODE_WRONG_CLUSTER:        ReasonWrongCluster,
		lockstepv1.Code_CODE_WRONG_EPOCH:          ReasonNewEpoch,
	} {
		t.Run(code.String(), func(t *testing.T) {
			runInVirtualTime(t, func(t *testing.T) {
				s := newFakeService(t, "n1")
				session := s.connect(t, "c").openSession(t)
				s.failRequestsWith(code)
				_, err := session.Lock("/a").Acquire(t.Context())
				require.ErrorIs(t, err, want)
				s.withMutex(func() { s.injectedProblem = nil })
			})
		})
	}
}

func TestSessionRebindsAfterLostBinding(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		g := mustAcquireLock(t, session.Lock("/a"))
		forget := func() {
			s.withMutex(func() {
				for _, x := range s.sessions {
					clear(x.eventStream.boundSessions)
				}
			})
		}
		forget()
		mustAcquireLock(t, session.Lock("/b"))
		for range 5 {
			forget()
			sleep(5 * time.Second)
			require.True(t, g.Held())
		}
	})
}

func TestFailedHeartbeatsAreRetriedEarly(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		beats := 0
		s.withMutex(func() {
			s.onHeartbeats = func(*lockstepv1.SendHeartbeats) bool { beats++; return true }
			s.injectedProblem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_LEADER}
		})
		sleep(4 * time.Second)
		assert.Greater(t, beats, 4, "sooner than every TTL/5")
		s.withMutex(func() { s.injectedProblem = nil })
		sleep(2 * time.Second)
		assert.Greater(t, testClock.Until(session.ValidUntil()), 3*time.Second)
	})
}

func TestStoppedWatchIsRestarted(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		w := newFakeWatchServer(s)
		serve := s.onWatch
		reasons := []lockstepv1.WatchEnded_Reason{
			lockstepv1.WatchEnded_REASON_STOPPED, lockstepv1.WatchEnded_REASON_TOO_SLOW, lockstepv1.WatchEnded_REASON_UNSPECIFIED, 99,
		}
		s.onWatch = func(o *fakeStream, start *lockstepv1.StartWatch) {
			if len(reasons) == 0 {
				serve(o, start)
				return
			}
			end := &lockstepv1.WatchEnded{Reason: reasons[0]}
			reasons = reasons[1:]
			w.send(o, &lockstepv1.WatchFrame{Watch: start.GetWatch(), Body: &lockstepv1.WatchFrame_Ended{Ended: end}})
		}
		w.appendEvents(3)
		c := s.connect(t, "c")
		for e, err := range c.Watch(t.Context(), "/", WatchAfter(Position{})) {
			require.NoError(t, err)
			assert.EqualValues(t, 1, e.Token)
			break
		}
		assert.Empty(t, reasons)
	})
}

// The client tolerates responses that do not match their requests.
func TestMismatchedResponsesReturnErrors(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		session := c.openSession(t)
		g := mustAcquireLock(t, session.Lock("/a"))
		s.withMutex(func() {
			s.dropResponse = func(f *lockstepv1.NodeFrame) bool {
				f.Body = &lockstepv1.NodeFrame_WaiterList{WaiterList: &lockstepv1.WaiterList{}}
				return false
			}
		})
		_, err := session.Lock("/b").Acquire(t.Context())
		require.ErrorIs(t, err, ReasonIncompatibleVersion)
		require.ErrorIs(t, g.Validate(t.Context()), ReasonIncompatibleVersion)
		_, err = c.NewSession(t.Context())
		require.ErrorIs(t, err, ReasonIncompatibleVersion)
		for _, err := range c.ListLocks(t.Context(), "/").All() {
			require.ErrorIs(t, err, ReasonIncompatibleVersion)
		}
		for _, err := range clientapi.Of(c).ListSessions(t.Context()).All() {
			require.ErrorIs(t, err, ReasonIncompatibleVersion)
		}
	})
}

func TestStrayResponsesAreIgnored(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		s.withMutex(func() {
			for _, x := range s.sessions {
				_ = x.eventStream.writer.TryEnqueueMessage(&lockstepv1.NodeFrame{Id: 1 << 40, Body: &lockstepv1.NodeFrame_Released{}})
				_ = x.eventStream.writer.TryEnqueueMessage(&lockstepv1.NodeFrame{Id: 1, Body: &lockstepv1.NodeFrame_Released{}})
				_ = x.eventStream.writer.TryEnqueueMessage(&lockstepv1.NodeFrame{
					Body: &lockstepv1.NodeFrame_SessionEvents{SessionEvents: &lockstepv1.SessionEvents{Session: 999}},
				})
			}
		})
		synctest.Wait()
		assert.True(t, mustAcquireLock(t, session.Lock("/a")).Held())
	})
}

// The caller cancels just before the request times out.
func TestWithdrawnWriteReportsOutageCause(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t, WithTTL(time.Hour))
		s.failRequestsWith(lockstepv1.Code_CODE_UNKNOWN_OUTCOME)
		ctx, cancel := context.WithTimeout(t.Context(), clientapi.DefaultConfig().RequestTimeout-50*time.Millisecond)
		defer cancel()
		_, err := session.SetValue(ctx, "/a", []byte("1"))
		require.ErrorIs(t, err, ErrOutcomeUnknown)
		assert.ErrorContains(t, err, "out of order")
	})
}

func TestHeartbeatBatchIsForgottenOnlyIfOldAndSuperseded(t *testing.T) {
	sentAt := testClock.Now()
	stream := newHeartbeatStream()
	for range 2 * minTrackedHeartbeatFrames {
		stream.lastID++
		stream.batchesByID[stream.lastID] = heartbeatBatch{sentAt: validity.ClockReading{Mono: sentAt}, longestTTL: time.Minute}
	}
	stream.forgetLostBatches(sentAt.Add(time.Minute))
	require.Len(t, stream.batchesByID, 2*minTrackedHeartbeatFrames)
	stream.forgetLostBatches(sentAt.Add(time.Hour))
	require.Len(t, stream.batchesByID, minTrackedHeartbeatFrames)
	require.Contains(t, stream.batchesByID, stream.lastID)
}

// A session sends a heartbeat as soon as it is bound, so bind responses that trickle in cause one batch each.
func TestEveryHeartbeatInBurstExtendsValidity(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		sessions := make([]*Session, 2*minTrackedHeartbeatFrames)
		for i := range sessions {
			sessions[i] = c.openSession(t)
		}
		sleep(time.Second)
		s.net.SetLatency("n1", "c", 100*time.Millisecond)
		validUntil := sessions[0].ValidUntil()
		link := c.home.links[0]
		for _, session := range sessions {
			link.rebindSession(session, link.conn)
			sleep(time.Millisecond)
		}
		sleep(500 * time.Millisecond)
		for i, session := range sessions {
			require.Greater(t, session.ValidUntil().Sub(validUntil), 500*time.Millisecond, "session %d", i)
		}
	})
}

// A NOT_BOUND response can arrive after the session has ended for another reason.
func TestEndedSessionIsNotBoundAgain(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		session := c.openSession(t)
		require.NoError(t, session.End(t.Context()))
		binds := 0
		s.withMutex(func() {
			s.dropRequest = func(f *lockstepv1.ClientFrame) bool {
				if f.GetBindSession() != nil {
					binds++
				}
				return false
			}
		})
		link := c.home.links[0]
		link.rebindSession(session, link.conn)
		synctest.Wait()
		require.Zero(t, binds)
	})
}

// A session that is still releasing its locks needs the bind, and the connection.
func TestClosingLinkKeepsPendingBind(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		session := c.openSession(t)
		s.net.SetLatency("n1", "c", 10*time.Millisecond)
		link := c.home.links[0]
		n := link.conn
		link.rebindSession(session, n)
		link.close()
		sleep(100 * time.Millisecond)
		require.NoError(t, context.Cause(n.ctx))
		require.Same(t, n, session.boundConn)
	})
}
