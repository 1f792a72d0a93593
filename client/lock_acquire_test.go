package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func TestAcquireAndRelease(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		lock := session.Lock("/a")
		g := mustAcquireLock(t, lock)
		assert.True(t, g.Held())
		assert.Equal(t, "/a", g.Path())
		assert.Equal(t, ModeExclusive, g.Mode())
		assert.EqualValues(t, 1, g.Token())
		assert.NoError(t, g.Context().Err())
		require.NoError(t, g.Validate(t.Context()))

		ctx := g.Context()
		require.NoError(t, g.Release(t.Context()))
		assert.False(t, g.Held())
		assert.ErrorIs(t, context.Cause(ctx), ReasonReleased)
		assert.ErrorIs(t, g.Release(t.Context()), ReasonNotHeld, "released twice")
		assert.ErrorIs(t, g.Validate(t.Context()), ReasonNotHeld)
		assert.Zero(t, s.holderCount("/a"))
	})
}

func TestReentrantAcquiresShareTheGrant(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		lock := session.Lock("/a")
		first := mustAcquireLock(t, lock)
		second := mustAcquireLock(t, lock, Within(first), Reentrant())
		assert.Equal(t, first.Token(), second.Token())
		require.NoError(t, first.Release(t.Context()))
		assert.False(t, first.Held())
		assert.True(t, second.Held())
		assert.NoError(t, second.Context().Err())
		require.NoError(t, second.Release(t.Context()))
		assert.False(t, second.Held())
		assert.Zero(t, s.holderCount("/a"))
	})
}

func TestUsersOfOneHandleExcludeEachOther(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		lock := c.openSession(t).Lock("/a")
		owners, inside := map[OwnerID]bool{}, 0
		var all sync.WaitGroup
		for range 5 {
			all.Go(func() {
				assert.NoError(t, lock.Do(t.Context(), func(_ context.Context, g *Grant) error {
					inside++
					assert.Equal(t, 1, inside)
					owners[g.Owner()] = true
					<-c.home.clock().After(time.Second)
					inside--
					return nil
				}))
			})
		}
		all.Wait()
		assert.Len(t, owners, 5)
		g := mustAcquireLock(t, lock)
		assert.Equal(t, lock.Owner(), g.Owner(), "it keeps its owner, and so its age")
	})
}

func TestHandlesOfOneSessionExcludeEachOther(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		mustAcquireLock(t, session.Lock("/a"))
		_, err := session.Lock("/a").TryAcquire(t.Context())
		require.ErrorIs(t, err, ErrHeld)
		var e *Error
		require.ErrorAs(t, err, &e)
		assert.Equal(t, session.ID(), e.Holder.Session)
	})
}

func TestWaiterIsGrantedByPush(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		g := mustAcquireLock(t, c.openSession(t).Lock("/a"))
		waiting := acquireInBackground(t.Context(), c.openSession(t).Lock("/a"))
		require.Equal(t, 1, s.waiterCount("/a"))
		require.NoError(t, g.Release(t.Context()))
		got := <-waiting
		require.NoError(t, got.err)
		assert.True(t, got.grant.Held())
		assert.Equal(t, g.Token(), got.grant.Floor())
	})
}

func TestWaiterPollsAfterLostPush(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		g := mustAcquireLock(t, c.openSession(t).Lock("/a"))
		waiting := acquireInBackground(t.Context(), c.openSession(t).Lock("/a"))
		s.withMutex(func() { s.dropEvents = true })
		require.NoError(t, g.Release(t.Context()))
		got := <-waiting
		require.NoError(t, got.err)
		assert.True(t, got.grant.Held())
	})
}

func TestWaiterIsGrantedAcrossReconnect(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		holder, waiter := s.connect(t, "holder"), s.connect(t, "c2") // equal-length names would generate the same secret
		g := mustAcquireLock(t, holder.openSession(t).Lock("/a"))
		waiting := acquireInBackground(t.Context(), waiter.openSession(t).Lock("/a"))
		require.Equal(t, 1, s.waiterCount("/a"))
		s.net.Partition("c2", "n1")
		require.NoError(t, g.Release(t.Context()))
		sleep(time.Second)
		s.net.CutConnections("c2", "n1")
		s.net.HealAll()
		got := <-waiting
		require.NoError(t, got.err)
		assert.True(t, got.grant.Held())
	})
}

func TestWaitTimeout(t *testing.T) {
	for name, mute := range map[string]bool{"told": false, "found by asking": true} {
		t.Run(name, func(t *testing.T) {
			runInVirtualTime(t, func(t *testing.T) {
				s := newFakeService(t, "n1")
				c := s.connect(t, "c")
				mustAcquireLock(t, c.openSession(t).Lock("/a"))
				s.withMutex(func() { s.dropEvents = mute })
				_, err := c.openSession(t).Lock("/a").Acquire(t.Context(), WithWait(3*time.Second))
				require.ErrorIs(t, err, ErrTimeout)
				assert.NotErrorIs(t, err, ErrOutcomeUnknown)
			})
		})
	}
}

