package authn

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type handshakeFixture struct {
	*handshakeLimiter
	auth  *Authenticator
	t     *testing.T
	clock *clockwork.FakeClock
}

func newHandshakeFixture(t *testing.T) handshakeFixture {
	t.Helper()
	clock := clockwork.NewFakeClock()
	auth := New(Deps{Clock: clock})
	return handshakeFixture{&auth.handshakeLimiter, auth, t, clock}
}

// beginHandshake starts a handshake. Calling end closes the connection or fails the handshake.
func (f handshakeFixture) beginHandshake(address string) (a *Handshake, end func(), err error) {
	f.t.Helper()
	at, err := net.ResolveUDPAddr("udp", address)
	require.NoError(f.t, err)
	ctx, end := context.WithCancel(f.t.Context())
	a, err = f.auth.BeginHandshake(ctx, at, true /* verified */, WeightQUIC)
	if err == nil && a.limiterEntry == nil {
		err = errTooManyHandshakes // treat a queued handshake as rejected
	}
	if err != nil {
		end()
	}
	return a, end, err
}

// connect completes a successful handshake.
func (f handshakeFixture) connect(address string) (end func()) {
	f.t.Helper()
	a, end, err := f.beginHandshake(address)
	require.NoError(f.t, err, address)
	a.markSucceeded()
	return end
}

// exhaustLimit starts handshakes up to the limit. It returns the count and a function that fails them.
func (f handshakeFixture) exhaustLimit(address string) (n int, fail func()) {
	var fails []func()
	for {
		_, end, err := f.beginHandshake(address)
		if err != nil {
			return len(fails), func() {
				for _, fail := range fails {
					fail()
				}
				synctest.Wait()
			}
		}
		fails = append(fails, end)
	}
}

func TestHandshakesLimitedPerHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newHandshakeFixture(t)
		for range 2 * maxHandshakesPerHost {
			f.connect("192.0.2.9:1") // successful handshakes are not limited
		}
		assert.Zero(t, f.Total)
		began, fail := f.exhaustLimit("[2001:db8::1]:1")
		assert.Equal(t, maxHandshakesPerHost, began)
		_, _, err := f.beginHandshake("[2001:db8::2]:2")
		require.Error(t, err, "another address of the same subnet")
		f.connect("192.0.2.1:1")

		fail()
		began, _ = f.exhaustLimit("[2001:db8::1]:1")
		assert.Zero(t, began, "the rate is bounded, too")
		synctest.Wait()
		f.clock.Advance(handshakeWindow + time.Millisecond)
		began, fail = f.exhaustLimit("[2001:db8::1]:1")
		assert.Equal(t, maxHandshakesPerHost, began, "the host may be a proxy, so failures do not lower its limit")
		fail()
	})
}

// An attacker with many addresses cannot lock out other hosts.
func TestFloodFromManyHostsDoesNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newHandshakeFixture(t)
		host := func(n int) string { return fmt.Sprintf("127.0.0.%d:1", n) }
		for n := range 250 {
			_, fail, err := f.beginHandshake(host(n))
			require.NoError(t, err)
			fail()
		}
		synctest.Wait()
		f.clock.Advance(handshakeWindow + time.Millisecond)
		all := 0
		for n := range 250 {
			began, _ := f.exhaustLimit(host(n))
			all += began
		}
		assert.Less(t, all, 2*maxHandshakesPerHost)
		for range all {
			_, _ = (&Handshake{limiter: f.handshakeLimiter, host: netip.MustParsePrefix("127.0.0.1/32")}).applyRateLimit()
		}
		a, _, err := f.beginHandshake("192.0.2.1:1")
		require.NoError(t, err)
		wait, err := a.applyRateLimit()
		require.NoError(t, err)
		assert.Zero(t, wait)
	})
}

// A new host only gets a lower priority after one of its handshakes fails.
func TestNewHostsLeaveCapacityForKnownHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newHandshakeFixture(t)
		f.recordNodeHost("n2", "192.0.2.2:7411")
		host := func(network, n int) string { return fmt.Sprintf("10.0.%d.%d:1", network, n) }
		for n := range 100 {
			f.connect(host(1, n))
		}
		for n := range 250 {
			f.exhaustLimit(host(0, n))
			if n == 24 {
				f.connect("192.0.2.1:1")
			}
		}
		assert.EqualValues(t, maxTotalHandshakes, f.Total)
		f.connect("192.0.2.1:1")
		for n := range 100 {
			f.exhaustLimit(host(1, n))
		}
		assert.EqualValues(t, knownHostsHandshakeLimit+maxHandshakesPerHost, f.Total)
		f.connect("192.0.2.2:1")
	})
}

