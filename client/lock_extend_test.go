package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/internal/clientapi"
	"lockstep/nodes/nodestest"
)

// timedHolder is a client that has just acquired /a with a 5s hold.
type timedHolder struct {
	*testCluster
	client     *client.Client
	clientHost string
	grant      *client.Grant
}

func withTimedHolder(t *testing.T, test func(*testing.T, timedHolder)) {
	synctest.Test(t, func(t *testing.T) {
		h := timedHolder{testCluster: startCluster(t, nodestest.Config{Latency: time.Millisecond})}
		h.AwaitLeader()
		<-testClock.After(10 * time.Second) // let the cluster settle
		h.client, h.clientHost = h.connect(t)
		s := mustOpenSession(t, h.client, client.WithTTL(10*time.Minute))
		clientapi.Of(s).DisableHoldMargin()
		var err error
		h.grant, err = s.Lock("/a", client.WithHold(5*time.Second)).Acquire(t.Context())
		require.NoError(t, err)
		test(t, h)
	})
}

func (h timedHolder) setLatency(requests, responses time.Duration) {
	for _, node := range []string{"n1", "n2", "n3"} {
		h.Net().SetLatency(h.clientHost, node, requests)
		h.Net().SetLatency(node, h.clientHost, responses)
	}
}

func TestExtendMovesHoldDeadline(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		var seen client.Event
		watched := make(chan struct{})
		go func() {
			defer close(watched)
			for e, err := range h.client.Watch(t.Context(), "/a") {
				seen = e
				assert.NoError(t, err)
				return
			}
		}()
		held, before := h.grant.Context(), h.grant.State()
		<-testClock.After(time.Second)
		h.setLatency(200*time.Millisecond, 200*time.Millisecond)
		sent := testClock.Now()
		require.NoError(t, h.grant.Extend(t.Context(), 10*time.Second))
		before.HeldUntil = sent.Add(9800 * time.Millisecond)
		assert.Equal(t, before, h.grant.State(), "it counts from the sending, and nothing else changes")
		<-watched
		assert.Equal(t, client.EventExtended, seen.Kind)
		assert.Equal(t, 10*time.Second, seen.ExpiresAt.Sub(seen.Time))

		<-held.Done()
		assert.Equal(t, before.HeldUntil, testClock.Now())
		other, _ := h.connect(t)
		_, err := other.Acquire(t.Context(), "/a")
		require.NoError(t, err)
		assert.InDelta(t, 10.2, testClock.Since(sent).Seconds(), 0.1)
	})
}

func TestExtendNeverShortens(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		until := h.grant.HeldUntil()
		h.setLatency(time.Second, time.Millisecond) // measured from the send time, the new expiry would be earlier
		require.NoError(t, h.grant.Extend(t.Context(), time.Second))
		assert.Equal(t, until, h.grant.HeldUntil())

		unlimited, err := h.grant.Session().Lock("/b").Acquire(t.Context())
		require.NoError(t, err)
		require.NoError(t, unlimited.Extend(t.Context(), time.Millisecond))
		<-testClock.After(time.Second)
		require.NoError(t, unlimited.Validate(t.Context()))
	})
}

func TestExtendIsIdempotentOnLostResponse(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		held, until, sent := h.grant.Context(), h.grant.HeldUntil(), testClock.Now()
		h.setLatency(time.Millisecond, time.Second)
		impatient, giveUp := context.WithCancel(t.Context())
		testClock.AfterFunc(500*time.Millisecond, giveUp)
		require.ErrorIs(t, h.grant.Extend(impatient, 2*time.Minute), client.ErrOutcomeUnknown)
		assert.Equal(t, until, h.grant.HeldUntil(), "without a response, the old expiry applies")
		h.partitionHost(h.clientHost)
		h.setLatency(time.Millisecond, time.Millisecond)
		<-testClock.After(40 * time.Second) // the connection breaks
		require.ErrorContains(t, context.Cause(held), "the hold has expired")

		h.Net().HealAll()
		<-testClock.After(30 * time.Second)
		assert.Equal(t, sent.Add(2*time.Minute*98/100), h.grant.HeldUntil())
		require.NoError(t, h.grant.Context().Err())
		other, _ := h.connect(t)
		_, err := other.Acquire(t.Context(), "/a")
		require.NoError(t, err)
		assert.InDelta(t, 120, testClock.Since(sent).Seconds(), 0.1)
	})
}

func TestLateExtensionsFail(t *testing.T) {
	for name, c := range map[string]struct {
		request, response, hold time.Duration
		want                    error
	}{
		"the request arrives after the end":     {2 * time.Second, time.Millisecond, time.Minute, client.ReasonNotHeld},
		"response arrives after the new expiry": {time.Millisecond, 3 * time.Second, 2 * time.Second, client.ErrLost},
	} {
		t.Run(name, func(t *testing.T) {
			withTimedHolder(t, func(t *testing.T, h timedHolder) {
				<-testClock.After(4 * time.Second)
				h.setLatency(c.request, c.response)
				require.ErrorIs(t, h.grant.Extend(t.Context(), c.hold), c.want)
				assert.False(t, h.grant.Held())
				h.setLatency(time.Millisecond, time.Millisecond)
			})
		})
	}
}

// A grant expires slightly earlier on the client than on the server.
func TestExtendWithTheContextOfALostGrant(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		ctx := h.grant.Context()
		<-ctx.Done()
		err := h.grant.Extend(ctx, time.Minute)
		require.ErrorIs(t, err, client.ErrLost)
		require.NotErrorIs(t, err, client.ErrUnavailable)
	})
}

func TestExtendRejectsInvalidCalls(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		for _, d := range []time.Duration{-1, 0, time.Microsecond, 721 * time.Hour} {
			require.ErrorIs(t, h.grant.Extend(t.Context(), d), client.ErrInvalid, d)
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, h.grant.Extend(ended, time.Minute), client.ErrUnavailable)
		require.NoError(t, h.grant.Release(t.Context()))
		require.ErrorIs(t, h.grant.Extend(t.Context(), time.Minute), client.ReasonNotHeld)
	})
}
