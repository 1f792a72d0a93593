package quictcp_test

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport"
	"lockstep/transport/certs"
	"lockstep/transport/certs/certstest"
	"lockstep/transport/quic"
	"lockstep/transport/quictcp"
	"lockstep/transport/tcp"
)

// Because of clock skew, a server may reject a certificate that the client considers valid. Dial must
// return the rejection even though the client's handshake has completed.
func TestDial_ServerRejectsCertificate(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		home := certstest.New(t)
		pair, err := home.IssueNode("n1", nil, certstest.ValidFor(time.Hour))
		require.NoError(t, err)
		later := func() time.Time { return clockwork.NewRealClock().Now().Add(30 * time.Minute) }
		server, err := certs.Load(home.Bundle, pair, later)
		require.NoError(t, err)
		short, err := home.IssueClient("alice", certstest.ValidFor(time.Minute))
		require.NoError(t, err)

		n := newTestPeer(t, via, server)
		listener := listen(t, n, "127.0.0.1:0")

		_, err = newTestPeer(t, via, home.LoadCredentials(t, short)).Dial(testContext(t), listener.Addr())
		require.ErrorIs(t, err, transport.ErrRejected)
		require.ErrorIs(t, err, certs.ErrExpired)
		require.ErrorContains(t, err, "the time on node n1 is "+later().UTC().Format("2006-01-02T15:"))
		require.ErrorContains(t, err, "the current time is ")
		require.Contains(t, n.log.String(), certs.ErrExpired.Error())
		require.Contains(t, n.log.String(), "alice")
		rejected := <-n.rejectionCh
		require.ErrorIs(t, rejected, certs.ErrExpired)
		require.ErrorContains(t, rejected, "127.0.0.1:")
		require.Empty(t, n.rejectionCh, "a rejection is final")
	})
}

func TestDial_UntrustedCAError(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		listener := listen(t, newTestPeer(t, via, certstest.New(t).NodeCredentials(t, "n1")), "127.0.0.1:0")
		client := newTestPeer(t, via, certstest.New(t).ClientCredentials(t, "alice"))
		_, err := client.Dial(testContext(t), listener.Addr())
		require.ErrorIs(t, err, transport.ErrRejected)
		require.ErrorIs(t, err, certs.ErrUnknownCA)
	})
}

func TestDial_Addresses(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		home := certstest.New(t)
		client := newTestPeer(t, via, home.ClientCredentials(t, "alice"))
		for _, c := range []struct {
			name, address string
			want          error
		}{
			{"no port", "127.0.0.1", transport.ErrInvalidAddress},
			{"no host", ":7000", transport.ErrInvalidAddress},
			{"port 0", "127.0.0.1:0", transport.ErrInvalidAddress},
			{"port too large", "127.0.0.1:70000", transport.ErrInvalidAddress},
			{"named port", "127.0.0.1:lockstep", transport.ErrInvalidAddress},
			{"an unknown host", "no-such-host.invalid:7000", transport.ErrUnreachable},
		} {
			t.Run(c.name, func(t *testing.T) {
				_, err := client.Dial(testContext(t), c.address)
				require.ErrorIs(t, err, c.want)
			})
		}
		listener := listen(t, newTestPeer(t, via, home.NodeCredentials(t, "n1")), "127.0.0.1:0")
		_, port, err := net.SplitHostPort(listener.Addr())
		require.NoError(t, err)
		_, err = client.Dial(testContext(t), net.JoinHostPort("localhost", port))
		require.NoError(t, err)
	})
}

func TestListen_AddressOfAnotherProcess(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		home := certstest.New(t)
		l := listen(t, newTestPeer(t, via, home.NodeCredentials(t, "n1")), "127.0.0.1:0")
		_, err := newTestPeer(t, via, home.NodeCredentials(t, "n2")).Listen(l.Addr())
		require.ErrorIs(t, err, transport.ErrAddressInUse)
		require.ErrorContains(t, err, l.Addr())
	})
}

