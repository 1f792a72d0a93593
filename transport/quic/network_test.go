package quic_test

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/certs/certstest"
	"lockstep/transport/quic"
)

const testTimeout = 20 * time.Second

func testContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

func listen(t *testing.T, n *quic.Network, address string) transport.Listener {
	t.Helper()
	l, err := n.Listen(address)
	require.NoError(t, err)
	return l
}

func TestConfig_Validate(t *testing.T) {
	require.NoError(t, quic.DefaultConfig().Validate())
	for name, change := range map[string]func(*quic.Config){
		"KeepAlive":             func(c *quic.Config) { c.KeepAlive = 0 },
		"KeepAlive is":          func(c *quic.Config) { c.KeepAlive = c.IdleTimeout },
		"IdleTimeout":           func(c *quic.Config) { c.IdleTimeout = time.Millisecond },
		"HandshakeTimeout":      func(c *quic.Config) { c.HandshakeTimeout = -1 },
		"StreamWindow":          func(c *quic.Config) { c.StreamWindow = 0 },
		"MaxStreamWindow":       func(c *quic.Config) { c.MaxStreamWindow = c.StreamWindow - 1 },
		"ConnectionWindow":      func(c *quic.Config) { c.ConnectionWindow = 1 },
		"InitialIncomingWindow": func(c *quic.Config) { c.InitialIncomingWindow = 1 },
		"MaxStreams":            func(c *quic.Config) { c.MaxStreams = 0 },
		"Backlog":               func(c *quic.Config) { c.Backlog = 0 },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := quic.DefaultConfig()
			change(&cfg)
			require.ErrorContains(t, cfg.Validate(), name)
			_, err := quic.New(cfg, quic.Deps{})
			require.Error(t, err)
		})
	}
}

// unroutableConn is a socket with no route to any host.
type unroutableConn struct{ net.PacketConn }

func (unroutableConn) WriteTo([]byte, net.Addr) (int, error) { return 0, syscall.ENETUNREACH }

func TestDial_NoRoute(t *testing.T) {
	socket, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	client := newNetwork(t, quic.DefaultConfig(), fixedSocket(unroutableConn{socket}), certstest.New(t).ClientCredentials(t, "alice"))
	_, err = client.Dial(testContext(t), "192.0.2.1:7411")
	require.ErrorIs(t, err, transport.ErrUnreachable)
	require.EqualError(t, err, "transport: unreachable: 192.0.2.1:7411: "+syscall.ENETUNREACH.Error())
}

// One socket listens and dials, so a peer sees the listener's address.
func TestListenerAndDialerShareASocket(t *testing.T) {
	home := certstest.New(t)
	n1 := newNetwork(t, quic.DefaultConfig(), quic.ListenUDP, home.NodeCredentials(t, "n1"))
	n2 := newNetwork(t, quic.DefaultConfig(), quic.ListenUDP, home.NodeCredentials(t, "n2"))
	l1, l2 := listen(t, n1, "127.0.0.1:0"), listen(t, n2, "127.0.0.1:0")
	_, err := n1.Dial(testContext(t), l2.Addr())
	require.NoError(t, err)
	accepted, err := l2.Accept(testContext(t))
	require.NoError(t, err)
	require.Equal(t, l1.Addr(), accepted.Peer().Address)
	require.Equal(t, "n1", accepted.Peer().Node)

	require.NoError(t, l1.Close())
	require.NoError(t, accepted.Context().Err(), "what was dialed outlives the listener")
}

