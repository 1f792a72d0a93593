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
	// maxGatewayRecordPadding is the padding that a gateway client may add to each TLS record, in bytes. For
	// example, Java clients add 16 bytes.
	maxGatewayRecordPadding = 512
	// gatewayKeepAlive is the TCP keepalive interval. The connection is dropped after three missed probes.
	gatewayKeepAlive = 3 * time.Second
)

// isHTTPClient reports whether to treat a client as HTTP. That is the default, since many HTTP clients
// do not use ALPN.
func isHTTPClient(hello *tls.ClientHelloInfo) bool {
	return !slices.ContainsFunc(hello.SupportedProtos, func(name string) bool { return strings.HasPrefix(name, "lockstep") })
}

// gatewayTLSConfig returns a copy of cfg that negotiates the given protocols and makes client
// certificates optional.
func gatewayTLSConfig(cfg *tls.Config, protocols ...string) *tls.Config {
	cfg = cfg.Clone()
	cfg.NextProtos, cfg.ClientAuth = protocols, tls.RequestClientCert
	return cfg
}

// newGatewayTLSConn prepares an established TLS connection for use in an authn.GatewayConn.
func newGatewayTLSConn(conn *tls.Conn, underlying *readLimitedSocket) net.Conn {
	if s, ok := underlying.Conn.(*socket); ok {
		underlying.Conn = blockingSocket{s} // the write queue is empty once the handshake completes
		enableKeepAlive(s)
	}
	underlying.remainingBytes = maxHandshakeBytes
	return gatewayTLSConn{conn, readLimitedTLSConn{conn, underlying}}
}

func enableKeepAlive(s *socket) {
	if k, ok := s.Conn.(interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	}); ok {
		_ = k.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 2 * gatewayKeepAlive, Interval: gatewayKeepAlive, Count: 3})
	}
}

// gatewayTLSConn hides the *tls.Conn type from the gateway and limits TLS protocol overhead.
type gatewayTLSConn struct {
	net.Conn
	reader readLimitedTLSConn
}

// PreventEviction implements authn.EvictableConn.
func (t gatewayTLSConn) PreventEviction() {
	if underlying, ok := t.reader.socket.Conn.(authn.EvictableConn); ok {
		underlying.PreventEviction()
	}
}

// HasSpareCapacity implements authn.ExtendableTimeoutConn.
func (t gatewayTLSConn) HasSpareCapacity() bool {
	underlying, ok := t.reader.socket.Conn.(authn.ExtendableTimeoutConn)
	return ok && underlying.HasSpareCapacity()
}

func (t gatewayTLSConn) Read(p []byte) (int, error) {
	n, err := t.reader.Read(p)
	if n > 0 {
		t.reader.socket.remainingBytes += maxGatewayRecordPadding
	}
	return n, err
}

// blockingSocket's Write waits for the peer, as net/http expects.
type blockingSocket struct{ *socket }

func (b blockingSocket) Write(p []byte) (n int, err error) {
	if tryWriter, ok := b.Conn.(interface{ TryWrite([]byte) (int, error) }); ok {
		n, err = tryWriter.TryWrite(p)
		if n == len(p) || err != nil {
			return n, err
		}
	}
	defer time.AfterFunc(gatewayWriteTimeout, func() { _ = b.Close() }).Stop() //nolint:forbidigo // gateway connections have real sockets
	rest, err := b.Conn.Write(p[n:])
	return n + rest, err
}

// rejectPlainHTTP sends an HTTP error if the handshake failed because the client used plain HTTP.
func rejectPlainHTTP(socket net.Conn, handshakeErr error) {
	if plain, ok := errors.AsType[tls.RecordHeaderError](handshakeErr); ok && plain.RecordHeader[0] >= 'A' && plain.RecordHeader[0] <= 'Z' {
		_, _ = io.WriteString(socket, "HTTP/1.0 400 Bad Request\r\nLockstep-Reason: invalid\r\nContent-Type: application/json\r\n\r\n"+
			`{"code":"invalid_argument","message":"this port requires TLS: use https://"}`+"\n")
	}
}
