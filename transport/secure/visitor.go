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

const (
	// vouchWithin is how long a Visitor may stay before it has shown who it is.
	vouchWithin = 10 * time.Second
	// maxUnknown is how many such Visitors without a certificate one host may have while no other host has any.
	maxUnknown = 2 * maxHandshakes
)

// Visitor is a connection of another protocol after its TLS handshake. Its peer may have a password in the place of a certificate. So
// its host may have only a few before Vouch, and each for ten seconds. Its methods may be called from any goroutine.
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
	v.patience = g.deps.Clock.AfterFunc(vouchWithin, func() { _ = conn.Close() })
	g.mu.Lock()
	room := v.certified != nil || g.unknown.Fits(a.host, 1, maxUnknown)
	if v.certified != nil {
		g.visitors[v] = struct{}{}
	} else {
		g.unknown.Add(a.host, 1)
	}
	g.mu.Unlock()
	if !room {
		_ = v.Close()
		return
	}
	(*g.host.Load())(v)
}

// endProbation reports whether the visitor has counted as unknown until now. The caller holds mu.
func (v *Visitor) endProbation() bool {
	v.patience.Stop()
	if v.certified != nil || v.vouched || v.closed {
		return false
	}
	v.gate.mu.Lock()
	defer v.gate.mu.Unlock()
	v.gate.unknown.Add(v.arrival.host, -1)
	return true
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
	if v.endProbation() {
		v.arrival.accept("" /* node */)
	}
	v.vouched = true
}

// Report tells the log and Deps.Refused that the peer was refused. Its host becomes no suspect: it may be a proxy for many callers.
func (v *Visitor) Report(why error) { v.gate.tell(v.RemoteAddr(), why) }

// Close implements net.Conn.
func (v *Visitor) Close() error {
	v.mu.Lock()
	if v.endProbation(); !v.closed {
		v.arrival.End()
	}
	v.closed = true
	v.mu.Unlock()
	v.gate.mu.Lock()
	delete(v.gate.visitors, v)
	v.gate.mu.Unlock()
	return v.Conn.Close()
}
