package client_test

import (
	"context"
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
						require.NoError(t, g.Session().End(t.Context()))
					default:
						_, err := admin.InSession(other).Revoke(t.Context(), "/a", g.Token())
						require.NoError(t, err)
					}
					acquire(t, other, "/a")
					assert.InDelta(t, min(work, stopMargin).Seconds(), mono.Since(began).Seconds(), 0.5)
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

func TestLockDelayProtectsWorkThatOutlastsItsSession(t *testing.T) {
	for _, explicit := range []bool{false, true} {
		withCut(t, func(t *testing.T, c *clienttest.Cluster, cl *client.Client, _ func()) {
			other := c.Session(t)
			var holder client.Holder = cl
			if explicit {
				holder = session(t, cl)
			}
			require.ErrorIs(t, holder.Do(t.Context(), "/a", func(_ context.Context, g *client.Grant) error {
				if explicit {
					assert.ErrorIs(t, g.Session().End(t.Context()), client.ErrOutcomeUnknown)
				} else {
					assert.NoError(t, cl.Close())
				}
				_, err := other.Acquire(t.Context(), "/a", client.WithWait(30*time.Second))
				require.ErrorIs(t, err, client.ErrTimeout)
				assert.Equal(t, client.StateExpired, g.Session().State())
				acquire(t, other, "/a", client.WithWait(time.Minute))
				return nil
			}, client.WithLockDelay(30*time.Second)), client.ErrLost)
		})
	}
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
				network, _ := c.Client("operator")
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
