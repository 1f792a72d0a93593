package client_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/barrier"
	"lockstep/client/clienttest"
	"lockstep/client/election"
	"lockstep/internal/clientapi"
	"lockstep/internal/clientext"
)

const stopMargin = 4 * time.Second

func TestLossIsFinalAlthoughTheSessionRecovers(t *testing.T) {
	for name, obtain := range map[string]func(*testing.T, *client.Client) *client.Grant{
		"default session": func(t *testing.T, cl *client.Client) *client.Grant {
			t.Helper()
			g, err := cl.Acquire(t.Context(), "/a")
			require.NoError(t, err)
			return g
		},
		"election in an explicit session": func(t *testing.T, cl *client.Client) *client.Grant {
			t.Helper()
			term, err := election.New(mustOpenSession(t, cl), "/a").Campaign(t.Context(), []byte("me"))
			require.NoError(t, err)
			return term.Grant()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, cut func()) {
				g, other := obtain(t, cl), c.Session(t)
				cut()
				<-g.Context().Done()
				c.Net().HealAll()
				_, err := other.Acquire(t.Context(), "/a", client.WithWait(time.Minute))
				require.ErrorIs(t, err, client.ErrTimeout)
				assert.Equal(t, client.StateAlive, g.Session().State())
				require.ErrorIs(t, g.Release(t.Context()), client.ErrLost)
				mustAcquire(t, other, "/a", client.WithWait(0))
				require.ErrorIs(t, cl.Do(t.Context(), "/b", noopWork, client.Within(g)), client.ErrLost)
			})
		})
	}
}

func TestForcedReleaseWaitsForRunningWork(t *testing.T) {
	for _, cause := range []string{"close", "revocation", "session end"} {
		for _, work := range []time.Duration{2 * time.Second, time.Minute} {
			t.Run(cause+"/"+work.String(), func(t *testing.T) {
				withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
					other := c.Session(t)
					var holder client.Holder = cl
					if cause == "session end" {
						holder = mustOpenSession(t, cl)
					}
					granted, done := make(chan *client.Grant), make(chan error, 1)
					go func() {
						done <- holder.Do(t.Context(), "/a", func(ctx context.Context, g *client.Grant) error {
							granted <- g
							<-ctx.Done()
							testClock.Sleep(work)
							return nil
						})
					}()
					g := <-granted
					began := testClock.Now()
					switch cause {
					case "close":
						require.NoError(t, cl.Close())
					case "session end":
						err := g.Session().End(t.Context())
						require.Equal(t, work > stopMargin, errors.Is(err, client.ErrOutcomeUnknown), err)
					default:
						_, err := admin.InSession(other).Revoke(t.Context(), "/a", g.Token())
						require.NoError(t, err)
					}
					assert.Less(t, testClock.Since(began), stopMargin+time.Second, "the call's wait is bounded")
					mustAcquire(t, other, "/a")
					assert.InDelta(t, work.Seconds(), testClock.Since(began).Seconds(), 0.5)
					require.ErrorIs(t, <-done, client.ErrLost)
				})
			})
		}
	}
}

func TestHoldLimitCancelsContextOneMarginEarly(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		g, err := cl.Acquire(t.Context(), "/a", client.WithHold(6*time.Second))
		require.NoError(t, err)
		<-g.Context().Done()
		lostAt := testClock.Now()
		require.ErrorIs(t, g.Extend(t.Context(), time.Minute), client.ErrLost)
		mustAcquire(t, c.Session(t), "/a")
		assert.GreaterOrEqual(t, testClock.Since(lostAt), time.Second)
	})
}

func TestDoReportsALossAfterItsContextEnded(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, _ *clienttest.Cluster, cl *client.Client, cut func()) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		require.ErrorIs(t, cl.Do(ctx, "/a", func(context.Context, *client.Grant) error {
			cancel()
			cut()
			testClock.Sleep(15 * time.Second)
			return nil
		}), client.ErrLost)
	})
}

func TestDoubleBarrierReportsALossWhileWaiting(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, _ *clienttest.Cluster, cl *client.Client, cut func()) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		testClock.AfterFunc(5*time.Second, cut)
		_, err := barrier.NewDouble("/barrier", 2).Enter(ctx, cl, nil)
		require.ErrorIs(t, err, client.ErrLost)
		require.NoError(t, ctx.Err())
	})
}

