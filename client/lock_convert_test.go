package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/nodes/nodestest"
)

func mustAcquire(t *testing.T, s *client.Session, path string, opts ...client.LockOption) *client.Grant {
	t.Helper()
	g, err := s.Lock(path, opts...).Acquire(t.Context())
	require.NoError(t, err)
	return g
}

func TestUpgradeWaitsForReadersAndHasANewToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		one, _ := c.connect(t)
		two, _ := c.connect(t)
		mine := mustAcquire(t, mustOpenSession(t, one), "/a", client.WithMode(client.ModeShared))
		other := mustAcquire(t, mustOpenSession(t, two), "/a", client.WithMode(client.ModeShared))
		before := mine.State()
		require.ErrorIs(t, mine.Upgrade(t.Context(), client.WithWait(0)), client.ErrHeld)
		require.ErrorIs(t, mine.Upgrade(t.Context(), client.WithWait(time.Second)), client.ErrTimeout)
		assert.Equal(t, before.Token, mine.Token(), "nothing came of it")
		assert.Equal(t, client.ModeShared, mine.Mode())

		done := make(chan error, 1)
		go func() { done <- mine.Upgrade(t.Context()) }()
		<-testClock.After(time.Second)
		assert.Equal(t, client.ModeShared, mine.Mode(), "until it is heard of")
		assert.True(t, mine.Held(), "and held all the while")
		require.ErrorIs(t, other.Upgrade(t.Context()), client.ReasonUpgradeConflict)
		require.NoError(t, other.Release(t.Context()))
		require.NoError(t, <-done)
		now := mine.State()
		assert.Equal(t, client.ModeExclusive, now.Mode)
		assert.Greater(t, now.Token, other.Token())
		assert.Equal(t, other.Token(), now.Floor)
		assert.False(t, now.HeldUntil.IsZero())
		require.NoError(t, mine.Validate(t.Context()))
		require.NoError(t, mine.Release(t.Context()))
		require.ErrorIs(t, mine.Upgrade(t.Context()), client.ReasonNotHeld)
	})
}

func TestDowngradeAdmitsReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: 10 * time.Millisecond})
		one, _ := c.connect(t)
		two, _ := c.connect(t)
		mine := mustAcquire(t, mustOpenSession(t, one), "/a")
		first := mine.Token()
		reading := make(chan *client.Grant, 1)
		reader := mustOpenSession(t, two)
		go func() {
			g, err := reader.Lock("/a", client.WithMode(client.ModeShared)).Acquire(t.Context())
			assert.NoError(t, err)
			reading <- g
		}()
		<-testClock.After(time.Second)
		done := make(chan error, 1)
		go func() { done <- mine.Downgrade(t.Context()) }()
		synctest.Wait()
		assert.Equal(t, client.ModeShared, mine.Mode(), "validity in more ends before the request leaves")
		assert.Equal(t, first, mine.Token())
		require.NoError(t, <-done)
		other := <-reading
		assert.Greater(t, mine.Token(), other.Floor(), "a resource that has seen the reader lets both in")
		require.NoError(t, mine.Release(t.Context()))
		require.NoError(t, other.Release(t.Context()))
	})
}

// Validate is sent with the old token, but is processed after the conversion.
func TestValidateDuringAConversion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: 10 * time.Millisecond})
		cl, _ := c.connect(t)
		mine := mustAcquire(t, mustOpenSession(t, cl), "/a", client.WithMode(client.ModeShared))
		first, done := mine.Token(), make(chan error, 1)
		go func() { done <- mine.Upgrade(t.Context()) }()
		<-testClock.After(15 * time.Millisecond)
		require.Equal(t, first, mine.Token())
		require.NoError(t, mine.Validate(t.Context()))
		require.NoError(t, <-done)
	})
}

func TestCancelledUpgradeIsWithdrawn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		cl, _ := c.connect(t)
		s := mustOpenSession(t, cl)
		mine, other := mustAcquire(t, s, "/a", client.WithMode(client.ModeShared)), mustAcquire(t, s, "/a", client.WithMode(client.ModeShared))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := mine.Upgrade(ctx)
		require.ErrorIs(t, err, client.ErrTimeout)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NoError(t, mine.Release(t.Context()))
		require.NoError(t, other.Upgrade(t.Context(), client.WithWait(0)), "no waiters remain")
	})
}

// After a canceled downgrade, the client keeps the weaker mode. The server still has the original
// mode, so it responds to an upgrade with the original token.
func TestUpgradeAfterAWithdrawnDowngrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		one, host := c.connect(t)
		g := mustAcquire(t, mustOpenSession(t, one), "/a")
		token := g.Token()
		for _, node := range c.Names() {
			c.Net().CutLink(host, node)
			c.Net().CutConnections(host, node)
		}
		<-testClock.After(100 * time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, g.Downgrade(ctx), context.DeadlineExceeded)
		for _, node := range c.Names() {
			c.Net().RestoreLink(host, node)
		}
		require.NoError(t, g.Upgrade(t.Context()))
		assert.Equal(t, client.ModeExclusive, g.Mode())
		assert.Equal(t, token, g.Token())
	})
}

