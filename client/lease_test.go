package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/inspect"
)

func TestLeaseIsOwnedBySecret(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		ctx := t.Context()
		first, _ := h.connect(t)
		l, err := first.AcquireLease(ctx, client.LeaseRequest{
			Path: "/c", AdditionalLocks: []client.LockRequest{{Path: "/b"}}, Value: []byte("mine"),
		})
		require.NoError(t, err)
		require.Len(t, l.Grants(), 2)
		assert.Equal(t, "/c", l.Grants()[0].Path)
		assert.Greater(t, l.Token(), l.Floor())
		first.Close()

		value, err := h.client.Value(ctx, "/c")
		require.NoError(t, err)
		assert.Equal(t, "mine", string(value.Data))
		sessions, err := inspect.New(h.client).ListSessions(ctx).Collect()
		require.NoError(t, err)
		assert.True(t, sessions[len(sessions)-1].IsLease)
		_, err = h.client.AcquireLease(ctx, client.LeaseRequest{Path: "/d", Secret: l.Secret()})
		require.ErrorIs(t, err, client.ErrInvalid)

		receiver := h.client.Lease(l.Secret())
		assert.False(t, receiver.Held())
		require.NoError(t, receiver.Extend(ctx, 0))
		assert.Equal(t, l.Token(), receiver.Token())
		require.NoError(t, receiver.Release(ctx))
		assert.False(t, receiver.Held())
		require.NoError(t, receiver.Release(ctx))
		require.ErrorIs(t, receiver.Extend(ctx, 0), client.ErrLost)
	})
}

func TestLeaseHasOneAdopter(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		ctx := t.Context()
		producer, err := h.client.AcquireLease(ctx, client.LeaseRequest{Path: "/job"})
		require.NoError(t, err)
		adopted, err := h.client.AdoptLease(ctx, producer.Secret(), 0)
		require.NoError(t, err)
		assert.Equal(t, producer.Token(), adopted.Token())
		assert.True(t, adopted.Held())

		_, err = h.client.AdoptLease(ctx, producer.Secret(), 0)
		require.ErrorIs(t, err, client.ErrHeld)
		require.ErrorIs(t, err, client.ReasonAdopted)
		require.ErrorIs(t, producer.Extend(ctx, 0), client.ReasonAdopted)
		assert.False(t, producer.Held())
		require.ErrorIs(t, producer.Release(ctx), client.ReasonAdopted)
		require.NoError(t, adopted.Extend(ctx, 0))
		require.NoError(t, adopted.Release(ctx))
	})
}

func TestAdoptionShortensTheLease(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		ctx := t.Context()
		producer, err := h.client.AcquireLease(ctx, client.LeaseRequest{Path: "/job", TTL: time.Hour})
		require.NoError(t, err)
		adopted, err := h.client.AdoptLease(ctx, producer.Secret(), 3*time.Second)
		require.NoError(t, err)
		require.NoError(t, adopted.Extend(ctx, 0))
		assert.InDelta(t, 3, testClock.Until(adopted.HeldUntil()).Seconds(), 0.2)
		mustAcquire(t, mustOpenSession(t, h.client), "/job", client.WithWait(4*time.Second))
		assert.False(t, adopted.Held())
	})
}

func TestLeaseValidityStartsAtSendTime(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		h.setLatency(time.Millisecond, 200*time.Millisecond)
		sent := testClock.Now()
		l, err := h.client.AcquireLease(t.Context(), client.LeaseRequest{Path: "/b", TTL: time.Second})
		require.NoError(t, err)
		assert.Equal(t, 980*time.Millisecond, l.HeldUntil().Sub(sent))
		<-testClock.After(time.Second)
		assert.False(t, l.Held())
		require.ErrorIs(t, l.Extend(t.Context(), time.Minute), client.ErrLost)
		_, err = h.client.AcquireLease(t.Context(), client.LeaseRequest{Path: "/b", TTL: 100 * time.Millisecond})
		require.ErrorIs(t, err, client.ErrLost, "the lease expires before the response arrives")
	})
}

func TestStaleHandleCannotExtendNewLease(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		r := client.LeaseRequest{Path: "/b", TTL: time.Second, Secret: "sixteen bytes or more"}
		old, err := h.client.AcquireLease(t.Context(), r)
		require.NoError(t, err)
		<-testClock.After(time.Minute)
		_, err = h.client.AcquireLease(t.Context(), r)
		require.NoError(t, err)
		require.ErrorIs(t, old.Extend(t.Context(), 0), client.ErrLost)
	})
}

func TestLeaseWaitsInQueue(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		ctx, r := t.Context(), client.LeaseRequest{Path: "/a", TTL: client.NoTTL}
		require.NoError(t, h.grant.Extend(ctx, time.Minute))
		end := testClock.Now().Add(time.Minute)
		c, _ := h.connect(t)
		_, err := c.AcquireLease(ctx, r, client.WithHold(time.Second))
		require.ErrorIs(t, err, client.ErrInvalid)
		_, err = c.AcquireLease(ctx, r, client.WithWait(0))
		require.ErrorIs(t, err, client.ErrHeld)
		_, err = c.AcquireLease(ctx, r, client.WithWait(time.Second))
		require.ErrorIs(t, err, client.ErrTimeout)

		impatient, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err = c.AcquireLease(impatient, r)
		require.ErrorIs(t, err, client.ErrTimeout)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		waiters, err := c.ListWaiters(ctx, "/").Collect()
		require.NoError(t, err)
		assert.Empty(t, waiters)

		l, err := c.AcquireLease(ctx, r)
		require.NoError(t, err)
		assert.WithinDuration(t, end, testClock.Now(), 200*time.Millisecond)
		assert.Greater(t, testClock.Until(l.HeldUntil()), 1000*time.Hour)
	})
}

func TestLateExtensionDoesNotReviveALease(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		l, err := h.client.AcquireLease(t.Context(), client.LeaseRequest{Path: "/b"})
		require.NoError(t, err)
		testClock.Sleep(testClock.Until(l.HeldUntil()))
		require.False(t, l.Held())
		require.ErrorIs(t, l.Extend(t.Context(), time.Hour), client.ErrLost)
		assert.False(t, l.Held())
		mustAcquire(t, mustOpenSession(t, h.client), "/b", client.WithWait(time.Minute))
	})
}

func TestAdoptionSurvivesADelayedRequest(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		l, err := h.client.AcquireLease(t.Context(), client.LeaseRequest{Path: "/b", TTL: 350 * time.Millisecond})
		require.NoError(t, err)
		h.setLatency(200*time.Millisecond, time.Millisecond)
		testClock.AfterFunc(150*time.Millisecond, func() { h.setLatency(time.Millisecond, time.Millisecond) })
		adopted, err := h.client.AdoptLease(t.Context(), l.Secret(), 100*time.Millisecond)
		require.NoError(t, err)
		assert.True(t, adopted.Held())
	})
}