func TestHoldInAnExplicitSessionHasAMargin(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		other := c.Session(t)
		<-mustAcquire(t, mustOpenSession(t, cl), "/a", client.WithHold(30*time.Second)).Context().Done()
		_, err := other.Acquire(t.Context(), "/a", client.WithWait(stopMargin-time.Second))
		require.ErrorIs(t, err, client.ErrTimeout)
	})
}

func TestNestedWaitEndsWithAnEnclosingGrant(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		other := c.Session(t)
		mustAcquire(t, other, "/c")
		a, err := cl.Acquire(t.Context(), "/a")
		require.NoError(t, err)
		b, err := cl.Acquire(t.Context(), "/b", client.Within(a))
		require.NoError(t, err)
		testClock.AfterFunc(time.Second, func() {
			_, err := admin.InSession(other).Revoke(t.Context(), "/a", a.Token())
			assert.NoError(t, err)
		})
		_, err = cl.Acquire(t.Context(), "/c", client.Within(b), client.WithWait(stopMargin))
		require.ErrorIs(t, err, client.ErrLost)
		require.ErrorIs(t, err, client.ReasonRevoked)
		require.NotErrorIs(t, err, client.ErrTimeout)
		require.ErrorIs(t, cl.Do(t.Context(), "/d", noopWork, client.Within(b)), client.ErrLost)
		assert.True(t, b.Held())
		testClock.Sleep(2 * stopMargin)
	})
}

func TestNestedWaitReportsAClosingSessionAsALoss(t *testing.T) {
	for _, derived := range []bool{false, true} {
		withTimedHolder(t, func(t *testing.T, h timedHolder) {
			s := mustOpenSession(t, h.client)
			outer := mustAcquire(t, s, "/outer")
			h.setLatency(100*time.Millisecond, 100*time.Millisecond)
			ended := make(chan error, 1)
			go func() { ended <- s.End(t.Context()) }()
			<-outer.Context().Done()
			ctx := t.Context()
			if derived {
				ctx = outer.Context()
			}
			lost, err := client.WaitUnlessLost(ctx, []*client.Grant{outer}, func(ctx context.Context) error {
				assert.NoError(t, <-ended)
				return errorOnly(s.Acquire(ctx, "/inner"))
			})
			require.ErrorIs(t, err, client.ErrLost)
			require.NotErrorIs(t, err, client.ErrTimeout)
			assert.Same(t, outer, lost)
		})
	}
}

func TestUpgradeReportsALossWhileWaiting(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		shared := client.WithMode(client.ModeShared)
		reader := mustAcquire(t, c.Session(t), "/a", shared)
		g, err := cl.Acquire(t.Context(), "/a", shared, client.WithHold(6*time.Second))
		require.NoError(t, err)
		testClock.AfterFunc(5500*time.Millisecond, func() { assert.NoError(t, reader.Release(t.Context())) })
		require.ErrorIs(t, g.Upgrade(t.Context()), client.ErrLost)
		testClock.Sleep(stopMargin)
	})
}

func TestNestedUpgradeEndsWithAnEnclosingGrant(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		shared := client.WithMode(client.ModeShared)
		mustAcquire(t, c.Session(t), "/b", shared)
		outer, err := cl.Acquire(t.Context(), "/a", client.WithHold(6*time.Second))
		require.NoError(t, err)
		inner, err := cl.Acquire(t.Context(), "/b", shared, client.Within(outer))
		require.NoError(t, err)
		require.ErrorIs(t, inner.Upgrade(t.Context(), client.WithWait(time.Minute)), client.ErrLost)
		assert.True(t, inner.Held())
		testClock.Sleep(stopMargin)
	})
}

func TestLockDelayExtendsTheMarginOfAClosedGrant(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		const delay = 30 * time.Second
		other := c.Session(t)
		require.NoError(t, errorOnly(cl.Acquire(t.Context(), "/delayed", client.WithLockDelay(delay))))
		require.NoError(t, errorOnly(cl.Acquire(t.Context(), "/plain")))
		began := testClock.Now()
		require.NoError(t, cl.Close())
		mustAcquire(t, other, "/plain")
		assert.InDelta(t, stopMargin.Seconds(), testClock.Since(began).Seconds(), 0.5)
		mustAcquire(t, other, "/delayed")
		assert.InDelta(t, (stopMargin + delay).Seconds(), testClock.Since(began).Seconds(), 0.5)
		testClock.Sleep(time.Second)
	})
}

