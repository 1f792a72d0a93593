package secure

import (
	"crypto/x509"
	"net"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/transport"
	"lockstep/transport/certs"
)

// vouchWithin is how long a Visitor may stay before it has shown who it is.
const vouchWithin = 10 * time.Second

// Visitor is a connection of another protocol after its TLS handshake. Its peer may have a password in the place of a certificate. So
// it counts as an unfinished handshake until Vouch, and is closed after ten seconds without. Its methods may be called from any goroutine.
type Visitor struct {
	net.Conn
	gate *Gate
	// certified is nil if refused is not.
	certified *Verified
	refused   error
	patience  clockwork.Timer

	mu              sync.Mutex
	arrival         *Arrival
	vouched, closed bool
}

// SetHost lets transports accept Visitors. host must close each one.
func (g *Gate) SetHost(host func(*Visitor)) { g.host.Store(&host) }

// Hosts reports whether SetHost was called.
func (g *Gate) Hosts() bool { return g.host.Load() != nil }

// Visit passes a connection to the host. The peer has proven that it has the key of the certificate that it has shown, if any.
// The Visitor ends the Arrival.
func (g *Gate) Visit(a *Arrival, conn net.Conn, shown []*x509.Certificate) {
	v := &Visitor{Conn: conn, gate: g, arrival: a, refused: certs.ErrNoCertificate}
	if len(shown) > 0 {
		v.certified, v.refused = g.Admit(a, conn.RemoteAddr(), shown)
	}
	if v.certified != nil {
		g.mu.Lock()
		g.visitors[v] = struct{}{}
		g.mu.Unlock()
	}
	v.patience = g.deps.Clock.AfterFunc(vouchWithin, func() { _ = conn.Close() })
	(*g.host.Load())(v)
}

// Certified returns who the peer is by its certificate, or an error of package certs.
func (v *Visitor) Certified() (transport.Peer, error) {
	if v.refused != nil {
		return transport.Peer{}, v.refused
	}
	return v.certified.Peer, nil
}

// Vouch says that the peer was admitted as a client.
func (v *Visitor) Vouch() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.certified == nil && !v.vouched && !v.closed {
		v.arrival.accept("" /* node */)
	}
	v.vouched = true
	v.patience.Stop()
}

// Report tells the Gate that the peer's password was refused; see Gate.Report.
func (v *Visitor) Report(why error) { v.gate.Report(v.RemoteAddr(), why) }

// Close implements net.Conn.
func (v *Visitor) Close() error {
	v.mu.Lock()
	if !v.closed {
		v.arrival.End()
	}
	v.closed = true
	v.mu.Unlock()
	v.patience.Stop()
	v.gate.mu.Lock()
	delete(v.gate.visitors, v)
	v.gate.mu.Unlock()
	return v.Conn.Close()
}
