package quic_test

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/certs/certstest"
	"lockstep/transport/quic"
	"lockstep/transport/transporttest"
)

func TestContract(t *testing.T) {
	home, elsewhere := certstest.New(t), certstest.New(t)
	node := home.NodeCredentials(t, transporttest.ServerNodeID)
	client := home.ClientCredentials(t, transporttest.ClientPrincipal)
	untrusted := elsewhere.NodeCredentials(t, "mallory")

	transporttest.Run(t, func(t *testing.T, settings transporttest.FixtureSettings) transporttest.Fixture {
		cfg := quic.DefaultConfig()
		// In tests that do not wait for timeouts, a slow machine must not look like a dead peer.
		cfg.IdleTimeout, cfg.HandshakeTimeout = time.Minute, time.Minute
		if settings.MaxStreams != 0 {
			cfg.MaxStreams = settings.MaxStreams
		}
		atServer, atClient := new(faultySocket), new(faultySocket)
		if settings.InjectsFaults {
			cfg.KeepAlive, cfg.IdleTimeout, cfg.HandshakeTimeout = 200*time.Millisecond, 1200*time.Millisecond, 1200*time.Millisecond
		}
		return transporttest.Fixture{
			Server:             newNetwork(t, cfg, atServer.listen, node),
			Client:             newNetwork(t, cfg, atClient.listen, client),
			Untrusted:          newNetwork(t, cfg, quic.ListenUDP, untrusted),
			ServerAddress:      "127.0.0.1:0",
			UntrustedAddress:   "127.0.0.1:0",
			UnreachableAddress: unresponsiveAddress(t),
			BadAddress:         "elsewhere",
			Clock:              clockwork.NewRealClock(),
			AdvanceClock:       func() {},
			Partition: func() {
				atServer.dropWrites.Store(true)
				atClient.dropWrites.Store(true)
			},
			Heal: func() {
				atServer.dropWrites.Store(false)
				atClient.dropWrites.Store(false)
			},
			PartitionOneWay: func() { atClient.dropWrites.Store(true) },
			HealOneWay:      func() { atClient.dropWrites.Store(false) },
			PauseServer:     atServer.pauseMu.Lock,
			ResumeServer:    atServer.pauseMu.Unlock,
		}
	})
}

// faultySocket is a socket that can drop all outgoing packets or pause all I/O.
type faultySocket struct {
	net.PacketConn
	dropWrites atomic.Bool
	// pauseMu is write-locked during a pause, and read-locked by reads and writes.
	pauseMu sync.RWMutex
}

func (s *faultySocket) listen(address string) (net.PacketConn, error) {
	var err error
	s.PacketConn, err = quic.ListenUDP(address)
	return s, err
}

func (s *faultySocket) WriteTo(p []byte, to net.Addr) (int, error) {
	s.pauseMu.RLock()
	defer s.pauseMu.RUnlock()
	if s.dropWrites.Load() {
		return len(p), nil
	}
	return s.PacketConn.WriteTo(p, to)
}

func (s *faultySocket) ReadFrom(p []byte) (int, net.Addr, error) {
	n, from, err := s.PacketConn.ReadFrom(p)
	s.pauseMu.RLock()
	defer s.pauseMu.RUnlock()
	return n, from, err
}

// unresponsiveAddress returns the address of a socket that nothing reads.
func unresponsiveAddress(t *testing.T) string {
	t.Helper()
	packets, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { packets.Close() })
	return packets.LocalAddr().String()
}

func newNetwork(tb testing.TB, cfg quic.Config, sockets quic.ListenPacketFunc, credentials *certs.Credentials) *quic.Network {
	tb.Helper()
	n, err := quic.New(cfg, quic.Deps{
		ListenPacket: sockets,
		Auth:         authn.NewStatic(credentials),
	})
	require.NoError(tb, err)
	tb.Cleanup(func() { require.NoError(tb, n.Close()) })
	return n
}
