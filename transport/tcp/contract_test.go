package tcp_test

import (
	"cmp"
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/certs/certstest"
	"lockstep/transport/tcp"
	"lockstep/transport/transporttest"
)

func TestContract(t *testing.T) {
	home := certstest.New(t)
	node, client := home.NodeCredentials(t, transporttest.ServerNodeID), home.ClientCredentials(t, transporttest.ClientPrincipal)
	untrusted := certstest.New(t).NodeCredentials(t, "mallory")

	transporttest.Run(t, func(t *testing.T, settings transporttest.FixtureSettings) transporttest.Fixture {
		cfg := tcp.DefaultConfig()
		// In tests that do not wait for timeouts, a slow machine must not look like a dead peer.
		cfg.IdleTimeout, cfg.HandshakeTimeout = time.Minute, time.Minute
		cfg.MaxStreams = cmp.Or(settings.MaxStreams, cfg.MaxStreams)
		var dialing tcp.SocketProvider = tcp.SystemSockets{}
		r := new(faultyDialer)
		if settings.InjectsFaults {
			t.Parallel()
			cfg.KeepAlive, cfg.IdleTimeout, cfg.HandshakeTimeout = 200*time.Millisecond, 1200*time.Millisecond, 1200*time.Millisecond
			dialing = r
		}
		t.Cleanup(r.setBlockedFunc(false, false))
		return transporttest.Fixture{
			Server:             newNetwork(t, cfg, tcp.SystemSockets{}, node),
			Client:             newNetwork(t, cfg, dialing, client),
			Untrusted:          newNetwork(t, cfg, tcp.SystemSockets{}, untrusted),
			ServerAddress:      "127.0.0.1:0",
			UntrustedAddress:   "127.0.0.1:0",
			UnreachableAddress: "127.0.0.1:1",
			BadAddress:         "elsewhere",
			Clock:              clockwork.NewRealClock(),
			AdvanceClock:       func() {},
			Partition:          r.setBlockedFunc(true, true),
			Heal:               r.setBlockedFunc(false, false),
			PartitionOneWay:    r.setBlockedFunc(true, false),
			HealOneWay:         r.setBlockedFunc(false, false),
			PauseServer:        r.setBlockedFunc(true, true),
			ResumeServer:       r.setBlockedFunc(false, false),
		}
	})
}

// faultyDialer dials through a pipe that can hold bytes back in either direction. Its sockets have no TryWrite.
type faultyDialer struct {
	tcp.SystemSockets
	upstream, downstream blockablePipe
}

func (d *faultyDialer) setBlockedFunc(up, down bool) func() {
	return func() {
		d.upstream.setBlocked(up)
		d.downstream.setBlocked(down)
	}
}

func (d *faultyDialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	far, err := d.SystemSockets.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	dialed, near := net.Pipe()
	go d.upstream.forward(far, near)
	go d.downstream.forward(near, far)
	return dialed, nil
}

type blockablePipe struct {
	sync.RWMutex
	isBlocked bool
}

func (p *blockablePipe) setBlocked(blocked bool) {
	switch {
	case blocked && !p.isBlocked:
		p.Lock()
	case !blocked && p.isBlocked:
		p.Unlock()
	}
	p.isBlocked = blocked
}

func (p *blockablePipe) forward(to, from net.Conn) {
	defer to.Close()
	for buffer := make([]byte, 4096); ; {
		n, err := from.Read(buffer)
		p.RLock()
		_, _ = to.Write(buffer[:n])
		p.RUnlock()
		if err != nil {
			return
		}
	}
}

func newNetwork(tb testing.TB, cfg tcp.Config, sockets tcp.SocketProvider, creds *certs.Credentials) *tcp.Network {
	tb.Helper()
	n, err := tcp.New(cfg, tcp.Deps{
		Sockets: sockets, Handshaker: tcp.NewTLSHandshaker(authn.NewStatic(creds)), Clock: clockwork.NewRealClock(),
		Resolver: net.DefaultResolver,
	})
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, n.Close()) })
	return n
}