func TestContextWithdrawsTheWaiter(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		mustAcquireLock(t, c.openSession(t).Lock("/a"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.openSession(t).Lock("/a").Acquire(ctx)
		require.ErrorIs(t, err, ErrTimeout)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		assert.NotErrorIs(t, err, ErrOutcomeUnknown)
		assert.Zero(t, s.waiterCount("/a"))
	})
}

func TestDoneContextSendsNothing(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := session.Lock("/a").Acquire(ctx)
		require.ErrorIs(t, err, context.Canceled)
		assert.Empty(t, s.executionCounts)
	})
}

// Drop the responses to both the acquire and its cancellation. The outcome is unknown, but no grant may leak.
func TestUnknownOutcomeLeaksNoLock(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		s.withMutex(func() { s.dropResponse = func(*lockstepv1.NodeFrame) bool { return true } })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := session.Lock("/a").Acquire(ctx)
		require.ErrorIs(t, err, ErrOutcomeUnknown)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, 1, s.holderCount("/a"), "it was granted")
		s.withMutex(func() { s.dropResponse = nil })
		s.net.CutConnections("c", "n1")
		sleep(5 * time.Second)
		assert.Zero(t, s.holderCount("/a"), "released in the background")
		assert.Equal(t, StateAlive, session.State())
		s.requireAtMostOnce(t)
		assert.Equal(t, session.requestWindow.lastSequence, session.requestWindow.ackedThrough, "every sequence has come to an end")
	})
}

// The server discards a wait's outcome once the client acknowledges it. The response to a late
// cancellation then omits the grant, so the client must track it.
func TestLateCancelReportsGrantLostInStateFetch(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		blocker := mustAcquireLock(t, s.connect(t, "other").openSession(t).Lock("/a"))
		session := s.connect(t, "c").openSession(t)
		s.withMutex(func() {
			s.dropEvents = true
			s.dropResponse = func(f *lockstepv1.NodeFrame) bool { return f.GetQueued() != nil }
			s.dropRequest = func(f *lockstepv1.ClientFrame) bool { return f.GetCancel() != nil || f.GetGetSession() != nil }
		})
		ctx, giveUp := context.WithCancel(t.Context())
		done := acquireInBackground(ctx, session.Lock("/a", WithHold(100*time.Millisecond)))
		require.NoError(t, blocker.Release(t.Context()))
		sleep(time.Second)
		giveUp()
		synctest.Wait()
		s.withMutex(func() { s.dropRequest = func(f *lockstepv1.ClientFrame) bool { return f.GetCancel() != nil } })
		s.net.CutConnections("c", "n1") // the client fetches the state
		sleep(acquireCancelTimeout / 3)
		mustAcquireLock(t, session.Lock("/b")) // and acknowledges it
		s.withMutex(func() {
			assert.Empty(t, s.sessions[uint64(session.ID())].waitOutcomes)
			s.dropRequest = nil
		})
		s.net.CutConnections("c", "n1") // the cancellation arrives
		require.ErrorIs(t, (<-done).err, ErrLost)
	})
}

func TestNoQuorumError(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t, WithTTL(time.Minute))
		s.withMutex(func() {
			s.injectedProblem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_QUORUM, Detail: "no quorum: start the nodes that are down"}
		})
		began := testClock.Now()
		_, err := session.Lock("/a").Acquire(t.Context())
		require.ErrorIs(t, err, ErrUnavailable)
		assert.NotErrorIs(t, err, ErrOutcomeUnknown, "every attempt was rejected unexecuted")
		assert.ErrorContains(t, err, "start the nodes that are down")
		assert.InDelta(t, 10*time.Second, testClock.Since(began), float64(time.Second))

		s.withMutex(func() { s.injectedProblem = nil })
		mustAcquireLock(t, session.Lock("/b"))
		sleep(3 * time.Second)
		assert.Zero(t, s.holderCount("/a"), "what was given up is withdrawn")
		s.requireAtMostOnce(t)
	})
}

func TestUnknownOutcomeIsRetried(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		s.withMutex(func() {
			s.dropResponse = func(f *lockstepv1.NodeFrame) bool {
				// The acquire is executed, but its outcome is unknown to the caller.
				s.dropResponse = nil
				f.Body = &lockstepv1.NodeFrame_Problem{Problem: &lockstepv1.Problem{Code: lockstepv1.Code_CODE_UNKNOWN_OUTCOME}}
				return false
			}
		})
		g := mustAcquireLock(t, session.Lock("/a"))
		assert.True(t, g.Held())
		s.requireAtMostOnce(t)
	})
}