// Clients that share an address must be able to reconnect after a leader change, even if one of them is hostile.
func TestSuccessMarksHostKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newHandshakeFixture(t)
		var ends []func()
		for range 100 {
			ends = append(ends, f.connect("192.0.2.1:1"))
		}
		_, fail, err := f.beginHandshake("192.0.2.1:1")
		require.NoError(t, err)
		f.auth.ReportRejection(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}, assert.AnError)
		fail()
		synctest.Wait()
		f.clock.Advance(handshakeWindow + time.Millisecond)
		began, fail := f.exhaustLimit("192.0.2.1:1")
		assert.Equal(t, maxHandshakesPerHost, began)
		fail()
		for _, end := range ends {
			end()
		}
		synctest.Wait()
		assert.Empty(t, f.openConnsByHost.ByKey)
	})
}

// Clients abandon handshakes when a node is busy. This must not penalize other clients on the same host.
func TestAbortedHandshakeIsNotSuspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newHandshakeFixture(t)
		_, failHandshakes := f.exhaustLimit("192.0.2.1:1")
		failHandshakes()
		f.clock.Advance(handshakeWindow + time.Millisecond)
		f.connect("192.0.2.1:1")
		left, _, err := f.beginHandshake("192.0.2.1:1")
		require.NoError(t, err)
		began, _ := f.exhaustLimit("192.0.2.1:1")
		assert.Equal(t, maxHandshakesPerHost-1, began)

		synctest.Wait()
		next, err := f.auth.BeginHandshake(t.Context(), &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}, true /* verified */, WeightTCP)
		require.NoError(t, err)
		require.Nil(t, next.limiterEntry)
		left.Withdraw()
		assert.NotNil(t, next.limiterEntry, "it gets the place of one that has left")
	})
}

// A client that reconnects in a loop is limited like an unauthenticated one.
func TestShortConnectionsCountTowardLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newHandshakeFixture(t)
		for range maxHandshakesPerHost {
			f.connect("192.0.2.1:1")()
			synctest.Wait()
		}
		_, _, err := f.beginHandshake("192.0.2.1:1")
		require.Error(t, err)
		f.clock.Advance(handshakeWindow + time.Millisecond)
		end := f.connect("192.0.2.1:1")
		f.clock.Advance(handshakeWindow + time.Millisecond)
		end()
		synctest.Wait()
		assert.Zero(t, f.Total)
	})
}

func TestOverloadedAtHandshakeThreshold(t *testing.T) {
	f := newHandshakeFixture(t)
	for range overloadHandshakeCount {
		assert.False(t, f.auth.Overloaded())
		_, _, err := f.beginHandshake("192.0.2.9:1")
		require.NoError(t, err)
	}
	assert.True(t, f.auth.Overloaded())
}

// Handshakes over the limit are queued, which slows down reconnect loops.
func TestHandshakesOverLimitAreQueued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, closed := newHandshakeFixture(t), make(chan struct{})
		_, fail := f.exhaustLimit("192.0.2.1:1")
		fail()
		waits := func(address string) (a *Handshake, proceeded chan error) {
			at, err := net.ResolveUDPAddr("udp", address)
			require.NoError(t, err)
			a, err = f.auth.BeginHandshake(t.Context(), at, true /* verified */, WeightQUIC)
			if err != nil {
				return nil, nil
			}
			proceeded = make(chan error, 1)
			go func() { proceeded <- a.AwaitAdmission(closed) }()
			synctest.Wait()
			return a, proceeded
		}
		var all []chan error
		for {
			_, proceeded := waits("192.0.2.1:1")
			if proceeded == nil {
				break
			}
			all = append(all, proceeded)
		}
		assert.Len(t, all, maxHandshakesPerHost, "one host leaves capacity for the next")
		_, other := waits("192.0.2.2:1")
		require.NoError(t, <-other, "another host need not wait")
		f.clock.Advance(handshakeWindow)
		_, last := waits("192.0.2.1:1")
		f.clock.Advance(handshakeWindow / 2)
		for _, proceeded := range all {
			require.NoError(t, <-proceeded, "a later handshake must not overtake")
		}
		close(closed)
		require.ErrorIs(t, <-last, errTooManyHandshakes)
		assert.Empty(t, f.queuedWeightByHost.ByKey)
		assert.Zero(t, f.queuedWeightByHost.Total)
	})
}

