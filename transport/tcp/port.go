package tcp

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/transport/clocks"
	"lockstep/transport/secure"
)

// beginsTLS is the first byte that a client of TLS sends (RFC 8446, section 5.1).
const beginsTLS = 22

// The reasons that PortDeps.Refusal gets.
var (
	// ErrPlain says that a peer does not use TLS although it must.
	ErrPlain = errors.New("this port requires TLS")
	// ErrOutside says that a peer is in none of the networks of PortConfig.From.
	ErrOutside = errors.New("this port does not accept connections from this address")
)

// PortConfig configures a port that serves only another protocol. The client must speak first in that protocol.
type PortConfig struct {
	// Plain also admits peers without TLS.
	Plain bool
	// Anonymous says that peers need no credentials. With Plain, their first byte may then take any time, and only
	// MaxSockets bounds their number.
	Anonymous bool
	// From has the networks whose hosts may connect. If it is empty, all may.
	From []netip.Prefix
	// MaxSockets and HandshakeTimeout are as in Config.
	MaxSockets       int
	HandshakeTimeout time.Duration
}

// PortDeps are the dependencies of such a port.
type PortDeps struct {
	Auth  *secure.Authenticator
	Clock clockwork.Clock
	// Serve takes each connection over, and must close it.
	Serve func(*secure.GatewayConn)
	// Refusal returns what the port sends to a peer without TLS that it refuses.
	Refusal func(why error) string
	// Full is as in Deps.
	Full func()
}

type port struct {
	PortConfig
	PortDeps
}

// ServePort accepts gateway connections until the listener is closed. Then it closes the connections that it has not passed to Serve yet.
func ServePort(listener net.Listener, cfg PortConfig, deps PortDeps) {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	p, open := &port{cfg, deps}, new(accepted)
	for raw := range arriving(ctx, listener, deps.Clock) {
		if s := open.socket(raw, cfg.MaxSockets, deps.Full); s != nil {
			go p.admit(ctx, s)
		}
	}
}

func (p *port) admit(ctx context.Context, s *socket) {
	conn := &peeked{blocking: blocking{s}}
	v := p.Auth.AcceptPlain(conn)
	if v == nil {
		return
	}
	defer context.AfterFunc(ctx, func() { _ = v.Close() })()
	keepAlive(s)
	inside := p.inside(s.RemoteAddr())
	if inside && p.Plain && p.Anonymous {
		v.MarkAuthenticated()
	}
	switch first, err := conn.peek(); {
	case err != nil:
		_ = v.Close()
	case !inside:
		p.refuse(v, s, ErrOutside)
	case first == beginsTLS:
		v.MarkAuthenticated() // it counts as a handshake from here on
		if p.handshake(ctx, conn) != nil {
			_ = v.Close()
		}
	case p.Plain:
		p.Serve(v)
	default:
		p.refuse(v, s, ErrPlain)
	}
}

func (p *port) inside(remote net.Addr) bool {
	if len(p.From) == 0 {
		return true
	}
	at, _ := netip.ParseAddrPort(remote.String()) // the zero address is in no network
	return slices.ContainsFunc(p.From, func(network netip.Prefix) bool { return network.Contains(at.Addr().WithZone("")) })
}

// refuse reads on until the peer closes, or the GatewayConn's time is up. Unread bytes would cause a reset, which discards the answer.
func (p *port) refuse(v *secure.GatewayConn, s *socket, why error) {
	defer v.Close()
	v.Report(why)
	_, _ = io.WriteString(v, p.Refusal(why))
	s.closeWrite()
	_, _ = io.CopyN(io.Discard, v, maxHandshake)
}

// handshake passes the connection to Serve if TLS succeeds.
func (p *port) handshake(ctx context.Context, socket net.Conn) error {
	ctx, cancel := clocks.WithTimeout(ctx, p.Clock, p.HandshakeTimeout, secure.ErrNoAnswer)
	defer cancel()
	incoming, err := arrive(ctx, p.Auth, socket)
	if err != nil {
		return err
	}
	limited := &limitedConn{Conn: socket, left: maxHandshake}
	conn := tls.Server(limited, gatewayConfig(fullRecords(p.Auth.Credentials().UnverifiedServerTLS(""))))
	if err := conn.HandshakeContext(ctx); err != nil {
		incoming.End()
		return err
	}
	if v := p.Auth.AcceptTLS(incoming, gatewayConn(conn, limited), conn.ConnectionState().PeerCertificates); v != nil {
		p.Serve(v)
	}
	return nil
}

// peeked is a socket whose first byte can be read twice.
type peeked struct {
	blocking
	unread []byte
}

func (p *peeked) peek() (byte, error) {
	p.unread = make([]byte, 1)
	_, err := io.ReadFull(p.socket, p.unread)
	return p.unread[0], err
}

func (p *peeked) Read(b []byte) (int, error) {
	if len(p.unread) == 0 {
		return p.Conn.Read(b)
	}
	n := copy(b, p.unread)
	p.unread = p.unread[n:]
	return n, nil
}
