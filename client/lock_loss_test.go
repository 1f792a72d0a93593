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
			term, err := election.New(session(t, cl), "/a").Campaign(t.Context(), []byte("me"))
			require.NoError(t, err)
			return term.Grant()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCut(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, cut func()) {
				g, other := obtain(t, cl), c.Session(t)
				cut()
				<-g.Context().Done()
				lostAt := mono.Now()
				c.Net().HealAll()
				acquire(t, other, "/a", client.WithWait(time.Minute))
				assert.GreaterOrEqual(t, mono.Since(lostAt), stopMargin)
				assert.Equal(t, client.StateAlive, g.Session().State())
				require.ErrorIs(t, g.Release(t.Context()), client.ErrLost)
				require.ErrorIs(t, cl.Do(t.Context(), "/b", nothing, client.Within(g)), client.ErrLost)
			})
		})
	}
}

func TestUnrequestedReleaseWaitsForTheWork(t *testing.T) {
	for _, cause := range []string{"close", "revocation", "session end"} {
		for _, work := range []time.Duration{2 * time.Second, time.Minute} {
			t.Run(cause+"/"+work.String(), func(t *testing.T) {
				withCut(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
					other := c.Session(t)
					var holder client.Holder = cl
					if cause == "session end" {
						holder = session(t, cl)
					}
					granted, done := make(chan *client.Grant), make(chan error, 1)
					go func() {
						done <- holder.Do(t.Context(), "/a", func(ctx context.Context, g *client.Grant) error {
							granted <- g
							<-ctx.Done()
							mono.Sleep(work)
							return nil
						})
					}()
					g := <-granted
					began := mono.Now()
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
					assert.Less(t, mono.Since(began), stopMargin+time.Second, "the call's wait is bounded")
					acquire(t, other, "/a")
					held := work
					if cause == "revocation" {
						held = min(work, stopMargin)
					}
					assert.InDelta(t, held.Seconds(), mono.Since(began).Seconds(), 0.5)
					require.ErrorIs(t, <-done, client.ErrLost)
				})
			})
		}
	}
}

func TestHoldLimitIsSignaledAMarginEarly(t *testing.T) {
	withCut(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		g, err := cl.Acquire(t.Context(), "/a", client.WithHold(6*time.Second))
		require.NoError(t, err)
		<-g.Context().Done()
		lostAt := mono.Now()
		require.ErrorIs(t, g.Extend(t.Context(), time.Minute), client.ErrLost)
		acquire(t, c.Session(t), "/a")
		assert.GreaterOrEqual(t, mono.Since(lostAt), time.Second)
	})
}

func TestDoReportsALossAfterItsContextEnded(t *testing.T) {
	withCut(t, func(t *testing.T, _ *clienttest.Cluster, cl *client.Client, cut func()) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		require.ErrorIs(t, cl.Do(ctx, "/a", func(context.Context, *client.Grant) error {
			cancel()
			cut()
			mono.Sleep(15 * time.Second)
			return nil
		}), client.ErrLost)
	})
}

func TestDoubleBarrierReportsALossWhileWaiting(t *testing.T) {
	withCut(t, func(t *testing.T, _ *clienttest.Cluster, cl *client.Client, cut func()) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		mono.AfterFunc(5*time.Second, cut)
		_, err := barrier.NewDouble("/barrier", 2).Enter(ctx, cl, nil)
		require.ErrorIs(t, err, client.ErrLost)
		require.NoError(t, ctx.Err())
	})
}

func TestHoldInAnExplicitSessionHasAMargin(t *testing.T) {
	withCut(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		other := c.Session(t)
		<-acquire(t, session(t, cl), "/a", client.WithHold(30*time.Second)).Context().Done()
		_, err := other.Acquire(t.Context(), "/a", client.WithWait(stopMargin-time.Second))
		require.ErrorIs(t, err, client.ErrTimeout)
	})
}