func TestRevocationSkipsTheLockDelayOfALostGrant(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		other := c.Session(t)
		g, err := cl.Acquire(t.Context(), "/delayed", client.WithLockDelay(time.Minute))
		require.NoError(t, err)
		require.NoError(t, cl.Close())
		began := testClock.Now()
		require.NoError(t, errorOnly(admin.InSession(other).Revoke(t.Context(), g.Path(), g.Token())))
		mustAcquire(t, other, "/delayed")
		assert.InDelta(t, stopMargin.Seconds(), testClock.Since(began).Seconds(), 0.5)
		testClock.Sleep(time.Second)
	})
}

// forEachInterruption runs test inside a Do function on /a whose grant has just become invalid. It then
// checks that the lock is released when the function returns.
func forEachInterruption(t *testing.T, test func(t *testing.T, c *clienttest.Cluster, g *client.Grant)) {
	t.Helper()
	for _, cause := range []string{"outage", "close", "close of an explicit session", "session end"} {
		t.Run(cause, func(t *testing.T) {
			withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, cut func()) {
				var holder client.Holder = cl
				if cause == "session end" || cause == "close of an explicit session" {
					holder = mustOpenSession(t, cl)
				}
				require.ErrorIs(t, holder.Do(t.Context(), "/a", func(ctx context.Context, g *client.Grant) error {
					began := testClock.Now()
					switch cause {
					case "outage":
						cut()
					case "session end":
						require.ErrorIs(t, g.Session().End(t.Context()), client.ErrOutcomeUnknown)
					default:
						require.NoError(t, cl.Close())
					}
					require.Less(t, testClock.Since(began), time.Second, "the call waited for its caller")
					<-ctx.Done()
					c.Net().HealAll()
					test(t, c, g)
					return nil
				}), client.ErrLost)
				mustAcquire(t, c.Session(t), "/a", client.WithWait(time.Second))
				testClock.Sleep(time.Second)
			})
		})
	}
}

func TestDoKeepsItsLockUntilItReturns(t *testing.T) {
	forEachInterruption(t, func(t *testing.T, c *clienttest.Cluster, _ *client.Grant) {
		t.Helper()
		other := c.Session(t)
		testClock.Sleep(2 * stopMargin)
		c.Isolate(c.AwaitLeader()) // the session must find the next leader
		require.ErrorIs(t, errorOnly(other.Acquire(t.Context(), "/a", client.WithWait(time.Minute))), client.ErrTimeout)
		c.Net().HealAll()
	})
}

func TestRevocationWaitsForAnInterruptedDo(t *testing.T) {
	forEachInterruption(t, func(t *testing.T, c *clienttest.Cluster, g *client.Grant) {
		t.Helper()
		other := c.Session(t)
		testClock.Sleep(time.Minute)
		require.NoError(t, errorOnly(admin.InSession(other).Revoke(t.Context(), "/a", g.Token())))
		require.ErrorIs(t, other.Do(t.Context(), "/a", noopWork, client.WithWait(time.Minute)), client.ErrTimeout)
	})
}

func TestClosedClientKeepsOnlyTheLocksOfRunningWork(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		ctx, other := t.Context(), c.Session(t)
		awaited, waiting := mustAcquire(t, other, "/awaited"), make(chan error, 1)
		go func() { waiting <- cl.Do(ctx, "/awaited", noopWork) }()
		require.NoError(t, errorOnly(cl.Acquire(ctx, "/bare")))
		require.ErrorIs(t, cl.Do(ctx, "/a", func(context.Context, *client.Grant) error {
			testClock.Sleep(time.Second)
			require.NoError(t, cl.Close())
			require.ErrorIs(t, <-waiting, client.ReasonClosed)
			require.NoError(t, awaited.Release(ctx))
			mustAcquire(t, other, "/awaited", client.WithWait(time.Second))
			mustAcquire(t, other, "/bare", client.WithWait(stopMargin+time.Second))
			return nil
		}), client.ErrLost)
		testClock.Sleep(time.Second)
	})
}