func TestNewConnsUseRotatedCertificate(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		home := certstest.New(t)
		n := newTestPeer(t, via, home.NodeCredentials(t, "before"))
		listener := listen(t, n, "127.0.0.1:0")
		client := newTestPeer(t, via, home.ClientCredentials(t, "alice"))
		for _, name := range []string{"before", "after"} {
			n.creds.Store(home.NodeCredentials(t, name))
			conn, err := client.Dial(testContext(t), listener.Addr())
			require.NoError(t, err)
			require.Equal(t, name, conn.Peer().Node)
		}
	})
}

func TestFullBacklogReturnsErrBusy(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		home := certstest.New(t)
		short := func(cfg *quictcp.Config, _ *quictcp.Deps) { cfg.QUIC.Backlog, cfg.TCP.Backlog = 1, 1 }
		listener := listen(t, newTestPeer(t, via, home.NodeCredentials(t, "n1"), short), "127.0.0.1:0")
		client := newTestPeer(t, via, home.ClientCredentials(t, "alice"))
		first, err := client.Dial(testContext(t), listener.Addr())
		require.NoError(t, err)
		for tries := 0; err == nil && tries < 2; tries++ { // the combined listener buffers one extra connection
			_, err = client.Dial(testContext(t), listener.Addr())
		}
		require.ErrorIs(t, err, transport.ErrBusy)
		require.NotErrorIs(t, err, transport.ErrRejected)
		require.ErrorContains(t, err, "too many")
		accepted, err := listener.Accept(testContext(t))
		require.NoError(t, err)
		require.NoError(t, accepted.Context().Err())
		require.NoError(t, first.Context().Err())
	})
}

func TestNetwork_Close(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		home := certstest.New(t)
		server := newTestPeer(t, via, home.NodeCredentials(t, "n1"))
		listener := listen(t, server, "127.0.0.1:0")
		client := newTestPeer(t, via, home.ClientCredentials(t, "alice"))
		conn, err := client.Dial(testContext(t), listener.Addr())
		require.NoError(t, err)
		accepted, err := listener.Accept(testContext(t))
		require.NoError(t, err)

		require.NoError(t, client.Close())
		<-accepted.Context().Done()
		require.ErrorContains(t, context.Cause(accepted.Context()), "by the peer: network closed")
		require.ErrorIs(t, context.Cause(conn.Context()), transport.ErrClosed)
		_, err = client.Dial(testContext(t), listener.Addr())
		require.ErrorIs(t, err, transport.ErrClosed)
		_, err = client.Listen("127.0.0.1:0")
		require.ErrorIs(t, err, transport.ErrClosed)

		require.NoError(t, server.Close())
		_, err = listener.Accept(testContext(t))
		require.ErrorIs(t, err, transport.ErrClosed)
		listen(t, newTestPeer(t, via, home.NodeCredentials(t, "n1")), listener.Addr())
	})
}

func TestClientReceivesHandshakeLimitError(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		home := certstest.New(t)
		server := newTestPeer(t, via, home.NodeCredentials(t, "n1"))
		clock := server.blockHandshakes(t)
		listener := listen(t, server, "127.0.0.1:0")
		dialed := make(chan error, 1)
		go func() {
			_, err := newTestPeer(t, via, home.ClientCredentials(t, "alice")).Dial(testContext(t), listener.Addr())
			dialed <- err
		}()
		require.NoError(t, clock.BlockUntilContext(testContext(t), 2)) // wait for the handshake and queue timers
		clock.Advance(time.Minute)
		err := <-dialed
		require.ErrorIs(t, err, transport.ErrBusy)
		require.ErrorContains(t, err, "too many new connections")
	})
}