func TestNestedWaitEndsWithAnEnclosingGrant(t *testing.T) {
	withCut(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		other := c.Session(t)
		acquire(t, other, "/c")
		a, err := cl.Acquire(t.Context(), "/a")
		require.NoError(t, err)
		b, err := cl.Acquire(t.Context(), "/b", client.Within(a))
		require.NoError(t, err)
		mono.AfterFunc(time.Second, func() {
			_, err := admin.InSession(other).Revoke(t.Context(), "/a", a.Token())
			assert.NoError(t, err)
		})
		_, err = cl.Acquire(t.Context(), "/c", client.Within(b), client.WithWait(stopMargin))
		require.ErrorIs(t, err, client.ErrLost)
		require.ErrorIs(t, err, client.ReasonRevoked)
		require.NotErrorIs(t, err, client.ErrTimeout)
		require.ErrorIs(t, cl.Do(t.Context(), "/d", nothing, client.Within(b)), client.ErrLost)
		assert.True(t, b.Held())
		mono.Sleep(2 * stopMargin)
	})
}

func TestNestedWaitReportsAClosingSessionAsALoss(t *testing.T) {
	for _, derived := range []bool{false, true} {
		withTimedHolder(t, func(t *testing.T, h timedHolder) {
			s := session(t, h.client)
			outer := acquire(t, s, "/outer")
			h.delay(100*time.Millisecond, 100*time.Millisecond)
			ended := make(chan error, 1)
			go func() { ended <- s.End(t.Context()) }()
			<-outer.Context().Done()
			ctx := t.Context()
			if derived {
				ctx = outer.Context()
			}
			lost, err := client.UnlessLost(ctx, []*client.Grant{outer}, func(ctx context.Context) error {
				assert.NoError(t, <-ended)
				return errOf(s.Acquire(ctx, "/inner"))
			})
			require.ErrorIs(t, err, client.ErrLost)
			require.NotErrorIs(t, err, client.ErrTimeout)
			assert.Same(t, outer, lost)
		})
	}
}

func TestUpgradeReportsALossWhileWaiting(t *testing.T) {
	withCut(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		shared := client.WithMode(client.ModeShared)
		reader := acquire(t, c.Session(t), "/a", shared)
		g, err := cl.Acquire(t.Context(), "/a", shared, client.WithHold(6*time.Second))
		require.NoError(t, err)
		mono.AfterFunc(5500*time.Millisecond, func() { assert.NoError(t, reader.Release(t.Context())) })
		require.ErrorIs(t, g.Upgrade(t.Context()), client.ErrLost)
		mono.Sleep(stopMargin)
	})
}

func TestNestedUpgradeEndsWithAnEnclosingGrant(t *testing.T) {
	withCut(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		shared := client.WithMode(client.ModeShared)
		acquire(t, c.Session(t), "/b", shared)
		outer, err := cl.Acquire(t.Context(), "/a", client.WithHold(6*time.Second))
		require.NoError(t, err)
		inner, err := cl.Acquire(t.Context(), "/b", shared, client.Within(outer))
		require.NoError(t, err)
		require.ErrorIs(t, inner.Upgrade(t.Context(), client.WithWait(time.Minute)), client.ErrLost)
		assert.True(t, inner.Held())
		mono.Sleep(stopMargin)
	})
}

func TestLockDelayExtendsTheMarginOfAClosedGrant(t *testing.T) {
	withCut(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		const delay = 30 * time.Second
		other := c.Session(t)
		require.NoError(t, errOf(cl.Acquire(t.Context(), "/delayed", client.WithLockDelay(delay))))
		require.NoError(t, errOf(cl.Acquire(t.Context(), "/plain")))
		began := mono.Now()
		require.NoError(t, cl.Close())
		acquire(t, other, "/plain")
		assert.InDelta(t, stopMargin.Seconds(), mono.Since(began).Seconds(), 0.5)
		acquire(t, other, "/delayed")
		assert.InDelta(t, (stopMargin + delay).Seconds(), mono.Since(began).Seconds(), 0.5)
		mono.Sleep(time.Second)
	})
}

