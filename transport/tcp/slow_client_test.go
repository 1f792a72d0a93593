package tcp_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/transport/authn"
	"lockstep/transport/certs/certstest"
	"lockstep/transport/tcp"
)

// slowPort is an in-memory port of one protocol. Its gateway responds to the first byte with a zero
// byte, which is also what the native protocol sends after the handshake.
type slowPort struct {
	tcp.SocketProvider
	pipeListener
	clock     clockwork.Clock
	clientTLS *tls.Config
}

func (p *slowPort) Listen(string) (net.Listener, error) { return p, nil }

func (p *slowPort) Accept() (net.Conn, error) {
	if conn, open := <-p.pipeListener; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

// forEachProtocol runs f in virtual time against a port with the default limits.
func forEachProtocol(t *testing.T, f func(t *testing.T, p *slowPort, protocol string)) {
	t.Helper()
	for _, protocol := range []string{tcp.ALPNProtocol, "h2", "redis"} {
		t.Run(protocol, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ca, cfg := certstest.New(t), tcp.DefaultConfig()
				p := &slowPort{
					pipeListener: make(pipeListener), clock: clockwork.NewRealClock(), clientTLS: ca.ClientCredentials(t, "alice").ClientTLS(protocol),
				}
				defer p.clock.Sleep(time.Minute)
				auth := authn.NewStatic(ca.NodeCredentials(t, "n1"))
				serve := func(conn *authn.GatewayConn) {
					defer conn.Close()
					if _, err := conn.Read(make([]byte, 1)); err == nil {
						conn.MarkAuthenticated()
						_, _ = conn.Write([]byte{0})
					}
				}
				if protocol == "redis" {
					defer p.Close()
					go tcp.ServePort(p, tcp.PortConfig{MaxSockets: cfg.MaxSockets, HandshakeTimeout: cfg.HandshakeTimeout},
						tcp.PortDeps{Auth: auth, Clock: p.clock, Serve: serve})
				} else {
					auth.SetGatewayHandler(serve)
					network, err := tcp.New(cfg, tcp.Deps{Sockets: p, Handshaker: tcp.NewTLSHandshaker(auth), Clock: p.clock})
					require.NoError(t, err)
					defer network.Close()
					_, err = network.Listen("")
					require.NoError(t, err)
				}
				f(t, p, protocol)
			})
		})
	}
}

// hostConn is a connection from a numbered host.
type hostConn struct {
	net.Conn
	host int
}

func (c hostConn) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(10, 0, byte(c.host>>8), byte(c.host))}
}

func (p *slowPort) dialFrom(host int) net.Conn {
	near, far := net.Pipe()
	p.pipeListener <- hostConn{far, host}
	return near
}

// pausingConn sleeps before each write. A TLS 1.3 client writes its hello, the rest of its handshake,
// and then its request.
type pausingConn struct {
	net.Conn
	clock  clockwork.Clock
	pauses []time.Duration
}

func (c *pausingConn) Write(b []byte) (int, error) {
	const changeCipherSpec = 20
	if len(c.pauses) > 0 && (b[0] != changeCipherSpec || len(b) > 6) {
		c.clock.Sleep(c.pauses[0])
		c.pauses = c.pauses[1:]
	}
	return c.Conn.Write(b)
}

// isServed reports whether a client with the given pauses gets a response.
func (p *slowPort) isServed(ctx context.Context, host int, pauses ...time.Duration) bool {
	raw := p.dialFrom(host)
	defer raw.Close()
	conn := tls.Client(&pausingConn{raw, p.clock, pauses}, p.clientTLS)
	if conn.HandshakeContext(ctx) != nil {
		return false
	}
	if conn.ConnectionState().NegotiatedProtocol != tcp.ALPNProtocol {
		sent := make(chan struct{})
		defer func() { <-sent }()
		go func() { // the pipe is unbuffered, and the server may be sending an alert
			defer close(sent)
			_, _ = conn.Write([]byte{'*'})
		}()
	}
	_, err := io.ReadFull(conn, make([]byte, 1))
	return err == nil
}

func TestSlowClientsAreServed(t *testing.T) {
	const slow, tooSlow = 29 * time.Second, 31 * time.Second
	forEachProtocol(t, func(t *testing.T, p *slowPort, protocol string) {
		assert.True(t, p.isServed(t.Context(), 1, slow), "before the hello")
		assert.True(t, p.isServed(t.Context(), 1, 0, slow), "during the handshake")
		assert.False(t, p.isServed(t.Context(), 1, tooSlow), "before the hello")
		assert.False(t, p.isServed(t.Context(), 1, 0, tooSlow), "during the handshake")
		if protocol != tcp.ALPNProtocol {
			assert.True(t, p.isServed(t.Context(), 1, 0, 0, slow), "before the request")
			assert.False(t, p.isServed(t.Context(), 1, 0, 0, tooSlow), "before the request")
		}
	})
}

// flood opens 600 connections from the given number of hosts, and runs begin on each. It returns a
// function that counts the open ones.
func (p *slowPort) flood(hosts int, begin func(net.Conn)) (countOpen func() int) {
	var conns []net.Conn
	for i := range 600 {
		conn := p.dialFrom(1000 + i%hosts)
		conns = append(conns, conn)
		go func() {
			begin(conn)
			_, _ = io.Copy(io.Discard, conn)
		}()
		p.clock.Sleep(time.Microsecond) // so that they time out in order
	}
	return func() (open int) {
		synctest.Wait()
		for _, conn := range conns {
			if conn.SetDeadline(time.Time{}) == nil {
				open++
			}
		}
		return open
	}
}

func sendNothing(net.Conn) {}

func TestFloodsGetNoTimeoutExtension(t *testing.T) {
	for _, hosts := range []int{1, 600} {
		t.Run(fmt.Sprint(hosts, " hosts"), func(t *testing.T) {
			forEachProtocol(t, func(t *testing.T, p *slowPort, protocol string) {
				countIdle := p.flood(hosts, sendNothing)
				countStalled := p.flood(hosts, func(conn net.Conn) { _, _ = conn.Write([]byte{22}) })
				p.clock.Sleep(3 * time.Second)
				assert.Zero(t, countStalled())
				if protocol == "redis" { // its first byte has a longer timeout
					p.clock.Sleep(7 * time.Second)
				}
				assert.Zero(t, countIdle())
			})
		})
	}
}

func TestFloodCancelsTimeoutExtensionsOnlyForItsHost(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, p *slowPort, protocol string) {
		const attacker, other = 1000, 1
		pauses := []time.Duration{0, 0, 20 * time.Second}
		if protocol == tcp.ALPNProtocol {
			pauses = pauses[1:]
		}
		served := map[int]chan bool{attacker: make(chan bool, 1), other: make(chan bool, 1)}
		for host, result := range served {
			go func() { result <- p.isServed(t.Context(), host, pauses...) }()
		}
		p.clock.Sleep(15 * time.Second)
		p.flood(1, sendNothing)
		assert.False(t, <-served[attacker])
		assert.True(t, <-served[other])
	})
}
