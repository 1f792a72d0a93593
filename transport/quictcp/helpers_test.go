package quictcp_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/quictcp"
)

const testTimeout = 20 * time.Second

func testContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

func forEachTransport(t *testing.T, test func(*testing.T, transport.Name)) {
	for _, via := range []transport.Name{transport.QUIC, transport.TCP} {
		t.Run(string(via), func(t *testing.T) {
			t.Parallel()
			test(t, via)
		})
	}
}

// testPeer is a process whose certificates may change.
type testPeer struct {
	*quictcp.Network
	*authn.Authenticator
	creds       atomic.Pointer[certs.Credentials]
	clock       *clockwork.FakeClock
	log         lockedBuffer
	rejectionCh chan error
}

func newTestPeer(t *testing.T, via transport.Name, creds *certs.Credentials, changes ...func(*quictcp.Config, *quictcp.Deps)) *testPeer {
	t.Helper()
	p := &testPeer{clock: clockwork.NewFakeClock(), rejectionCh: make(chan error, 16)}
	p.creds.Store(creds)
	p.Authenticator = authn.New(authn.Deps{
		Credentials: p.creds.Load, Logger: slog.New(slog.NewTextHandler(&p.log, nil)), Clock: frozenClock{p.clock, p.clock.Now()},
		OnRejected: func(remote string, cause error) { p.rejectionCh <- fmt.Errorf("%s: %w", remote, cause) },
	})
	cfg, deps := quictcp.DefaultConfig(via), quictcp.Deps{Auth: p.Authenticator}
	for _, change := range changes {
		change(&cfg, &deps)
	}
	var err error
	p.Network, err = quictcp.New(cfg, deps)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, p.Close()) })
	return p
}

// frozenClock keeps handshakes from expiring. The test controls its timers.
type frozenClock struct {
	clockwork.Clock
	now time.Time
}

func (c frozenClock) Now() time.Time { return c.now }

// exhaustHandshakeLimit returns the number of slots that it used on the local host.
func (p *testPeer) exhaustHandshakeLimit(t *testing.T) (n int) {
	t.Helper()
	never := make(chan struct{})
	close(never)
	for ; ; n++ {
		a, err := p.BeginHandshake(t.Context(), &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, false /* verified */, authn.WeightTCP)
		require.NoError(t, err)
		if a.AwaitAdmission(never) != nil {
			return n
		}
	}
}

// blockHandshakes makes new handshakes queue until the returned clock is advanced.
func (p *testPeer) blockHandshakes(t *testing.T) *clockwork.FakeClock {
	p.exhaustHandshakeLimit(t)
	return p.clock
}

func listen(t *testing.T, n transport.Network, address string) transport.Listener {
	t.Helper()
	l, err := n.Listen(address)
	require.NoError(t, err)
	return l
}

type lockedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}