// forEachInterruption runs test inside a Do function on /a whose grant has just become invalid. It then
// checks that the lock is released when the function returns.
func forEachInterruption(t *testing.T, test func(t *testing.T, c *clienttest.Cluster, g *client.Grant)) {
	t.Helper()
	for _, cause := range []string{"outage", "close", "close of an explicit session", "session end"} {
		t.Run(cause, func(t *testing.T) {
			withCut(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, cut func()) {
				var holder client.Holder = cl
				if cause == "session end" || cause == "close of an explicit session" {
					holder = session(t, cl)
				}
				require.ErrorIs(t, holder.Do(t.Context(), "/a", func(ctx context.Context, g *client.Grant) error {
					began := mono.Now()
					switch cause {
					case "outage":
						cut()
					case "session end":
						require.ErrorIs(t, g.Session().End(t.Context()), client.ErrOutcomeUnknown)
					default:
						require.NoError(t, cl.Close())
					}
					require.Less(t, mono.Since(began), time.Second, "the call waited for its caller")
					<-ctx.Done()
					c.Net().HealAll()
					test(t, c, g)
					return nil
				}), client.ErrLost)
				acquire(t, c.Session(t), "/a", client.WithWait(time.Second))
				mono.Sleep(time.Second)
			})
		})
	}
}

func TestDoKeepsItsLockUntilItReturns(t *testing.T) {
	forEachInterruption(t, func(t *testing.T, c *clienttest.Cluster, _ *client.Grant) {
		t.Helper()
		other := c.Session(t)
		mono.Sleep(2 * stopMargin)
		c.Isolate(c.AwaitLeader()) // the session must find the next leader
		require.ErrorIs(t, errOf(other.Acquire(t.Context(), "/a", client.WithWait(time.Minute))), client.ErrTimeout)
		c.Net().HealAll()
	})
}

func TestRevocationEndsAnInterruptedDoAfterTheMargin(t *testing.T) {
	forEachInterruption(t, func(t *testing.T, c *clienttest.Cluster, g *client.Grant) {
		t.Helper()
		other := c.Session(t)
		mono.Sleep(time.Minute)
		began := mono.Now()
		require.NoError(t, errOf(admin.InSession(other).Revoke(t.Context(), "/a", g.Token())))
		require.NoError(t, other.Do(t.Context(), "/a", nothing, client.WithWait(time.Minute)))
		assert.InDelta(t, stopMargin.Seconds(), mono.Since(began).Seconds(), 0.5)
	})
}

func TestClosedClientKeepsOnlyTheLocksOfRunningWork(t *testing.T) {
	withCut(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		ctx, other := t.Context(), c.Session(t)
		awaited, waiting := acquire(t, other, "/awaited"), make(chan error, 1)
		go func() { waiting <- cl.Do(ctx, "/awaited", nothing) }()
		require.NoError(t, errOf(cl.Acquire(ctx, "/bare")))
		require.ErrorIs(t, cl.Do(ctx, "/a", func(context.Context, *client.Grant) error {
			mono.Sleep(time.Second)
			require.NoError(t, cl.Close())
			require.ErrorIs(t, <-waiting, client.ReasonClosed)
			require.NoError(t, awaited.Release(ctx))
			acquire(t, other, "/awaited", client.WithWait(time.Second))
			acquire(t, other, "/bare", client.WithWait(stopMargin+time.Second))
			return nil
		}), client.ErrLost)
		mono.Sleep(time.Second)
	})
}

func TestSecondCloseDoesNotWaitForItsCaller(t *testing.T) {
	withCut(t, func(t *testing.T, _ *clienttest.Cluster, cl *client.Client, _ func()) {
		began := mono.Now()
		require.ErrorIs(t, cl.Do(t.Context(), "/a", func(ctx context.Context, _ *client.Grant) error {
			go cl.Close()
			<-ctx.Done()
			return cl.Close()
		}), client.ErrLost)
		require.NoError(t, cl.Close())
		assert.Less(t, mono.Since(began), stopMargin)
	})
}

