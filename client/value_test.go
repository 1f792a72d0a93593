package client_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/nodes/nodestest"
)

func TestHolderWritesValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		one, _ := c.connect(t)
		two, _ := c.connect(t)
		mine, others := mustOpenSession(t, one), mustOpenSession(t, two)
		read := func() string {
			v, err := two.Value(t.Context(), "/a")
			require.NoError(t, err)
			return string(v.Data)
		}

		none, err := two.Value(t.Context(), "/a")
		require.NoError(t, err)
		assert.Zero(t, none)
		first, err := others.SetValue(t.Context(), "/a", []byte("free"))
		require.NoError(t, err)

		g := mustAcquire(t, mine, "/a")
		_, err = others.SetValue(t.Context(), "/a", []byte("stranger"))
		require.ErrorIs(t, err, client.ErrHeld)
		second, err := g.SetValue(t.Context(), []byte("mine"), client.IfVersion(first))
		require.NoError(t, err)
		assert.Greater(t, second, first)
		assert.Equal(t, "mine", read())
		_, err = others.SetValue(t.Context(), "/a", []byte("helper"), client.ForToken(g.Token()), client.UntilReleased())
		require.NoError(t, err, "any client with the token may write")
		_, err = g.SetValue(t.Context(), []byte("late"), client.IfVersion(second))
		require.ErrorIs(t, err, client.ReasonValueChanged)

		token := g.Token()
		require.NoError(t, g.Downgrade(t.Context()))
		_, err = g.SetValue(t.Context(), []byte("reader"))
		require.ErrorIs(t, err, client.ReasonNotExclusive)
		assert.Equal(t, "helper", read())
		require.NoError(t, g.Release(t.Context()))
		assert.Empty(t, read(), "it went with the grant")
		_, err = g.SetValue(t.Context(), []byte("released"))
		require.ErrorIs(t, err, client.ReasonNotHeld)
		_, err = others.SetValue(t.Context(), "/a", []byte("past"), client.ForToken(token))
		require.ErrorIs(t, err, client.ReasonNotHeld)
	})
}

func TestOversizedValueIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		cl, _ := c.connect(t)
		s := mustOpenSession(t, cl)
		most := bytes.Repeat([]byte{0xff}, client.MaxValueBytes)
		_, err := s.SetValue(t.Context(), "/a", most)
		require.NoError(t, err)
		v, err := cl.Value(t.Context(), "/a")
		require.NoError(t, err)
		assert.Equal(t, most, v.Data)
		_, err = s.SetValue(t.Context(), "/a", append(most, 0))
		require.ErrorIs(t, err, client.ErrInvalid)
		_, err = s.SetValue(t.Context(), "/a", most, client.UntilReleased())
		require.ErrorIs(t, err, client.ErrInvalid, "of which grant?")
	})
}

func TestWatchReportsValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		cl, _ := c.connect(t)
		s := mustOpenSession(t, cl)
		_, err := s.SetValue(t.Context(), "/a", []byte("one"))
		require.NoError(t, err)
		for l, err := range cl.ListLocks(t.Context(), "/").All() {
			require.NoError(t, err)
			assert.Equal(t, client.LockFree, l.State, "it has a record for the sake of its value")
			assert.Equal(t, "one", string(l.Value.Data))
		}
		_, err = s.SetValue(t.Context(), "/a", []byte("two"))
		require.NoError(t, err)
		_, err = s.SetValue(t.Context(), "/a", nil)
		require.NoError(t, err)
		var got []string
		for e, err := range cl.Watch(t.Context(), "/a", client.WatchAfter(client.Position{})) {
			require.NoError(t, err)
			if e.Kind == client.EventValueCleared {
				break
			}
			require.Equal(t, client.EventValueSet, e.Kind)
			got = append(got, string(e.Value.Data))
		}
		assert.Equal(t, []string{"one", "two"}, got)
	})
}