// A conversion takes effect exactly once, even if a leader failure loses its response.
func TestUpgradeSurvivesFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{Latency: time.Millisecond})
		cl, _ := c.connect(t)
		s := mustOpenSession(t, cl)
		mine, other := mustAcquire(t, s, "/a", client.WithMode(client.ModeShared)), mustAcquire(t, s, "/a", client.WithMode(client.ModeShared))
		done := make(chan error, 1)
		go func() { done <- mine.Upgrade(t.Context()) }()
		<-testClock.After(100 * time.Millisecond)
		leader := c.AwaitLeader()
		released := make(chan error, 1)
		go func() { released <- other.Release(t.Context()) }()
		<-testClock.After(time.Millisecond)
		c.Crash(leader)
		require.NoError(t, <-released)
		require.NoError(t, <-done)
		assert.Equal(t, client.ModeExclusive, mine.Mode())
		require.NoError(t, mine.Validate(t.Context()))
		require.NoError(t, mine.Release(t.Context()))
		_, err := s.Lock("/a").TryAcquire(t.Context())
		require.NoError(t, err, "nothing is left")
	})
}

// All acquisitions of an owner are converted together, and each one must be released.
func TestConversionOfAReentrantGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, nodestest.Config{})
		cl, _ := c.connect(t)
		s := mustOpenSession(t, cl)
		first := mustAcquire(t, s, "/a", client.WithMode(client.ModeShared))
		second := mustAcquire(t, s, "/a", client.WithMode(client.ModeShared), client.Within(first))
		require.NoError(t, first.Upgrade(t.Context()))
		assert.Equal(t, first.State().Token, second.State().Token)
		third := mustAcquire(t, s, "/a", client.Within(second), client.Reentrant())
		covered := mustAcquire(t, s, "/a", client.WithMode(client.ModeShared), client.Within(third), client.Reentrant())
		for _, g := range []*client.Grant{first, second, third, covered} {
			require.True(t, g.Held())
			require.NoError(t, g.Release(t.Context()))
		}
		_, err := s.Lock("/a").TryAcquire(t.Context())
		require.NoError(t, err)
	})
}

func TestModeParsingAndCoverage(t *testing.T) {
	for m := client.ModeIntentShared; m <= client.ModeExclusive; m++ {
		parsed, err := client.ParseMode(m.String())
		require.NoError(t, err)
		assert.Equal(t, m, parsed)
		assert.True(t, m.Covers(m))
		assert.True(t, client.ModeExclusive.Covers(m))
		assert.True(t, m.Covers(client.ModeIntentShared))
	}
	six, err := client.ParseMode("six")
	require.NoError(t, err)
	assert.True(t, six.Covers(client.ModeShared))
	assert.True(t, six.Covers(client.ModeIntentExclusive))
	assert.False(t, client.ModeShared.Covers(client.ModeIntentExclusive))
	assert.False(t, client.Mode(0).Covers(client.Mode(0)))
	_, err = client.ParseMode("")
	require.ErrorIs(t, err, client.ErrInvalid)
}

func TestReentrantCallCannotDowngradeItsCaller(t *testing.T) {
	withTimedHolder(t, func(t *testing.T, h timedHolder) {
		s := mustOpenSession(t, h.client)
		outer := mustAcquire(t, s, "/b")
		inner := mustAcquire(t, s, "/b", client.Within(outer), client.Reentrant())
		downgradeErr := inner.Downgrade(t.Context())
		require.NoError(t, inner.Release(t.Context()))
		_, err := s.Lock("/b", client.WithMode(client.ModeShared)).TryAcquire(t.Context())
		require.ErrorIs(t, err, client.ErrHeld)
		require.ErrorIs(t, downgradeErr, client.ErrInvalid)
		require.NoError(t, outer.Downgrade(t.Context()))
	})
}

// The grant may no longer be a permit, and the client has no mode to send for it.
func TestPermitCannotBeReenteredDuringAConversion(t *testing.T) {
	withPartitionableClient(t, func(t *testing.T, _ *clienttest.Cluster, cl *client.Client, cut func()) {
		s, permit := mustOpenSession(t, cl), client.WithPermits(1, 3)
		outer := mustAcquire(t, s, "/pool", permit)
		cut()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		require.ErrorIs(t, outer.Convert(ctx, client.ModeShared), client.ErrOutcomeUnknown)
		_, err := s.Lock("/pool", permit, client.Within(outer), client.Reentrant()).TryAcquire(t.Context())
		require.ErrorIs(t, err, client.ReasonDeadlock)
	})
}
