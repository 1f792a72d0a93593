package tcp

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"lockstep/transport/authn"
)

const (
	// gatewayWriteTimeout is how long a gateway client may take to read one TLS record.
	gatewayWriteTimeout = 30 * time.Second
	// gatewayPadding is the padding that a gateway client may add to each TLS record, in bytes. For
	// example, Java clients add 16 bytes.
	gatewayPadding = 512
	// gatewayKeepAlive is the TCP keepalive interval. The connection is dropped after three missed probes.
	gatewayKeepAlive = 3 * time.Second
)

// speaksHTTP reports whether to treat a client as HTTP. That is the default, since many HTTP clients
// do not use ALPN.
func speaksHTTP(hello *tls.ClientHelloInfo) bool {
	return !slices.ContainsFunc(hello.SupportedProtos, func(name string) bool { return strings.HasPrefix(name, "lockstep") })
}

// gatewayConfig returns a copy of cfg that negotiates the given protocols and makes client
// certificates optional.
func gatewayConfig(cfg *tls.Config, protocols ...string) *tls.Config {
	cfg = cfg.Clone()
	cfg.NextProtos, cfg.ClientAuth = protocols, tls.RequestClientCert
	return cfg
}

// gatewayConn prepares an established TLS connection for use in an authn.GatewayConn.
func gatewayConn(conn *tls.Conn, below *limitedConn) net.Conn {
	if s, is := below.Conn.(*socket); is {
		below.Conn = blocking{s} // the write queue is empty once the handshake completes
		keepAlive(s)
	}
	below.left = maxHandshake
	return decrypted{conn, renewing{conn, below}}
}

func keepAlive(s *socket) {
	if k, can := s.Conn.(interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	}); can {
		_ = k.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 2 * gatewayKeepAlive, Interval: gatewayKeepAlive, Count: 3})
	}
}

// decrypted hides the *tls.Conn type from the gateway and limits TLS protocol overhead.
type decrypted struct {
	net.Conn
	reader renewing
}

// Keep implements authn.Keeper.
func (d decrypted) Keep() {
	if below, is := d.reader.below.Conn.(authn.Keeper); is {
		below.Keep()
	}
}

// HasSpareCapacity implements authn.SlowConn.
func (d decrypted) HasSpareCapacity() bool {
	below, is := d.reader.below.Conn.(authn.SlowConn)
	return is && below.HasSpareCapacity()
}

func (d decrypted) Read(p []byte) (int, error) {
	n, err := d.reader.Read(p)
	if n > 0 {
		d.reader.below.left += gatewayPadding
	}
	return n, err
}

// blocking is a socket whose Write waits for the peer, as net/http expects.
type blocking struct{ *socket }

func (b blocking) Write(p []byte) (n int, err error) {
	if eager, is := b.Conn.(interface{ TryWrite([]byte) (int, error) }); is {
		n, err = eager.TryWrite(p)
		if n == len(p) || err != nil {
			return n, err
		}
	}
	defer time.AfterFunc(gatewayWriteTimeout, func() { _ = b.Close() }).Stop() //nolint:forbidigo // gateway connections have real sockets
	rest, err := b.Conn.Write(p[n:])
	return n + rest, err
}

// pointToTLS sends an HTTP error if the handshake failed because the client used plain HTTP.
func pointToTLS(socket net.Conn, failed error) {
	if plain, is := errors.AsType[tls.RecordHeaderError](failed); is && plain.RecordHeader[0] >= 'A' && plain.RecordHeader[0] <= 'Z' {
		_, _ = io.WriteString(socket, "HTTP/1.0 400 Bad Request\r\nLockstep-Reason: invalid\r\nContent-Type: application/json\r\n\r\n"+
			`{"code":"invalid_argument","message":"this port requires TLS: use https://"}`+"\n")
	}
}