// An abandoned write does not take effect later and overwrite newer data.
func TestAbandonedWriteIsWithdrawn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: time.Millisecond})
		one, host := c.connect(t)
		two, _ := c.connect(t)
		s := mustOpenSession(t, one, client.WithTTL(time.Minute))
		for _, n := range c.Names() {
			c.Net().Partition(host, n)
		}
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		_, err := s.SetValue(ctx, "/a", []byte("lost"))
		require.ErrorIs(t, err, client.ErrUnavailable)
		require.ErrorIs(t, err, client.ErrOutcomeUnknown, "it may be on its way")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		c.Net().HealAll()
		_, err = s.SetValue(t.Context(), "/a", []byte("newer"))
		require.NoError(t, err)
		<-testClock.After(10 * time.Second)
		v, err := two.Value(t.Context(), "/a")
		require.NoError(t, err)
		assert.Equal(t, "newer", string(v.Data))
	})
}

func TestValuesAsJSON(t *testing.T) {
	for text, v := range map[string]client.Value{
		`{"text":"ü","version":"7"}`:                        {Data: []byte("ü"), Version: 7},
		`{"base64":"/wA=","version":"7","grant_token":"3"}`: {Data: []byte{0xff, 0}, Version: 7, GrantToken: 3},
		`{"version":"0"}`:                                   {},
	} {
		data, err := json.Marshal(v)
		require.NoError(t, err)
		assert.Equal(t, text, string(data))
		var back client.Value
		require.NoError(t, json.Unmarshal(data, &back))
		assert.Equal(t, v, back)
	}
}

func TestNoUpdateIsLostOrRepeatedAtEachStep(t *testing.T) {
	const setting = "/config/letters"
	for name, heldFor := range map[string]time.Duration{"free": 0, "held": 100 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			clienttest.InjectAtEachStep(t, func(t *testing.T, r *clienttest.FaultTrial) {
				if heldFor > 0 {
					_, err := r.HealthyClient.Acquire(t.Context(), setting, client.WithMode(client.ModeShared), client.WithHold(heldFor))
					require.NoError(t, err)
				}
				var outcome error
				r.Run(func(ctx context.Context) {
					_, outcome = r.Holder.UpdateValue(ctx, setting, func(old []byte) ([]byte, error) {
						r.SimulateWork()
						return append(old, 'a'), nil
					})
				}, func(ctx context.Context) {
					_, err := r.HealthyClient.UpdateValue(ctx, setting, func(old []byte) ([]byte, error) { return append(old, 'b'), nil })
					require.NoError(t, err)
				})
				value, err := r.HealthyClient.Value(t.Context(), setting)
				require.NoError(t, err)
				switch {
				case outcome == nil || r.HolderSurvives():
					assert.NoError(t, outcome)
					assert.Contains(t, []string{"ab", "ba"}, string(value.Data))
				case errors.Is(outcome, client.ErrOutcomeUnknown) || errors.Is(outcome, client.ErrSessionExpired):
					assert.Contains(t, []string{"ab", "ba", "b"}, string(value.Data))
				default:
					assert.Equal(t, "b", string(value.Data), outcome)
				}
			})
		})
	}
}

func TestConcurrentUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := clienttest.Start(t, nodestest.Config{Latency: time.Millisecond}).Connect(t)
		var rivals sync.WaitGroup
		for range 30 {
			rivals.Go(func() {
				_, err := c.UpdateValue(t.Context(), "/count", func(old []byte) ([]byte, error) { return append(old, 'x'), nil })
				assert.NoError(t, err)
			})
		}
		rivals.Wait()
		_, err := c.UpdateValue(t.Context(), "/count", func([]byte) ([]byte, error) { return nil, assert.AnError })
		require.ErrorIs(t, err, assert.AnError)
		_, err = c.UpdateValue(t.Context(), "/count", func([]byte) ([]byte, error) { return make([]byte, client.MaxValueBytes+1), nil })
		require.ErrorIs(t, err, client.ErrInvalid)
		value, err := c.Value(t.Context(), "/count")
		require.NoError(t, err)
		assert.Len(t, value.Data, 30)
	})
}

func TestUpdateDoesNotQueueAboveAHeldLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := startCluster(t, nodestest.Config{}).connect(t)
		mustAcquire(t, mustOpenSession(t, c), "/workers/web1")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := c.UpdateValue(ctx, "/workers", func([]byte) ([]byte, error) { return []byte("plan"), nil })
		require.ErrorIs(t, err, client.ErrHeld)
		require.ErrorContains(t, err, "sibling")
	})
}