func TestRequestsQueueWhenWindowIsFull(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		held := 0
		s.withMutex(func() {
			s.dropRequest = func(f *lockstepv1.ClientFrame) bool {
				if f.GetAcquire() != nil {
					held++
				}
				return f.GetAcquire() != nil
			}
		})
		var waiting []<-chan acquireResult
		for i := range maxInFlightWrites + 20 {
			waiting = append(waiting, acquireInBackground(t.Context(), session.Lock(fmt.Sprint("/", i))))
		}
		s.withMutex(func() { assert.Equal(t, maxInFlightWrites, held); s.dropRequest = nil })
		s.net.CutConnections("c", "n1")
		for _, w := range waiting {
			got := <-w
			require.NoError(t, got.err)
		}
		s.requireAtMostOnce(t)
	})
}

func TestInvalidRequestsAreRejectedLocally(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		for name, lock := range map[string]*Lock{
			"no slash":       session.Lock("a"),
			"empty":          session.Lock(""),
			"over-long":      session.Lock("/" + string(make([]byte, maxStringBytes))),
			"negative hold":  session.Lock("/a", WithHold(-1)),
			"negative delay": session.Lock("/a", WithLockDelay(-1)),
		} {
			_, err := lock.Acquire(t.Context())
			require.ErrorIs(t, err, ErrInvalid, name)
		}
		assert.Empty(t, s.executionCounts)
	})
}

// The context is canceled while the grant is in flight.
func TestCancelRacingWithGrantLeaksNoLock(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		s.net.SetLatency("n1", "c", 300*time.Millisecond)
		for _, after := range []time.Duration{0, time.Millisecond, 299 * time.Millisecond, 300 * time.Millisecond, 301 * time.Millisecond} {
			ctx, cancel := context.WithTimeout(t.Context(), after)
			g, err := session.Lock("/a").Acquire(ctx)
			cancel()
			if err == nil {
				require.NoError(t, g.Release(t.Context()))
			} else {
				require.True(t, errors.Is(err, ErrTimeout) || errors.Is(err, ErrUnavailable), "%v", err)
				require.NotErrorIs(t, err, ErrOutcomeUnknown)
				assert.Zero(t, s.holderCount("/a"), "told that nothing is held, context ended after %v", after)
			}
			sleep(2 * time.Second)
			assert.Zero(t, s.holderCount("/a"), "context ended after %v", after)
			assert.Equal(t, session.requestWindow.lastSequence, session.requestWindow.ackedThrough)
		}
		s.requireAtMostOnce(t)
	})
}

func TestReleaseRetriesInBackground(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		g := mustAcquireLock(t, session.Lock("/a"))
		s.net.Partition("c", "n1")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := g.Release(ctx)
		require.ErrorIs(t, err, ErrOutcomeUnknown)
		assert.False(t, g.Held(), "validity ended before the request left")
		assert.Equal(t, 1, s.holderCount("/a"))
		s.net.HealAll()
		require.NoError(t, g.Release(t.Context()), "waits for the same release")
		assert.Zero(t, s.holderCount("/a"))
		assert.ErrorIs(t, g.Release(t.Context()), ReasonNotHeld)
		s.requireAtMostOnce(t)
	})
}

// The outer grant is released after the server applies the reentrant acquire, but before the response arrives.
func TestReentrySurvivesTheReleaseOfItsOuterGrant(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		lock := s.connect(t, "c").openSession(t).Lock("/a")
		outer := mustAcquireLock(t, lock)
		s.withMutex(func() {
			s.dropRequest = func(f *lockstepv1.ClientFrame) bool {
				if f.GetAcquire() != nil {
					outer.beginRelease()
				}
				return false
			}
		})
		inner := mustAcquireLock(t, lock, Within(outer), Reentrant())
		sleep(time.Second)
		assert.Equal(t, outer.Token(), inner.Token())
		assert.True(t, inner.Held())
		assert.False(t, outer.Held())
		require.NoError(t, inner.Release(t.Context()))
		assert.Zero(t, s.holderCount("/a"))
	})
}

func TestDo(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		lock := session.Lock("/a")
		broken := errors.New("broken")
		err := lock.Do(t.Context(), func(ctx context.Context, g *Grant) error {
			assert.True(t, g.Held())
			assert.NoError(t, ctx.Err())
			return broken
		})
		require.ErrorIs(t, err, broken)
		assert.Zero(t, s.holderCount("/a"))

		assert.Panics(t, func() {
			_ = lock.Do(t.Context(), func(context.Context, *Grant) error { panic("in the middle") })
		})
		assert.Zero(t, s.holderCount("/a"))

		// The grant becomes invalid while fn is running.
		err = lock.Do(t.Context(), func(ctx context.Context, g *Grant) error {
			s.net.Partition("c", "n1")
			<-ctx.Done()
			assert.False(t, g.Held())
			s.net.HealAll()
			return context.Cause(ctx)
		})
		require.ErrorIs(t, err, ReasonJeopardy)
	})
}