func TestListenerCloseCancelsQueuedHandshakes(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		home := certstest.New(t)
		server, alice := newTestPeer(t, via, home.NodeCredentials(t, "n1")),
			newTestPeer(t, via, home.ClientCredentials(t, "alice"))
		clock := server.blockHandshakes(t) // the clock is frozen, so the handshake would wait forever
		defer clock.Advance(time.Minute)
		listener := listen(t, server, "127.0.0.1:0")
		go alice.Dial(testContext(t), listener.Addr())
		require.NoError(t, clock.BlockUntilContext(testContext(t), 2)) // wait for the handshake and queue timers
		closed := make(chan error, 1)
		go func() { closed <- listener.Close() }()
		select {
		case err := <-closed:
			require.NoError(t, err)
		case <-testContext(t).Done():
			require.FailNow(t, "the listener waits for the handshake")
		}
	})
}

// A handshake counts toward the limit unless its peer is still connected.
func TestOnlyFailedHandshakesCountTowardLimit(t *testing.T) {
	forEachTransport(t, func(t *testing.T, via transport.Name) {
		home := certstest.New(t)
		capacityAfter := func(dial func(address string)) int {
			server := newTestPeer(t, via, home.NodeCredentials(t, "n1"))
			dial(listen(t, server, "127.0.0.1:0").Addr())
			return server.exhaustHandshakeLimit(t)
		}
		all := capacityAfter(func(string) {})
		require.Equal(t, all, capacityAfter(func(address string) {
			_, err := newTestPeer(t, via, home.ClientCredentials(t, "alice")).Dial(testContext(t), address)
			require.NoError(t, err)
		}))
		require.Greater(t, all, capacityAfter(func(address string) {
			_, err := newTestPeer(t, via, certstest.New(t).ClientCredentials(t, "mallory")).Dial(testContext(t), address)
			require.ErrorIs(t, err, transport.ErrRejected)
		}))
	})
}

func TestAutoFallsBackOverRealSockets(t *testing.T) {
	home := certstest.New(t)
	listener := listen(t, newTestPeer(t, transport.Auto, home.NodeCredentials(t, "n1")), "127.0.0.1:0")
	for want, block := range map[transport.Name]func(*quictcp.Config, *quictcp.Deps){
		transport.QUIC: func(_ *quictcp.Config, deps *quictcp.Deps) {
			deps.TCPSockets = tcp.SystemSockets{LocalAddr: netip.MustParseAddr("::1")}
		},
		transport.TCP: func(_ *quictcp.Config, deps *quictcp.Deps) {
			deps.ListenUDP = func(string) (net.PacketConn, error) { return nil, syscall.EPERM }
		},
	} {
		for _, creds := range []*certs.Credentials{home.NodeCredentials(t, "n2"), home.ClientCredentials(t, "alice")} {
			_, err := newTestPeer(t, transport.Auto, creds, block).Dial(testContext(t), listener.Addr())
			require.NoError(t, err)
			accepted, err := listener.Accept(testContext(t))
			require.NoError(t, err)
			require.Equal(t, want, accepted.Peer().Transport)
		}
	}
}

// A valid certificate is not enough to connect; the peer must also negotiate the Lockstep protocol.
func TestOtherProtocolsAreRejected(t *testing.T) {
	home := certstest.New(t)
	listener := listen(t, newTestPeer(t, transport.Auto, home.NodeCredentials(t, "n1")), "127.0.0.1:0")
	for _, protocols := range [][]string{nil, {"h2"}, {quic.ALPNProtocol}, {"h2", tcp.ALPNProtocol}} {
		cfg := home.ClientCredentials(t, "alice").ClientTLS("")
		cfg.NextProtos = protocols
		conn, err := tls.Dial("tcp", listener.Addr(), cfg)
		if err == nil {
			_, err = conn.Read(make([]byte, 1))
			conn.Close()
		}
		require.Equal(t, slices.Contains(protocols, tcp.ALPNProtocol), err == nil, "%v: %v", protocols, err)
	}
}