func TestElectionRunKeepsItsLockUntilTheLeaderReturns(t *testing.T) {
	withCut(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
		other := c.Session(t)
		require.ErrorIs(t, election.Run(t.Context(), cl, "/leader", func(ctx context.Context, g *client.Grant) error {
			leader, err := election.Current(ctx, cl, "/leader")
			require.NoError(t, err)
			assert.Equal(t, leader.Token, g.Token())
			require.NoError(t, cl.Close())
			require.ErrorIs(t, errOf(other.Acquire(t.Context(), "/leader", client.WithWait(time.Minute))), client.ErrTimeout)
			return nil
		}), client.ReasonClosed)
		mono.Sleep(time.Second)
	})
}

func TestDowngradeRespectsAReentryInFlight(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		h.delay(100*time.Millisecond, 100*time.Millisecond)
		downgraded := make(chan error, 1)
		mono.AfterFunc(time.Millisecond, func() { downgraded <- h.grant.Downgrade(t.Context()) })
		require.NoError(t, h.client.Do(t.Context(), "/a", func(ctx context.Context, _ *client.Grant) error {
			_, err := session(t, h.client).Lock("/a", client.WithMode(client.ModeShared)).TryAcquire(ctx)
			assert.ErrorIs(t, err, client.ErrHeld)
			return nil
		}, client.Within(h.grant), client.Reentrant()))
		require.ErrorIs(t, <-downgraded, client.ErrInvalid)
		require.NoError(t, h.grant.Downgrade(t.Context()))
	})
}

func TestCloseBlocksOnlyForSignaledWork(t *testing.T) {
	for name, want := range map[string]struct{ blocks, holds time.Duration }{
		"bare grant":   {0, stopMargin},
		"late release": {0, time.Second},
		"context":      {stopMargin, stopMargin},
		"term":         {stopMargin, stopMargin},
	} {
		t.Run(name, func(t *testing.T) {
			withCut(t, func(t *testing.T, c *clienttest.Cluster, other *client.Client, _ func()) {
				ctx, closed := t.Context(), make(chan struct{})
				network, _ := c.NewClientHost("operator")
				cl, err := client.New(ctx, client.DefaultConfig(c.Addresses()...), client.Deps{
					Network: network, Clocks: c.Clocks(), Rand: rand.New(rand.NewPCG(1, 1)), Closed: func() { close(closed) },
				})
				require.NoError(t, err)
				explicit := session(t, cl)
				g, err := cl.Acquire(ctx, "/a")
				require.NoError(t, err)
				switch name {
				case "late release":
					mono.AfterFunc(time.Second, func() { assert.ErrorIs(t, g.Release(ctx), client.ErrLost) })
				case "context":
					require.NoError(t, g.Context().Err())
				case "term":
					require.NoError(t, errOf(election.New(cl, "/leader").Campaign(ctx, []byte("me"))))
				}
				began := mono.Now()
				for range 2 {
					require.NoError(t, cl.Close())
				}
				assert.InDelta(t, want.blocks.Seconds(), mono.Since(began).Seconds(), 0.5)
				require.ErrorIs(t, context.Cause(g.Context()), client.ErrLost)
				assert.Equal(t, client.StateExpired, explicit.State())
				require.ErrorIs(t, errOf(cl.ListLocks(ctx, "/").Collect()), client.ReasonClosed)
				require.NoError(t, other.Do(ctx, "/a", nothing))
				assert.GreaterOrEqual(t, mono.Since(began), want.holds)
				<-closed
				assert.InDelta(t, want.holds.Seconds(), mono.Since(began).Seconds(), 0.5)
			})
		})
	}
}
