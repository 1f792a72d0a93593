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
	node, client := home.Node(t, transporttest.ServerNode), home.Client(t, transporttest.ClientPrincipal)
	limited := certstest.New(t).Node(t, "mallory")

	transporttest.Run(t, func(t *testing.T, settings transporttest.Settings) transporttest.Fixture {
		cfg := tcp.DefaultConfig()
		// In tests that do not wait for timeouts, a slow machine must not look like a dead peer.
		cfg.IdleTimeout, cfg.HandshakeTimeout = time.Minute, time.Minute
		cfg.MaxStreams = cmp.Or(settings.MaxStreams, cfg.MaxStreams)
		var dialing tcp.Sockets = tcp.System{}
		r := new(relay)
		if settings.Faults {
			t.Parallel()
			cfg.KeepAlive, cfg.IdleTimeout, cfg.HandshakeTimeout = 200*time.Millisecond, 1200*time.Millisecond, 1200*time.Millisecond
			dialing = r
		}
		t.Cleanup(r.holding(false, false))
		return transporttest.Fixture{
			Server:           newNetwork(t, cfg, tcp.System{}, node),
			Client:           newNetwork(t, cfg, dialing, client),
			Untrusted:        newNetwork(t, cfg, tcp.System{}, limited),
			ServerAddress:    "127.0.0.1:0",
			UntrustedAddress: "127.0.0.1:0",
			Nowhere:          "127.0.0.1:1",
			BadAddress:       "elsewhere",
			Clock:            clockwork.NewRealClock(),
			Elapse:           func() {},
			Silence:          r.holding(true, true),
			Resume:           r.holding(false, false),
			Mute:             r.holding(true, false),
			Unmute:           r.holding(false, false),
			Pause:            r.holding(true, true),
			Unpause:          r.holding(false, false),
		}
	})
}

// relay dials through a pipe that can hold bytes back in either direction. Its sockets have no TryWrite.
type relay struct {
	tcp.System
	up, down valve
}

func (r *relay) holding(up, down bool) func() {
	return func() {
		r.up.set(up)
		r.down.set(down)
	}
}

func (r *relay) Dial(ctx context.Context, address string) (net.Conn, error) {
	far, err := r.System.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	own, near := net.Pipe()
	go r.up.pump(far, near)
	go r.down.pump(near, far)
	return own, nil
}

type valve struct {
	sync.RWMutex
	shut bool
}

func (v *valve) set(shut bool) {
	switch {
	case shut && !v.shut:
		v.Lock()
	case !shut && v.shut:
		v.Unlock()
	}
	v.shut = shut
}

func (v *valve) pump(to, from net.Conn) {
	defer to.Close()
	for buffer := make([]byte, 4096); ; {
		n, err := from.Read(buffer)
		v.RLock()
		_, _ = to.Write(buffer[:n])
		v.RUnlock()
		if err != nil {
			return
		}
	}
}

func newNetwork(tb testing.TB, cfg tcp.Config, sockets tcp.Sockets, own *certs.Credentials) *tcp.Network {
	tb.Helper()
	n, err := tcp.New(cfg, tcp.Deps{
		Sockets: sockets, Security: tcp.TLS(authn.Fixed(own)), Clock: clockwork.NewRealClock(), Resolver: net.DefaultResolver,
	})
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, n.Close()) })
	return n
}
