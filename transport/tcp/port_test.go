package tcp_test

import (
	"crypto/tls"
	"io"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/transport/authn"
	"lockstep/transport/certs/certstest"
	"lockstep/transport/proxyproto"
	"lockstep/transport/tcp"
)

// pipeListener is an in-memory listener whose clients all have the address 10.0.0.1.
type pipeListener chan net.Conn

func (p pipeListener) Accept() (net.Conn, error) {
	if conn, open := <-p; open {
		return fixedAddrConn{conn}, nil
	}
	return nil, net.ErrClosed
}
func (p pipeListener) Close() error   { close(p); return nil }
func (p pipeListener) Addr() net.Addr { return nil }

func (p pipeListener) dial() net.Conn {
	near, far := net.Pipe()
	p <- far
	return near
}

type fixedAddrConn struct{ net.Conn }

func (fixedAddrConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1)} }

// startEchoPort starts a port that echoes the first byte along with the principal. It also returns alice's
// TLS configuration.
func startEchoPort(t *testing.T, cfg tcp.PortConfig) (pipeListener, *tls.Config) {
	t.Helper()
	home, listener := certstest.New(t), make(pipeListener)
	t.Cleanup(func() { listener.Close() })
	cfg.MaxSockets, cfg.HandshakeTimeout = 2, time.Second
	go tcp.ServePort(listener, cfg, tcp.PortDeps{
		Auth: authn.NewStatic(home.NodeCredentials(t, "n1")), Clock: clockwork.NewRealClock(), FormatRejection: error.Error,
		Serve: func(v *authn.GatewayConn) {
			defer v.Close()
			peer, _ := v.CertificatePeer()
			first, _ := io.ReadAll(io.LimitReader(v, 1))
			_, _ = v.Write(append(first, peer.Principal...))
		},
	})
	return listener, home.ClientCredentials(t, "alice").ClientTLS("any")
}

func TestPortAdmissionRules(t *testing.T) {
	open := tcp.PortConfig{AllowPlaintext: true, AllowAnonymous: true}
	older := tcp.PortConfig{AllowTLS12: true}
	from := func(network string) tcp.PortConfig {
		return tcp.PortConfig{AllowPlaintext: true, AllowAnonymous: true, AllowedNetworks: []netip.Prefix{netip.MustParsePrefix(network)}}
	}
	for name, c := range map[string]struct {
		cfg                   tcp.PortConfig
		tls, certificate      bool
		version               uint16
		writeDelay, readDelay time.Duration
		want                  string
	}{
		"plain":                         {cfg: tcp.PortConfig{AllowPlaintext: true}, want: "*"},
		"plain where TLS is needed":     {cfg: tcp.PortConfig{AllowAnonymous: true}, want: tcp.ErrTLSRequired.Error()},
		"TLS":                           {tls: true, want: "*"},
		"certificate":                   {cfg: open, tls: true, certificate: true, want: "*alice"},
		"TLS 1.2":                       {tls: true, version: tls.VersionTLS12},
		"TLS 1.2 as an option":          {cfg: older, tls: true, certificate: true, version: tls.VersionTLS12, want: "*alice"},
		"TLS 1.1":                       {cfg: older, tls: true, version: tls.VersionTLS11},
		"idle unauthenticated":          {cfg: tcp.PortConfig{AllowPlaintext: true}, writeDelay: 11 * time.Second},
		"idle unauthenticated with TLS": {tls: true, writeDelay: 11 * time.Second},
		"idle anonymous":                {cfg: open, writeDelay: time.Hour, want: "*"},
		"slow reader":                   {cfg: open, readDelay: 29 * time.Second, want: "*"},
		"no reader":                     {cfg: open, readDelay: 31 * time.Second},
		"inside":                        {cfg: from("10.0.0.0/8"), want: "*"},
		"outside":                       {cfg: from("10.1.0.0/16"), want: tcp.ErrAddressNotAllowed.Error()},
		"outside with TLS":              {cfg: from("10.1.0.0/16"), tls: true, certificate: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				listener, alice := startEchoPort(t, c.cfg)
				conn, clock := listener.dial(), clockwork.NewRealClock()
				alice.MinVersion, alice.MaxVersion = c.version, c.version
				if !c.certificate {
					alice.GetClientCertificate, alice.Certificates = nil, nil
				}
				if c.tls {
					secured := tls.Client(conn, alice)
					conn, _ = secured, secured.Handshake()
				}
				clock.Sleep(c.writeDelay)
				_, _ = io.WriteString(conn, "*")
				clock.Sleep(c.readDelay)
				response, _ := io.ReadAll(conn)
				require.Equal(t, c.want, string(response))
			})
		})
	}
}