// An unauthenticated peer cannot open streams before the handshake completes.
func TestCertificatesAreRejectedDuringHandshakeUnderLoad(t *testing.T) {
	home := certstest.New(t)
	pair, err := home.IssueNode("n1", nil, certstest.ValidFor(time.Hour))
	require.NoError(t, err)
	credentials, err := certs.Load(home.Bundle, pair, func() time.Time { return clockwork.NewRealClock().Now().Add(30 * time.Minute) })
	require.NoError(t, err)
	rejected := make(chan error, 1)
	auth := authn.New(authn.Deps{
		Credentials: func() *certs.Credentials { return credentials }, Clock: clockwork.NewFakeClock(),
		OnRejected: func(remote string, cause error) {
			assert.Contains(t, remote, "127.0.0.1:")
			rejected <- cause
		},
	})
	server, err := quic.New(quic.DefaultConfig(), quic.Deps{ListenPacket: quic.ListenUDP, Auth: auth})
	require.NoError(t, err)
	t.Cleanup(func() { server.Close() })
	listener := listen(t, server, "127.0.0.1:0")
	for !auth.Overloaded() {
		_, err := auth.BeginHandshake(t.Context(), &net.UDPAddr{}, false /* verified */, authn.WeightQUIC)
		require.NoError(t, err)
	}
	short, err := home.IssueClient("alice", certstest.ValidFor(time.Minute))
	require.NoError(t, err)
	_, err = newNetwork(t, quic.DefaultConfig(), quic.ListenUDP, home.LoadCredentials(t, short)).Dial(testContext(t), listener.Addr())
	require.ErrorIs(t, err, transport.ErrRejected)
	require.ErrorContains(t, err, "did not accept the client's certificate")
	require.ErrorIs(t, <-rejected, certs.ErrExpired)
	_, err = newNetwork(t, quic.DefaultConfig(), quic.ListenUDP, home.ClientCredentials(t, "alice")).Dial(testContext(t), listener.Addr())
	require.NoError(t, err)
}

// A client must not be able to exhaust memory with unread data.
func TestUnreadClientDataIsLimited(t *testing.T) {
	home := certstest.New(t)
	cfg := quic.DefaultConfig()
	cfg.InitialIncomingWindow = 512 << 10
	listener := listen(t, newNetwork(t, cfg, quic.ListenUDP, home.NodeCredentials(t, "n1")), "127.0.0.1:0")
	conn, err := newNetwork(t, cfg, quic.ListenUDP, home.ClientCredentials(t, "alice")).Dial(testContext(t), listener.Addr())
	require.NoError(t, err)
	accepted, err := listener.Accept(testContext(t))
	require.NoError(t, err)
	sent, data := 0, make([]byte, cfg.InitialIncomingWindow/4)
	var streams []transport.Stream
	for range 10 {
		stream, err := conn.OpenStream(testContext(t), transport.PurposeOps)
		require.NoError(t, err)
		require.NoError(t, stream.SetWriteDeadline(clockwork.NewRealClock().Now().Add(100*time.Millisecond)))
		n, _ := stream.Write(data) // fails once the window is full
		sent += n
		streams = append(streams, stream)
	}
	assert.LessOrEqual(t, sent, cfg.InitialIncomingWindow)
	assert.Greater(t, sent, cfg.InitialIncomingWindow/2)

	go func() {
		for {
			stream, err := accepted.AcceptStream(context.Background())
			if err != nil {
				return
			}
			go func() { _, _ = io.Copy(io.Discard, stream) }()
		}
	}()
	require.NoError(t, streams[0].SetWriteDeadline(time.Time{}))
	_, err = streams[0].Write(make([]byte, 8<<20))
	require.NoError(t, err, "there is no bound for what the node reads")
}

// A client must not be able to exhaust memory with unaccepted streams.
func TestConnsWithFullAcceptQueuesAreLimited(t *testing.T) {
	home := certstest.New(t)
	listener := listen(t, newNetwork(t, quic.DefaultConfig(), quic.ListenUDP, home.NodeCredentials(t, "n1")), "127.0.0.1:0")
	const connections = 20
	floodWithStreams := func(dialer *quic.Network) func() int {
		var all []transport.Conn
		for range connections {
			conn, err := dialer.Dial(testContext(t), listener.Addr())
			require.NoError(t, err)
			all = append(all, conn)
			for range 100 {
				stream, err := conn.OpenStream(testContext(t), transport.PurposeOps)
				if err == nil {
					_, err = stream.Write([]byte("x"))
				}
				if err != nil {
					break // the connection was closed
				}
			}
		}
		return func() (n int) {
			for _, conn := range all {
				if conn.Context().Err() != nil {
					n++
				}
			}
			return n
		}
	}
	countClosed := floodWithStreams(newNetwork(t, quic.DefaultConfig(), quic.ListenUDP, home.ClientCredentials(t, "alice")))
	require.Eventually(t, func() bool { return countClosed() == connections-8 }, testTimeout, time.Millisecond)
	require.Zero(t, floodWithStreams(newNetwork(t, quic.DefaultConfig(), quic.ListenUDP, home.NodeCredentials(t, "n2")))(),
		"nodes carry the streams of their clients")
}

