package client

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/clientapi"
)

func TestImmediateGrantHoldStartsAtFirstSend(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		clientapi.Of(session).DisableHoldMargin()
		s.net.SetLatency("c", "n1", 200*time.Millisecond)
		s.net.SetLatency("n1", "c", 200*time.Millisecond)
		sent := testClock.Now()
		g := mustAcquireLock(t, session.Lock("/a", WithHold(2*time.Second)))
		assert.Equal(t, sent.Add(1960*time.Millisecond), g.HeldUntil())
		ctx := g.Context()
		<-ctx.Done()
		assert.Equal(t, 1960*time.Millisecond, testClock.Since(sent))
		assert.ErrorContains(t, context.Cause(ctx), "the hold has expired")
		assert.Equal(t, StateAlive, session.State())
		sleep(time.Second)
		assert.Zero(t, s.holderCount("/a"))
	})
}

func TestHoldExpiryCancelsCtxBetweenHeartbeats(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		session := newFakeService(t, "n1").connect(t, "c").openSession(t)
		g := mustAcquireLock(t, session.Lock("/a", WithHold(100*time.Millisecond)))
		until := g.HeldUntil()
		<-g.Context().Done()
		assert.Equal(t, until, testClock.Now())
	})
}

// The grants share one timer. Their limits are set out of order, and fall between the periodic checks.
func TestEachContextIsCanceledWhenItsGrantExpires(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		var checks sync.WaitGroup
		expectCancelAtExpiry := func(g *Grant) {
			until, ctx := g.HeldUntil(), g.Context()
			checks.Go(func() {
				<-ctx.Done()
				assert.Equal(t, until, testClock.Now(), g.Path())
			})
		}
		for _, hold := range []time.Duration{777, 111, 1333, 113, 3001, 779} {
			expectCancelAtExpiry(mustAcquireLock(t, session.Lock(fmt.Sprintf("/%d", int(hold)), WithHold(hold*time.Millisecond))))
		}
		checks.Wait()

		unlimited, long := mustAcquireLock(t, session.Lock("/unlimited")), mustAcquireLock(t, session.Lock("/long", WithHold(time.Hour)))
		s.net.Partition("c", "n1")
		expectCancelAtExpiry(unlimited)
		expectCancelAtExpiry(long)
		checks.Wait()
	})
}

func TestRetriesDoNotExtendHold(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		clientapi.Of(session).DisableHoldMargin()
		sent := testClock.Now()
		drop := true
		s.withMutex(func() {
			s.dropResponse = func(f *lockstepv1.NodeFrame) bool { return drop && f.GetGranted() != nil }
		})
		waiting := acquireInBackground(t.Context(), session.Lock("/a", WithHold(5*time.Second)))
		sleep(time.Second)
		s.withMutex(func() { drop = false })
		s.net.CutConnections("c", "n1")
		got := <-waiting
		require.NoError(t, got.err)
		assert.Equal(t, sent.Add(4900*time.Millisecond), got.grant.HeldUntil())
	})
}

func TestHoldIsFetchedAfterWait(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		g := mustAcquireLock(t, c.openSession(t).Lock("/a"))
		waiting := acquireInBackground(t.Context(), c.openSession(t).Lock("/a", WithHold(5*time.Second)))
		sleep(8 * time.Second)
		s.net.SetLatency("n1", "c", 300*time.Millisecond)
		require.NoError(t, g.Release(t.Context()))
		got := <-waiting
		require.NoError(t, got.err)
		// The lock was granted at 8s. The client received the event at 8.3s and queried the remaining hold
		// time, which was 4.7s.
		asked := testClock.Now().Add(-300 * time.Millisecond)
		assert.Equal(t, asked.Add(4700*time.Millisecond*98/100-4700*time.Millisecond/stopMarginDivisor), got.grant.HeldUntil())
	})
}

func TestReentryKeepsTheHold(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		session := s.connect(t, "c").openSession(t)
		lock := session.Lock("/a", WithHold(5*time.Second))
		first := mustAcquireLock(t, lock)
		until := first.HeldUntil()
		sleep(2 * time.Second)
		assert.Equal(t, until, mustAcquireLock(t, lock, Within(first), Reentrant()).HeldUntil())
	})
}

type lineWriter chan string

func (w lineWriter) Write(p []byte) (int, error) {
	w <- string(p)
	return len(p), nil
}

func TestDroppedGrantWarnsAndStaysHeld(t *testing.T) {
	warnings := make(lineWriter, 1) // cleanups run outside the synctest bubble
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c", func(cfg *clientapi.Config) { cfg.TTL = 5 * time.Second })
		c.home.deps.WarningLogger = slog.New(slog.NewTextHandler(warnings, nil))
		g, err := c.Acquire(t.Context(), "/a")
		require.NoError(t, err)
		assert.Equal(t, 5*time.Second, g.Session().TTL())
		for len(warnings) == 0 {
			runtime.GC()
		}
		assert.Contains(t, <-warnings, "path=/a acquired_at=")
		mustAcquireLock(t, c.openSession(t).Lock("/b"))
		for len(warnings) == 0 {
			runtime.GC()
		}
		assert.Contains(t, <-warnings, "path=/b acquired_at=")
		sleep(time.Minute)
		assert.Equal(t, 1, s.holderCount("/a"))
	})
}

func TestLostLockThatIsKeptWarnsOnce(t *testing.T) {
	for name, lose := range map[string]func(*fakeService, *clientProcess, *Grant){
		"revocation": func(s *fakeService, _ *clientProcess, g *Grant) { s.revokeGrant("/a", g.Token()) },
		"close":      func(_ *fakeService, c *clientProcess, _ *Grant) { _ = c.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			runInVirtualTime(t, func(t *testing.T) {
				s, warnings := newFakeService(t, "n1"), make(lineWriter, 2)
				c := s.connect(t, "c")
				c.home.deps.WarningLogger = slog.New(slog.NewTextHandler(warnings, nil))
				require.ErrorIs(t, c.Do(t.Context(), "/a", func(_ context.Context, g *Grant) error {
					lose(s, c, g)
					sleep(g.Session().Grace() - time.Second)
					assert.Empty(t, warnings)
					sleep(time.Hour)
					assert.Equal(t, 1, s.holderCount("/a"))
					return nil
				}), ErrLost)
				require.Len(t, warnings, 1)
				assert.Contains(t, <-warnings, "path=/a cause=")
			})
		})
	}
}