func TestRecentHostsAreLimitedAndExpire(t *testing.T) {
	var s recentHosts
	at, host := time.Unix(1000, 0), func(n int) netip.Prefix {
		return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)}), 32)
	}
	for n := range 3 * maxRecentHosts {
		s.add(host(n), at)
	}
	assert.LessOrEqual(t, len(s.currentHosts)+len(s.previousHosts), 2*maxRecentHosts)
	assert.True(t, s.contains(host(3*maxRecentHosts-1), at.Add(recentHostTTL-1)))
	assert.False(t, s.contains(host(3*maxRecentHosts-1), at.Add(2*recentHostTTL)))
	s.add(host(1), at.Add(recentHostTTL))
	assert.True(t, s.contains(host(3*maxRecentHosts-1), at.Add(recentHostTTL)))
}

// A thousand clients behind one address can connect without the clock advancing.
func TestSuccessfulHandshakeReleasesSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newHandshakeFixture(t)
		arrivals := make([]*Handshake, 1000)
		for i := range arrivals {
			var err error
			arrivals[i], err = f.auth.BeginHandshake(t.Context(), &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}, true /* verified */, WeightTCP)
			require.NoError(t, err)
		}
		for _, a := range arrivals {
			require.NoError(t, a.AwaitAdmission(nil))
			require.LessOrEqual(t, f.Total, int64(maxHandshakesPerHost))
			a.markSucceeded()
		}
		assert.Empty(t, f.queuesByHost)
	})
}

// Health checks come from the load balancer, whose address may be shared by all clients.
func TestHealthCheckIsNotSuspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newHandshakeFixture(t)
		a, end, err := f.beginHandshake("192.0.2.1:1")
		require.NoError(t, err)
		a.Withdraw()
		end()
		synctest.Wait()
		assert.False(t, f.isSuspectHost(a.host))
	})
}

func TestUnknownHostHandshakesAreRateLimited(t *testing.T) {
	f := newHandshakeFixture(t)
	f.connect("192.0.2.1:1")
	pace := func(address string) (time.Duration, error) {
		a, _, err := f.beginHandshake(address)
		require.NoError(t, err)
		return a.applyRateLimit()
	}
	for n := 1; n <= 500; n++ {
		wait, err := pace(fmt.Sprintf("10.0.%d.%d:1", n/256, n%256))
		require.InDelta(t, min(float64(max(0, n-128))/256, 1), wait.Seconds(), 0.001)
		require.Equal(t, n > 128+256, err != nil)
	}
	wait, err := pace("192.0.2.1:1")
	require.NoError(t, err)
	require.Zero(t, wait)
}

func TestHandshakeIsRejectedWhileTheRunQueueIsStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		auth := New(Deps{})
		h := &auth.handshakeLimiter
		begin := func() *Handshake {
			a, err := auth.BeginHandshake(context.WithoutCancel(t.Context()), &net.TCPAddr{IP: net.IPv6loopback}, true /* verified */, WeightTCP)
			require.NoError(t, err)
			return a
		}
		for range maxCPUSlots {
			h.cpuSemaphore <- struct{}{}
		}
		rejected, began := begin(), h.clock.Now()
		require.ErrorIs(t, rejected.AwaitAdmission(nil), errTooManyHandshakes)
		require.Less(t, h.clock.Since(began), 300*time.Millisecond, "the client must be told before it dials another node")
		rejected.End()
		require.False(t, h.failedHosts.contains(rejected.host, h.clock.Now()), "the host must not become a suspect")
		h.recordNodeHost("n2", "[::1]:1")
		require.NoError(t, begin().AwaitAdmission(nil), "another node gets through")
		<-h.cpuSemaphore
		for range 2 {
			require.NoError(t, begin().AwaitAdmission(nil), "an unfinished handshake holds no slot")
		}
	})
}
