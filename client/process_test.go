package client

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/internal/clientapi"
	"lockstep/transport/clocks"
	"lockstep/transport/simnet"
)

// testClock is the virtual time of the test.
var testClock = clockwork.NewRealClock()

// skewedClocks simulates system suspend and wall clock jumps. The monotonic clock follows the test's virtual time.
type skewedClocks struct{ suspendedNanos, wallOffsetNanos atomic.Int64 }

func (c *skewedClocks) clocks() clocks.Clocks {
	start := testClock.Now()
	return clocks.Clocks{
		Mono: testClock,
		Boot: func() time.Duration { return testClock.Since(start) + time.Duration(c.suspendedNanos.Load()) },
		Wall: func() time.Time {
			return testClock.Now().Add(time.Duration(c.suspendedNanos.Load() + c.wallOffsetNanos.Load())).Round(0)
		},
	}
}

func unskewedClocks() clocks.Clocks { return new(skewedClocks).clocks() }

type clientProcess struct {
	*Client
	skew *skewedClocks
	host string
}

func runInVirtualTime(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, test)
}

func (s *fakeService) connect(t *testing.T, host string, change ...func(*clientapi.Config)) *clientProcess {
	t.Helper()
	p := &clientProcess{skew: new(skewedClocks), host: host}
	cfg := clientapi.DefaultConfig()
	cfg.TTL = 10 * time.Second
	for _, n := range s.nodes {
		cfg.Endpoints = append(cfg.Endpoints, n.GetAddress())
	}
	for _, f := range change {
		f(&cfg)
	}
	c, err := newClient(t.Context(), cfg, clientapi.Deps{
		Network: s.net.AddHost(host, simnet.ClientIdentity(host)), Clocks: p.skew.clocks(),
		Rand: rand.New(rand.NewPCG(1, uint64(len(host)))), Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		c.Close()
		sleep(2 * time.Second) // until all nodes have noticed
	})
	p.Client = c
	return p
}

func (p *clientProcess) openSession(t *testing.T, opts ...SessionOption) *Session {
	t.Helper()
	s, err := p.NewSession(t.Context(), opts...)
	require.NoError(t, err)
	return s
}

func mustAcquireLock(t *testing.T, l *Lock, opts ...LockOption) *Grant {
	t.Helper()
	g, err := l.Acquire(t.Context(), opts...)
	require.NoError(t, err)
	return g
}

// acquireInBackground starts an acquire and returns when it is blocked.
func acquireInBackground(ctx context.Context, l *Lock, opts ...LockOption) <-chan acquireResult {
	done := make(chan acquireResult, 1)
	go func() {
		g, err := l.Acquire(ctx, opts...)
		done <- acquireResult{g, err}
	}()
	synctest.Wait()
	return done
}

type acquireResult struct {
	grant *Grant
	err   error
}

// sleep advances virtual time.
func sleep(d time.Duration) {
	<-testClock.After(d)
	synctest.Wait()
}