func TestSecondCloseDoesNotWaitForItsCaller(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, _ *clienttest.Cluster, cl *client.Client, _ func()) {
		began := testClock.Now()
		require.ErrorIs(t, cl.Do(t.Context(), "/a", func(ctx context.Context, _ *client.Grant) error {
			go cl.Close()
			<-ctx.Done()
			return cl.Close()
		}), client.ErrLost)
		require.NoError(t, cl.Close())
		assert.Less(t, testClock.Since(began), stopMargin)
	})
}

func TestElectionRunKeepsItsLockUntilTheLeaderReturns(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		other := c.Session(t)
		require.ErrorIs(t, election.Run(t.Context(), cl, "/leader", func(ctx context.Context, g *client.Grant) error {
			leader, err := election.Current(ctx, cl, "/leader")
			require.NoError(t, err)
			assert.Equal(t, leader.Token, g.Token())
			require.NoError(t, cl.Close())
			require.ErrorIs(t, errorOnly(other.Acquire(t.Context(), "/leader", client.WithWait(time.Minute))), client.ErrTimeout)
			return nil
		}), client.ReasonClosed)
		testClock.Sleep(time.Second)
	})
}

func TestDowngradeRespectsAReentryInFlight(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		h.setLatency(100*time.Millisecond, 100*time.Millisecond)
		downgraded := make(chan error, 1)
		testClock.AfterFunc(time.Millisecond, func() { downgraded <- h.grant.Downgrade(t.Context()) })
		require.NoError(t, h.client.Do(t.Context(), "/a", func(ctx context.Context, _ *client.Grant) error {
			_, err := mustOpenSession(t, h.client).Lock("/a", client.WithMode(client.ModeShared)).TryAcquire(ctx)
			assert.ErrorIs(t, err, client.ErrHeld)
			return nil
		}, client.Within(h.grant), client.Reentrant()))
		require.ErrorIs(t, <-downgraded, client.ErrInvalid)
		require.NoError(t, h.grant.Downgrade(t.Context()))
	})
}

func TestCloseWaitsOnlyForCancelableWork(t *testing.T) {
	for name, want := range map[string]struct{ blocks, holds time.Duration }{
		"bare grant":   {0, stopMargin},
		"late release": {0, time.Second},
		"context":      {stopMargin, stopMargin},
		"term":         {stopMargin, stopMargin},
	} {
		t.Run(name, func(t *testing.T) {
			withPartitionableClient(t, func(t *testing.T, c *clienttest.Cluster, other *client.Client, _ func()) {
				ctx, closed := t.Context(), make(chan struct{})
				network, _ := c.NewClientHost("operator")
				cl, err := clientext.New(ctx, clientapi.DefaultConfig(c.Addresses()...), clientapi.Deps{
					Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(1, 1)), OnClosed: func() { close(closed) },
				})
				require.NoError(t, err)
				explicit := mustOpenSession(t, cl)
				g, err := cl.Acquire(ctx, "/a")
				require.NoError(t, err)
				switch name {
				case "late release":
					testClock.AfterFunc(time.Second, func() { assert.ErrorIs(t, g.Release(ctx), client.ErrLost) })
				case "context":
					require.NoError(t, g.Context().Err())
				case "term":
					require.NoError(t, errorOnly(election.New(cl, "/leader").Campaign(ctx, []byte("me"))))
				}
				began := testClock.Now()
				for range 2 {
					require.NoError(t, cl.Close())
				}
				assert.InDelta(t, want.blocks.Seconds(), testClock.Since(began).Seconds(), 0.5)
				require.ErrorIs(t, context.Cause(g.Context()), client.ErrLost)
				assert.Equal(t, client.StateExpired, explicit.State())
				require.ErrorIs(t, errorOnly(cl.ListLocks(ctx, "/").Collect()), client.ReasonClosed)
				require.NoError(t, other.Do(ctx, "/a", noopWork))
				assert.GreaterOrEqual(t, testClock.Since(began), want.holds)
				<-closed
				assert.InDelta(t, want.holds.Seconds(), testClock.Since(began).Seconds(), 0.5)
			})
		})
	}
}
