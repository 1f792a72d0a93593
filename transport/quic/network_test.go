package quic_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/certs"
	"lockstep/transport/quic"
)

const patience = 20 * time.Second

func limited(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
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
		"KeepAlive":        func(c *quic.Config) { c.KeepAlive = 0 },
		"KeepAlive is":     func(c *quic.Config) { c.KeepAlive = c.IdleTimeout },
		"IdleTimeout":      func(c *quic.Config) { c.IdleTimeout = time.Millisecond },
		"HandshakeTimeout": func(c *quic.Config) { c.HandshakeTimeout = -1 },
		"StreamWindow":     func(c *quic.Config) { c.StreamWindow = 0 },
		"MaxStreamWindow":  func(c *quic.Config) { c.MaxStreamWindow = c.StreamWindow - 1 },
		"ConnectionWindow": func(c *quic.Config) { c.ConnectionWindow = 1 },
		"AcceptedWindow":   func(c *quic.Config) { c.AcceptedWindow = 1 },
		"MaxStreams":       func(c *quic.Config) { c.MaxStreams = 0 },
		"Backlog":          func(c *quic.Config) { c.Backlog = 0 },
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

// A server's clock may reject a certificate that the dialer considers valid. Dial must return that
// rejection, although the dialer's handshake was complete.
func TestDial_ServerRefusesCertificate(t *testing.T) {
	home := newAuthority(t)
	pair, err := home.IssueNode("n1", nil, validity(time.Hour))
	require.NoError(t, err)
	later := func() time.Time { return clockwork.NewRealClock().Now().Add(30 * time.Minute) }
	server, err := certs.Load(home.cert, pair, later)
	require.NoError(t, err)
	short, err := home.IssueClient("alice", validity(time.Minute))
	require.NoError(t, err)

	var log lockedBuffer
	refused := make(chan error, 1)
	n, err := quic.New(quic.DefaultConfig(), quic.Deps{
		Sockets: quic.UDP, Credentials: func() *certs.Credentials { return server },
		Logger: slog.New(slog.NewTextHandler(&log, nil)),
		Refused: func(remote string, why error) {
			assert.Contains(t, remote, "127.0.0.1:")
			refused <- why
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { n.Close() })
	listener := listen(t, n, "127.0.0.1:0")

	_, err = newNetwork(t, quic.DefaultConfig(), quic.UDP, home.load(t, short)).Dial(limited(t), listener.Addr())
	require.ErrorIs(t, err, transport.ErrRefused)
	require.ErrorIs(t, err, certs.ErrExpired)
	require.ErrorContains(t, err, "the clock of node n1 says "+later().UTC().Format("2006-01-02T15:"))
	require.ErrorContains(t, err, "the clock here says ")
	require.Contains(t, log.String(), certs.ErrExpired.Error())
	require.Contains(t, log.String(), "alice")
	require.ErrorIs(t, <-refused, certs.ErrExpired)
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

func TestDial_StrangerSaysWhy(t *testing.T) {
	listener := listen(t, newNetwork(t, quic.DefaultConfig(), quic.UDP, newAuthority(t).node(t, "n1")), "127.0.0.1:0")
	client := newNetwork(t, quic.DefaultConfig(), quic.UDP, newAuthority(t).client(t, "alice"))
	_, err := client.Dial(limited(t), listener.Addr())
	require.ErrorIs(t, err, transport.ErrRefused)
	require.ErrorIs(t, err, certs.ErrStranger)
}

func TestDial_Addresses(t *testing.T) {
	home := newAuthority(t)
	client := newNetwork(t, quic.DefaultConfig(), quic.UDP, home.client(t, "alice"))
	for _, c := range []struct {
		name, address string
		want          error
	}{
		{"no port", "127.0.0.1", transport.ErrAddress},
		{"no host", ":7000", transport.ErrAddress},
		{"port 0", "127.0.0.1:0", transport.ErrAddress},
		{"port too large", "127.0.0.1:70000", transport.ErrAddress},
		{"named port", "127.0.0.1:lockstep", transport.ErrAddress},
		{"a name that nobody has", "no-such-host.invalid:7000", transport.ErrUnreachable},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := client.Dial(limited(t), c.address)
			require.ErrorIs(t, err, c.want)
		})
	}
	listener := listen(t, newNetwork(t, quic.DefaultConfig(), quic.UDP, home.node(t, "n1")), "127.0.0.1:0")
	_, port, err := net.SplitHostPort(listener.Addr())
	require.NoError(t, err)
	_, err = client.Dial(limited(t), net.JoinHostPort("localhost", port))
	require.NoError(t, err)
}

// cutOff is a socket of a machine that has no route to anywhere.
type cutOff struct{ net.PacketConn }

func (cutOff) WriteTo([]byte, net.Addr) (int, error) { return 0, syscall.ENETUNREACH }

func TestDial_NoRoute(t *testing.T) {
	socket, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	client := newNetwork(t, quic.DefaultConfig(), on(cutOff{socket}), newAuthority(t).client(t, "alice"))
	_, err = client.Dial(limited(t), "192.0.2.1:7411")
	require.ErrorIs(t, err, transport.ErrUnreachable)
	require.EqualError(t, err, "transport: unreachable: 192.0.2.1:7411: "+syscall.ENETUNREACH.Error())
}

// One socket listens and dials, so a peer sees the listener's address.
func TestListenerAndDialerShareASocket(t *testing.T) {
	home := newAuthority(t)
	n1 := newNetwork(t, quic.DefaultConfig(), quic.UDP, home.node(t, "n1"))
	n2 := newNetwork(t, quic.DefaultConfig(), quic.UDP, home.node(t, "n2"))
	l1, l2 := listen(t, n1, "127.0.0.1:0"), listen(t, n2, "127.0.0.1:0")
	_, err := n1.Dial(limited(t), l2.Addr())
	require.NoError(t, err)
	accepted, err := l2.Accept(limited(t))
	require.NoError(t, err)
	require.Equal(t, l1.Addr(), accepted.Peer().Address)
	require.Equal(t, "n1", accepted.Peer().Node)

	require.NoError(t, l1.Close())
	require.NoError(t, accepted.Context().Err(), "what was dialed outlives the listener")
}

// A handshake counts until it succeeds, or for a while.
func TestHandshakesEnd(t *testing.T) {
	home := newAuthority(t)
	server := newNetwork(t, quic.DefaultConfig(), quic.UDP, home.node(t, "n1"))
	listener := listen(t, server, "127.0.0.1:0")
	alice := newNetwork(t, quic.DefaultConfig(), quic.UDP, home.client(t, "alice"))
	conn, err := alice.Dial(limited(t), listener.Addr())
	require.NoError(t, err)
	require.Equal(t, [2]int{0, 1}, quic.Handshakes(server))
	_, err = newNetwork(t, quic.DefaultConfig(), quic.UDP, newAuthority(t).client(t, "mallory")).Dial(limited(t), listener.Addr())
	require.ErrorIs(t, err, transport.ErrRefused)
	require.Equal(t, [2]int{1, 1}, quic.Handshakes(server))
	require.NoError(t, conn.Close(""))
	require.Eventually(t, func() bool { return quic.Handshakes(server) == [2]int{0, 0} }, patience, time.Millisecond)
}

// Until the end of a handshake, a stranger can open no stream.
func TestCertificatesAreRefusedEarlyWhenThereAreManyHandshakes(t *testing.T) {
	home := newAuthority(t)
	pair, err := home.IssueNode("n1", nil, validity(time.Hour))
	require.NoError(t, err)
	credentials, err := certs.Load(home.cert, pair, func() time.Time { return clockwork.NewRealClock().Now().Add(30 * time.Minute) })
	require.NoError(t, err)
	refused := make(chan error, 1)
	server, err := quic.New(quic.DefaultConfig(), quic.Deps{
		Sockets: quic.UDP, Credentials: func() *certs.Credentials { return credentials }, Logger: slog.New(slog.DiscardHandler),
		Refused: func(remote string, why error) {
			assert.Contains(t, remote, "127.0.0.1:")
			refused <- why
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { server.Close() })
	listener := listen(t, server, "127.0.0.1:0")
	quic.Burst(server)
	short, err := home.IssueClient("alice", validity(time.Minute))
	require.NoError(t, err)
	_, err = newNetwork(t, quic.DefaultConfig(), quic.UDP, home.load(t, short)).Dial(limited(t), listener.Addr())
	require.ErrorIs(t, err, transport.ErrRefused)
	require.ErrorContains(t, err, "does not accept this process's certificate")
	require.ErrorIs(t, <-refused, certs.ErrExpired)
	_, err = newNetwork(t, quic.DefaultConfig(), quic.UDP, home.client(t, "alice")).Dial(limited(t), listener.Addr())
	require.NoError(t, err)
}

func TestClientIsToldThatThereAreTooManyHandshakes(t *testing.T) {
	home := newAuthority(t)
	server := newNetwork(t, quic.DefaultConfig(), quic.UDP, home.node(t, "n1"))
	clock := quic.Full(server)
	listener := listen(t, server, "127.0.0.1:0")
	dialed := make(chan error, 1)
	go func() {
		_, err := newNetwork(t, quic.DefaultConfig(), quic.UDP, home.client(t, "alice")).Dial(limited(t), listener.Addr())
		dialed <- err
	}()
	require.NoError(t, clock.BlockUntilContext(limited(t), 1))
	clock.Advance(time.Minute)
	err := <-dialed
	require.ErrorIs(t, err, transport.ErrBusy)
	require.ErrorContains(t, err, "accepts too many connections at once")
}

func TestClosingAListenerEndsTheWaitOfHandshakes(t *testing.T) {
	home := newAuthority(t)
	server, alice := newNetwork(t, quic.DefaultConfig(), quic.UDP, home.node(t, "n1")),
		newNetwork(t, quic.DefaultConfig(), quic.UDP, home.client(t, "alice"))
	clock := quic.Full(server) // it stands still, so the handshake would wait for ever
	defer clock.Advance(time.Minute)
	listener := listen(t, server, "127.0.0.1:0")
	go alice.Dial(limited(t), listener.Addr())
	require.NoError(t, clock.BlockUntilContext(limited(t), 1))
	closed := make(chan error, 1)
	go func() { closed <- listener.Close() }()
	select {
	case err := <-closed:
		require.NoError(t, err)
	case <-limited(t).Done():
		require.FailNow(t, "the listener waits for the handshake")
	}
}

// A client could fill the memory of a node with data that the node does not read.
func TestUnreadDataOfAClientIsBounded(t *testing.T) {
	home := newAuthority(t)
	cfg := quic.DefaultConfig()
	cfg.AcceptedWindow = 512 << 10
	listener := listen(t, newNetwork(t, cfg, quic.UDP, home.node(t, "n1")), "127.0.0.1:0")
	conn, err := newNetwork(t, cfg, quic.UDP, home.client(t, "alice")).Dial(limited(t), listener.Addr())
	require.NoError(t, err)
	accepted, err := listener.Accept(limited(t))
	require.NoError(t, err)
	sent, data := 0, make([]byte, cfg.AcceptedWindow/4)
	var streams []transport.Stream
	for range 10 {
		stream, err := conn.OpenStream(limited(t), transport.PurposeOps)
		require.NoError(t, err)
		require.NoError(t, stream.SetWriteDeadline(clockwork.NewRealClock().Now().Add(100*time.Millisecond)))
		n, _ := stream.Write(data) // it fails when the window is used up
		sent += n
		streams = append(streams, stream)
	}
	assert.LessOrEqual(t, sent, cfg.AcceptedWindow)
	assert.Greater(t, sent, cfg.AcceptedWindow/2)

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

// A client could fill the memory of a node with streams that the node does not accept.
func TestConnectionsWithManyWaitingStreamsAreBounded(t *testing.T) {
	home := newAuthority(t)
	listener := listen(t, newNetwork(t, quic.DefaultConfig(), quic.UDP, home.node(t, "n1")), "127.0.0.1:0")
	const connections = 20
	ended := func(dialer *quic.Network) func() int {
		var all []transport.Conn
		for range connections {
			conn, err := dialer.Dial(limited(t), listener.Addr())
			require.NoError(t, err)
			all = append(all, conn)
			for range 100 {
				stream, err := conn.OpenStream(limited(t), transport.PurposeOps)
				if err == nil {
					_, err = stream.Write([]byte("x"))
				}
				if err != nil {
					break // it has ended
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
	of := ended(newNetwork(t, quic.DefaultConfig(), quic.UDP, home.client(t, "alice")))
	require.Eventually(t, func() bool { return of() == connections-8 }, patience, time.Millisecond)
	require.Zero(t, ended(newNetwork(t, quic.DefaultConfig(), quic.UDP, home.node(t, "n2")))(), "nodes carry the streams of their clients")
}

func TestListen_AddressOfAnotherProcess(t *testing.T) {
	home := newAuthority(t)
	l := listen(t, newNetwork(t, quic.DefaultConfig(), quic.UDP, home.node(t, "n1")), "127.0.0.1:0")
	_, err := newNetwork(t, quic.DefaultConfig(), quic.UDP, home.node(t, "n2")).Listen(l.Addr())
	require.ErrorIs(t, err, transport.ErrAddressInUse)
	require.ErrorContains(t, err, l.Addr())
}

// on returns a Sockets that returns packets for any address.
func on(packets net.PacketConn) quic.Sockets {
	return func(string) (net.PacketConn, error) { return packets, nil }
}

func TestListenerHasTheAddressOfItsSocket(t *testing.T) {
	home := newAuthority(t)
	packets, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	n := newNetwork(t, quic.DefaultConfig(), on(packets), home.node(t, "n1"))
	l := listen(t, n, "whatever:0")
	require.Equal(t, packets.LocalAddr().String(), l.Addr())
}

func TestRotation(t *testing.T) {
	home := newAuthority(t)
	var current atomic.Pointer[certs.Credentials]
	current.Store(home.node(t, "before"))
	n, err := quic.New(quic.DefaultConfig(), quic.Deps{
		Sockets: quic.UDP, Credentials: current.Load, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	t.Cleanup(func() { n.Close() })
	listener := listen(t, n, "127.0.0.1:0")
	client := newNetwork(t, quic.DefaultConfig(), quic.UDP, home.client(t, "alice"))
	for _, name := range []string{"before", "after"} {
		current.Store(home.node(t, name))
		conn, err := client.Dial(limited(t), listener.Addr())
		require.NoError(t, err)
		require.Equal(t, name, conn.Peer().Node)
	}
}

// A node that was killed and restarted does not know its old connections. Its peers learn that from
// its first response, long before the idle timeout.
func TestRestartedPeerIsNoticedAtOnce(t *testing.T) {
	home := newAuthority(t)
	cfg := quic.DefaultConfig()
	cfg.KeepAlive, cfg.IdleTimeout = 50*time.Millisecond, time.Hour
	node := home.node(t, "n1")

	var killed lossy
	first := newNetwork(t, cfg, killed.open, node)
	listener := listen(t, first, "127.0.0.1:0")
	conn, err := newNetwork(t, cfg, quic.UDP, home.client(t, "alice")).Dial(limited(t), listener.Addr())
	require.NoError(t, err)
	stream, err := conn.OpenStream(limited(t), transport.PurposeOps)
	require.NoError(t, err)

	killed.silent.Store(true) // it does not notify its peers
	require.NoError(t, first.Close())
	listen(t, newNetwork(t, cfg, quic.UDP, node), listener.Addr())
	_, err = stream.Write(make([]byte, 1000)) // a keep-alive is too small to get a response
	require.NoError(t, err)
	select {
	case <-conn.Context().Done():
		require.ErrorIs(t, context.Cause(conn.Context()), transport.ErrLost)
		require.ErrorContains(t, context.Cause(conn.Context()), "restarted")
	case <-limited(t).Done():
		t.Fatal("not noticed")
	}
}

func TestBacklog(t *testing.T) {
	home := newAuthority(t)
	cfg := quic.DefaultConfig()
	cfg.Backlog = 1
	listener := listen(t, newNetwork(t, cfg, quic.UDP, home.node(t, "n1")), "127.0.0.1:0")
	client := newNetwork(t, cfg, quic.UDP, home.client(t, "alice"))
	first, err := client.Dial(limited(t), listener.Addr())
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		_, err := client.Dial(limited(t), listener.Addr())
		return err != nil
	}, patience, time.Millisecond)
	_, err = client.Dial(limited(t), listener.Addr())
	require.ErrorIs(t, err, transport.ErrBusy)
	require.NotErrorIs(t, err, transport.ErrRefused)
	require.ErrorContains(t, err, "too many")

	accepted, err := listener.Accept(limited(t))
	require.NoError(t, err)
	require.NoError(t, accepted.Context().Err())
	require.NoError(t, first.Context().Err())
}

func TestNetwork_Close(t *testing.T) {
	home := newAuthority(t)
	server := newNetwork(t, quic.DefaultConfig(), quic.UDP, home.node(t, "n1"))
	listener := listen(t, server, "127.0.0.1:0")
	client := newNetwork(t, quic.DefaultConfig(), quic.UDP, home.client(t, "alice"))
	conn, err := client.Dial(limited(t), listener.Addr())
	require.NoError(t, err)
	accepted, err := listener.Accept(limited(t))
	require.NoError(t, err)

	require.NoError(t, client.Close())
	<-accepted.Context().Done()
	require.ErrorContains(t, context.Cause(accepted.Context()), "by the peer: network closed")
	require.ErrorIs(t, context.Cause(conn.Context()), transport.ErrClosed)
	_, err = client.Dial(limited(t), listener.Addr())
	require.ErrorIs(t, err, transport.ErrClosed)
	_, err = client.Listen("127.0.0.1:0")
	require.ErrorIs(t, err, transport.ErrClosed)

	require.NoError(t, server.Close())
	_, err = listener.Accept(limited(t))
	require.ErrorIs(t, err, transport.ErrClosed)
	listen(t, newNetwork(t, quic.DefaultConfig(), quic.UDP, home.node(t, "n1")), listener.Addr())
}

// A small message takes one packet, which also carries the stream's purpose and the acknowledgement
// of earlier packets.
func TestSmallWriteIsOnePacket(t *testing.T) {
	home := newAuthority(t)
	var sent atomic.Int64
	listener := listen(t, newNetwork(t, quic.DefaultConfig(), quic.UDP, home.node(t, "n1")), "127.0.0.1:0")
	conn, err := newNetwork(t, quic.DefaultConfig(), func(address string) (net.PacketConn, error) {
		packets, err := quic.UDP(address)
		return &counting{PacketConn: packets, sent: &sent}, err
	}, home.client(t, "alice")).Dial(limited(t), listener.Addr())
	require.NoError(t, err)
	accepted, err := listener.Accept(limited(t))
	require.NoError(t, err)
	stream, err := conn.OpenStream(limited(t), transport.PurposeOps)
	require.NoError(t, err)
	_, err = stream.Write([]byte("!"))
	require.NoError(t, err)
	echo, err := accepted.AcceptStream(limited(t))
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

// counting is a socket that counts the packets that it sends.
type counting struct {
	net.PacketConn
	sent *atomic.Int64
}

func (c *counting) WriteTo(p []byte, to net.Addr) (int, error) {
	c.sent.Add(1)
	return c.PacketConn.WriteTo(p, to)
}