func TestPortEnforcesMaxSockets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener, _ := startEchoPort(t, tcp.PortConfig{AllowPlaintext: true, AllowAnonymous: true})
		stays := func(conn net.Conn) bool {
			clockwork.NewRealClock().Sleep(2 * time.Second)
			return conn.SetDeadline(time.Time{}) == nil
		}
		first := listener.dial()
		synctest.Wait()
		require.False(t, stays(listener.dial()))
		_, _ = first.Write([]byte{22})
		require.False(t, stays(first), "its handshake takes too long")
		require.True(t, stays(listener.dial()))
	})
}

func TestPortClosesRejectedConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener, _ := startEchoPort(t, tcp.PortConfig{})
		near := listener.dial()
		go func() { _, _ = io.Copy(io.Discard, near) }()
		require.NoError(t, near.SetWriteDeadline(clockwork.NewRealClock().Now().Add(authn.AuthTimeout/2)))
		_, err := near.Write(make([]byte, 1<<20))
		require.ErrorIs(t, err, io.ErrClosedPipe)
	})
}

// crypto/tls exposes a peer's certificate even if the peer fails to prove that it has the key.
func TestPortRejectsACertificateWithoutItsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		home, listener := certstest.New(t), make(pipeListener)
		defer listener.Close()
		go tcp.ServePort(listener, tcp.PortConfig{MaxSockets: 2, HandshakeTimeout: time.Second}, tcp.PortDeps{
			Auth: authn.NewStatic(home.NodeCredentials(t, "n1")), Clock: clockwork.NewRealClock(),
			Serve: func(v *authn.GatewayConn) {
				defer v.Close()
				peer, _ := v.CertificatePeer()
				t.Errorf("the port serves %q", peer.Principal)
			},
		})
		alice, mallory := home.ClientCredentials(t, "alice").ClientTLS("any"), home.ClientCredentials(t, "mallory").ClientTLS("any")
		stolen, err := alice.GetClientCertificate(nil)
		require.NoError(t, err)
		malloryCert, err := mallory.GetClientCertificate(nil)
		require.NoError(t, err)
		mallory.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &tls.Certificate{Certificate: stolen.Certificate, PrivateKey: malloryCert.PrivateKey}, nil
		}
		_, _ = io.ReadAll(tls.Client(listener.dial(), mallory))
		synctest.Wait()
	})
}

func TestProxyHeaderIsOnlyAcceptedFromTrustedProxies(t *testing.T) {
	const v1, v2 = "PROXY TCP4 192.0.2.7 10.0.0.2 5 6\r\n", "\r\n\r\n\x00\r\nQUIT\n"
	networks := func(text string) []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix(text)} }
	for name, c := range map[string]struct{ proxies, header, want string }{
		"version 1":    {"10.0.0.1/32", v1, "*"},
		"version 2":    {"10.0.0.1/32", v2 + "\x21\x11\x00\x0c\xc0\x00\x02\x07\x0a\x00\x00\x02\x00\x05\x00\x06", "*"},
		"health check": {"10.0.0.1/32", v2 + "\x20\x00\x00\x00", tcp.ErrAddressNotAllowed.Error()},
		"two headers":  {"10.0.0.1/32", "PROXY TCP4 10.0.0.1 10.0.0.2 5 6\r\n" + v1, tcp.ErrAddressNotAllowed.Error()},
		"no header":    {"10.0.0.1/32", "", ""},
		"not trusted":  {"10.0.0.9/32", v1, tcp.ErrAddressNotAllowed.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				proxies := tcp.TrustedProxies{Networks: networks(c.proxies), ReadHeader: proxyproto.ReadHeader}
				listener, _ := startEchoPort(t, tcp.PortConfig{AllowPlaintext: true, AllowedNetworks: networks("192.0.2.0/24"), Proxies: proxies})
				conn := listener.dial()
				go func() { _, _ = io.WriteString(conn, c.header+"*") }()
				response, _ := io.ReadAll(conn)
				require.Equal(t, c.want, string(response))
			})
		})
	}
}
