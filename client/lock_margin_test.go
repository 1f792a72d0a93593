package client

import (
	"context"
	"log/slog"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// warningLog collects a client's warnings. Cleanups write to it from outside the synctest bubble.
type warningLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (w *warningLog) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.Write(p)
}

func (w *warningLog) count(text string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Count(w.text.String(), text)
}

// connectTracking returns a client that detects dropped grants, as one from Open does.
func (s *fakeService) connectTracking(t *testing.T) (*clientProcess, *warningLog) {
	t.Helper()
	c, warnings := s.connect(t, "c"), new(warningLog)
	c.home.deps.WarningLogger = slog.New(slog.NewTextHandler(warnings, nil))
	return c, warnings
}

func mustAcquirePath(t *testing.T, c *clientProcess, path string, opts ...LockOption) *Grant {
	t.Helper()
	g, err := c.Acquire(t.Context(), path, opts...)
	require.NoError(t, err)
	return g
}

// loseGrantsInOutage makes the client lose its monitored grants while its session survives.
func (p *clientProcess) loseGrantsInOutage() {
	p.skew.suspendedNanos.Add(int64(time.Minute))
	p.home.defaultSession.session.State()
}

func countForcedCollections() uint32 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.NumForcedGC
}

func TestLostGrantStaysHeldUntilReleased(t *testing.T) {
	for name, lose := range map[string]func(*fakeService, *clientProcess, *Grant){
		"revocation": func(s *fakeService, _ *clientProcess, g *Grant) { s.revokeGrant("/a", g.Token()) },
		"outage":     func(_ *fakeService, c *clientProcess, _ *Grant) { c.loseGrantsInOutage() },
		"outage, then revocation": func(s *fakeService, c *clientProcess, g *Grant) {
			c.loseGrantsInOutage()
			sleep(time.Minute)
			s.revokeGrant("/a", g.Token())
		},
	} {
		t.Run(name, func(t *testing.T) {
			runInVirtualTime(t, func(t *testing.T) {
				s := newFakeService(t, "n1")
				c, warnings := s.connectTracking(t)
				g := mustAcquirePath(t, c, "/a")
				ctx := g.Context()
				lose(s, c, g)
				sleep(time.Minute)
				require.ErrorIs(t, context.Cause(ctx), ErrLost)
				assert.Equal(t, 1, s.holderCount("/a"))
				assert.Equal(t, 1, warnings.count("its grant has not been released"))
				require.ErrorIs(t, g.Release(t.Context()), ErrLost)
				sleep(time.Second)
				assert.Zero(t, s.holderCount("/a"))
			})
		})
	}
}

func TestEveryReferenceKeepsALostGrant(t *testing.T) {
	for name, acquire := range map[string]func(*testing.T, *clientProcess) <-chan *Grant{
		"copy of the struct": func(t *testing.T, c *clientProcess) <-chan *Grant {
			kept := make(chan *Grant, 1)
			kept <- new(*mustAcquirePath(t, c, "/a"))
			return kept
		},
		"result of Session.Grants": func(t *testing.T, c *clientProcess) <-chan *Grant {
			kept, session := make(chan *Grant, 1), mustAcquirePath(t, c, "/a").Session()
			runtime.GC()
			kept <- session.Grants()[0]
			return kept
		},
		"argument of the yield function": func(t *testing.T, c *clientProcess) <-chan *Grant {
			kept := make(chan *Grant, 1)
			mustAcquirePath(t, c, "/a", WithYield(time.Second, func(_ context.Context, g *Grant) { kept <- g }))
			runtime.GC()
			return kept
		},
	} {
		t.Run(name, func(t *testing.T) {
			runInVirtualTime(t, func(t *testing.T) {
				s := newFakeService(t, "n1")
				c, _ := s.connectTracking(t)
				kept := acquire(t, c)
				s.revokeGrant("/a", 1)
				sleep(time.Minute)
				assert.Equal(t, 1, s.holderCount("/a"))
				require.ErrorIs(t, (<-kept).Release(t.Context()), ReasonRevoked)
			})
		})
	}
}

func TestDroppedLostGrantsAreReleasedAfterOneCollection(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c, warnings := s.connectTracking(t)
		const grantCount = 50
		for i := range grantCount {
			var g *Grant
			g = mustAcquirePath(t, c, "/"+strconv.Itoa(i), WithYield(time.Second, func(context.Context, *Grant) { g.Held() }))
			g.Context()
		}
		countHeld := func() (n int) {
			for i := range grantCount {
				n += s.holderCount("/" + strconv.Itoa(i))
			}
			return n
		}
		before, margin := countForcedCollections(), c.home.defaultSession.session.Grace()
		c.loseGrantsInOutage()
		sleep(margin - time.Millisecond)
		assert.Equal(t, grantCount, countHeld())
		sleep(time.Second)
		assert.Zero(t, countHeld())
		assert.Equal(t, before+1, countForcedCollections())
		assert.Zero(t, warnings.count("still held"))
	})
}

func TestCollectedGrantIsKeptForTheStopMargin(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c, _ := s.connectTracking(t)
		session := mustAcquirePath(t, c, "/a").Session()
		s.revokeGrant("/a", 1)
		sleep(time.Second)
		runtime.GC()
		sleep(session.Grace() - time.Second - time.Millisecond)
		assert.Equal(t, 1, s.holderCount("/a"))
		sleep(time.Second)
		assert.Zero(t, s.holderCount("/a"))
	})
}

func TestGrantThatIsDroppedAfterTheStopMarginIsReleased(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c, _ := s.connectTracking(t)
		g := mustAcquirePath(t, c, "/a")
		s.revokeGrant("/a", g.Token())
		sleep(time.Minute)
		require.False(t, g.Held())
		for tries := 0; s.holderCount("/a") > 0; tries++ {
			require.Less(t, tries, 1000)
			runtime.GC()
			sleep(time.Second)
		}
	})
}

func TestEndedGrantForcesNoCollection(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		c, warnings := newFakeService(t, "n1").connectTracking(t)
		g, before := mustAcquirePath(t, c, "/a", WithHold(time.Second)), countForcedCollections()
		sleep(time.Minute)
		assert.Equal(t, before, countForcedCollections())
		assert.Zero(t, warnings.count("still held"))
		require.ErrorIs(t, g.Release(t.Context()), ErrLost)
	})
}

// The hold limit is the only release that some programs use. The client reports the loss early enough for
// its margin to end first.
func TestGrantThatEndsAfterItsStopMarginFreesItsOwner(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		c := newFakeService(t, "n1").connect(t, "c")
		mustAcquirePath(t, c, "/a", WithOwner(7), WithHold(10*time.Minute)).Context()
		sleep(11 * time.Minute)
		mustAcquirePath(t, c, "/a", WithOwner(7))
	})
}

func TestCloseGivesUpAGrantThatWasLostEarlier(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c, _ := s.connectTracking(t)
		g := mustAcquirePath(t, c, "/a")
		require.ErrorIs(t, c.Do(t.Context(), "/b", func(context.Context, *Grant) error {
			s.revokeGrant("/a", g.Token())
			sleep(time.Minute)
			require.NoError(t, c.Close())
			sleep(g.Session().Grace() - time.Second)
			assert.Equal(t, 1, s.holderCount("/a"))
			sleep(2 * time.Second)
			assert.Zero(t, s.holderCount("/a"))
			assert.Equal(t, 1, s.holderCount("/b"))
			return nil
		}), ErrLost)
		runtime.KeepAlive(g)
	})
}