func fixedSocket(packets net.PacketConn) quic.ListenPacketFunc {
	return func(string) (net.PacketConn, error) { return packets, nil }
}

func TestListenerHasTheAddressOfItsSocket(t *testing.T) {
	home := certstest.New(t)
	packets, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	n := newNetwork(t, quic.DefaultConfig(), fixedSocket(packets), home.NodeCredentials(t, "n1"))
	l := listen(t, n, "whatever:0")
	require.Equal(t, packets.LocalAddr().String(), l.Addr())
}

// A restarted node has no state for its old connections. Peers detect this from its first response,
// long before the idle timeout.
func TestPeerRestartDetectedPromptly(t *testing.T) {
	home := certstest.New(t)
	cfg := quic.DefaultConfig()
	cfg.KeepAlive, cfg.IdleTimeout = 50*time.Millisecond, time.Hour
	node := home.NodeCredentials(t, "n1")

	var killed faultySocket
	first := newNetwork(t, cfg, killed.listen, node)
	listener := listen(t, first, "127.0.0.1:0")
	conn, err := newNetwork(t, cfg, quic.ListenUDP, home.ClientCredentials(t, "alice")).Dial(testContext(t), listener.Addr())
	require.NoError(t, err)
	stream, err := conn.OpenStream(testContext(t), transport.PurposeOps)
	require.NoError(t, err)

	killed.dropWrites.Store(true) // keep the node from notifying its peers
	require.NoError(t, first.Close())
	listen(t, newNetwork(t, cfg, quic.ListenUDP, node), listener.Addr())
	_, err = stream.Write(make([]byte, 1000)) // a keepalive packet is too small to trigger a stateless reset
	require.NoError(t, err)
	select {
	case <-conn.Context().Done():
		require.ErrorIs(t, context.Cause(conn.Context()), transport.ErrConnLost)
		require.ErrorContains(t, context.Cause(conn.Context()), "restarted")
	case <-testContext(t).Done():
		t.Fatal("not noticed")
	}
}

// A small message takes one packet, which also carries the stream's purpose and the acknowledgement
// of earlier packets.
func TestSmallWriteIsOnePacket(t *testing.T) {
	home := certstest.New(t)
	var sent atomic.Int64
	listener := listen(t, newNetwork(t, quic.DefaultConfig(), quic.ListenUDP, home.NodeCredentials(t, "n1")), "127.0.0.1:0")
	conn, err := newNetwork(t, quic.DefaultConfig(), func(address string) (net.PacketConn, error) {
		packets, err := quic.ListenUDP(address)
		return &countingSocket{PacketConn: packets, sentPackets: &sent}, err
	}, home.ClientCredentials(t, "alice")).Dial(testContext(t), listener.Addr())
	require.NoError(t, err)
	accepted, err := listener.Accept(testContext(t))
	require.NoError(t, err)
	stream, err := conn.OpenStream(testContext(t), transport.PurposeOps)
	require.NoError(t, err)
	_, err = stream.Write([]byte("!"))
	require.NoError(t, err)
	echo, err := accepted.AcceptStream(testContext(t))
	require.NoError(t, err)
	go func() { _, _ = io.Copy(echo, echo) }()

	const rounds = 200
	message := make([]byte, 100)
	_, err = io.ReadFull(stream, message[:1])
	require.NoError(t, err)
	before := sent.Load()
	for range rounds {
		_, err := stream.Write(message)
		require.NoError(t, err)
		_, err = io.ReadFull(stream, message)
		require.NoError(t, err)
	}
	require.InDelta(t, rounds, sent.Load()-before, rounds/10, "packets for %d messages", rounds)
}

type countingSocket struct {
	net.PacketConn
	sentPackets *atomic.Int64
}

func (c *countingSocket) WriteTo(p []byte, to net.Addr) (int, error) {
	c.sentPackets.Add(1)
	return c.PacketConn.WriteTo(p, to)
}
