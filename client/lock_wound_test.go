package client_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/nodes/nodestest"
)

func startAcquire(t *testing.T, l *client.Lock) <-chan error {
	t.Helper()
	got := make(chan error, 1)
	go func() {
		_, err := l.Acquire(t.Context())
		got <- err
	}()
	return got
}

func TestOlderOwnerWoundsYoungerHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		one, _ := c.connect(t)
		two, _ := c.connect(t)
		a, b := mustOpenSession(t, one), mustOpenSession(t, two)
		require.NoError(t, admin.InSession(a).SetRules(t.Context(), "/", admin.RuleDeadlocks(admin.DeadlocksWoundWait)))
		x, err := a.Lock("/x").Acquire(t.Context())
		require.NoError(t, err)
		const work = 2 * time.Second
		y, err := b.Lock("/y", client.WithYield(time.Minute, func(_ context.Context, g *client.Grant) {
			assert.NoError(t, g.Context().Err(), "it is held while its holder brings its work to an end")
			testClock.Sleep(work)
		})).Acquire(t.Context())
		require.NoError(t, err)
		waits := startAcquire(t, b.Lock("/x", client.Within(y)))
		testClock.Sleep(time.Second)

		asked := testClock.Now()
		wounding := startAcquire(t, a.Lock("/y", client.Within(x)))
		ended := <-waits
		require.ErrorIs(t, ended, client.ReasonRevoked)
		require.ErrorContains(t, ended, "the outer grant is no longer held")
		assert.GreaterOrEqual(t, testClock.Since(asked), work)
		require.ErrorIs(t, y.Release(t.Context()), client.ReasonRevoked)
		require.NoError(t, <-wounding)
	})
}

func TestWoundWaitRejectsYoungerWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		one, _ := c.connect(t)
		s := mustOpenSession(t, one)
		require.NoError(t, admin.InSession(s).SetRules(t.Context(), "/", admin.RuleDeadlocks(admin.DeadlocksWoundWait)))
		x, err := s.Lock("/x").Acquire(t.Context())
		require.NoError(t, err)
		elder := client.Within(mustAcquire(t, s, "/y"))
		younger := startAcquire(t, s.Lock("/x"))
		testClock.Sleep(time.Second)
		got := startAcquire(t, s.Lock("/x", elder))
		require.ErrorIs(t, <-younger, client.ReasonDeadlock)
		require.NoError(t, x.Release(t.Context()))
		require.NoError(t, <-got)
	})
}

// A preempted owner keeps its age, so a constant stream of new owners cannot starve it.
func TestWoundedOwnerIsNotStarved(t *testing.T) {
	const rounds = 5
	t.Run("wait-die", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := sessionWithDeadlockScheme(t, admin.DeadlocksWaitDie)
			patient := s.Lock("/x")
			rejections := 0
			for range rounds {
				newcomer, err := s.Lock("/x").Acquire(t.Context())
				require.NoError(t, err)
				got := startAcquire(t, patient)
				testClock.Sleep(time.Second)
				require.NoError(t, newcomer.Release(t.Context()))
				err = <-got
				if err == nil {
					break
				}
				require.ErrorIs(t, err, client.ReasonDeadlock)
				rejections++
			}
			assert.Equal(t, 1, rejections, "only the first newcomer was older")
		})
	})
	t.Run("wound-wait", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := sessionWithDeadlockScheme(t, admin.DeadlocksWoundWait)
			patient := s.Lock("/x")
			losses := 0
			for i := range rounds {
				newcomer := client.Within(mustAcquire(t, s, fmt.Sprintf("/begun/%d", i)))
				g, err := patient.Acquire(t.Context())
				require.NoError(t, err)
				x := s.Lock("/x", newcomer)
				got := startAcquire(t, x)
				testClock.Sleep(time.Second)
				kept := g.Held()
				assert.Equal(t, kept, g.Release(t.Context()) == nil)
				require.NoError(t, <-got)
				for _, g := range s.Grants() {
					if g.Path() == "/x" {
						require.NoError(t, g.Release(t.Context()))
					}
				}
				if kept {
					break
				}
				losses++
			}
			assert.Equal(t, 1, losses, "only the first newcomer was older")
		})
	})
}

// sessionWithDeadlockScheme opens a session on a new cluster with the given default deadlock scheme.
func sessionWithDeadlockScheme(t *testing.T, scheme admin.DeadlockScheme) *client.Session {
	t.Helper()
	c := startCluster(t, nodestest.Config{})
	one, _ := c.connect(t)
	s := mustOpenSession(t, one)
	require.NoError(t, admin.InSession(s).SetRules(t.Context(), "/", admin.RuleDeadlocks(scheme)))
	testClock.Sleep(10 * time.Second) // let the cluster settle
	return s
}

// Deadlock detection ignores the revoked inner lock, whose Do function is waiting for the upgrade.
func TestWoundedOwnerStopsWaitingForUpgrade(t *testing.T) {
	for _, isWoundedFirst := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := sessionWithDeadlockScheme(t, admin.DeadlocksWoundWait)
			older, err := s.Acquire(t.Context(), "/x", client.WithMode(client.ModeShared))
			require.NoError(t, err)
			outer, err := s.Acquire(t.Context(), "/x", client.WithMode(client.ModeShared))
			require.NoError(t, err)
			wounding := make(chan error, 1)
			err = s.Do(t.Context(), "/y", func(ctx context.Context, _ *client.Grant) error {
				go func() {
					testClock.Sleep(time.Second)
					wounding <- errorOnly(s.Acquire(t.Context(), "/y", client.Within(older)))
				}()
				if isWoundedFirst {
					<-ctx.Done()
				}
				return outer.Upgrade(t.Context(), client.WithWait(time.Hour))
			}, client.Within(outer))
			require.ErrorContains(t, err, "the owner has lost its lock on /y")
			require.NoError(t, <-wounding)
			assert.Equal(t, client.ModeShared, outer.Mode())
			assert.True(t, outer.Held())
		})
	}
}
