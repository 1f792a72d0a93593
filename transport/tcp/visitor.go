package tcp

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"time"
)

const (
	// visitorWrite is how long a visitor may take to read one record.
	visitorWrite = 30 * time.Second
	// visitorPadding is how many bytes a visitor may add to each record. Java adds 16.
	visitorPadding = 512
	// visitorProbe is the pause between the kernel's keep-alives. Three of them end a connection whose peer has vanished.
	visitorProbe = 3 * time.Second
)

// visits reports whether a dialer speaks HTTP. Many such dialers name no protocol.
func visits(hello *tls.ClientHelloInfo) bool {
	return !slices.ContainsFunc(hello.SupportedProtos, func(name string) bool { return strings.HasPrefix(name, "lockstep") })
}

// forVisitors returns a copy of a server's configuration that negotiates these protocols, if any, and needs no certificate.
func forVisitors(cfg *tls.Config, protocols ...string) *tls.Config {
	cfg = cfg.Clone()
	cfg.NextProtos, cfg.ClientAuth = protocols, tls.RequestClientCert
	return cfg
}

// visitor returns the connection for a secure.Visitor, after the handshake.
func visitor(conn *tls.Conn, below *probation) net.Conn {
	if s, is := below.Conn.(*socket); is {
		below.Conn = blocking{s} // nothing is queued: the peer has answered all that was written
		keepAlive(s)
	}
	below.left = maxHandshake
	return decrypted{conn, renewing{conn, below}}
}

func keepAlive(s *socket) {
	if k, can := s.Conn.(interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	}); can {
		_ = k.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 2 * visitorProbe, Interval: visitorProbe, Count: 3})
	}
}

// decrypted hides that a connection has TLS, and bounds what TLS itself reads.
type decrypted struct {
	net.Conn
	reader renewing
}

func (d decrypted) Read(p []byte) (int, error) {
	n, err := d.reader.Read(p)
	if n > 0 {
		d.reader.below.left += visitorPadding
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
	defer time.AfterFunc(visitorWrite, func() { _ = b.Close() }).Stop() //nolint:forbidigo // visitors have real sockets
	rest, err := b.Conn.Write(p[n:])
	return n + rest, err
}

// pointToTLS answers a dialer whose handshake has failed because it sent a request in plain HTTP.
func pointToTLS(socket net.Conn, failed error) {
	if plain, is := errors.AsType[tls.RecordHeaderError](failed); is && plain.RecordHeader[0] >= 'A' && plain.RecordHeader[0] <= 'Z' {
		_, _ = io.WriteString(socket, "HTTP/1.0 400 Bad Request\r\nLockstep-Reason: invalid\r\nContent-Type: application/json\r\n\r\n"+
			`{"code":"invalid_argument","message":"this port takes only TLS: use https://"}`+"\n")
	}
}
