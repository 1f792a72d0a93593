package secure

import (
	"crypto/x509"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/transport"
	"lockstep/transport/certs"
	"lockstep/transport/internal/fair"
)

const (
	// vouchWithin is how long a Visitor may stay before it has shown who it is.
	vouchWithin = 10 * time.Second
	// maxUnknown is how many such Visitors without a certificate one host may have while no other host has any.
	maxUnknown = 2 * maxHandshakes
	// maxPlain is the same for Visitors without TLS, which cost as little as handshakes that wait.
	maxPlain = maxWaiting / int64(WeightTCP)
)

// Visitor is a connection of another protocol. Its peer may have a password in the place of a certificate. So
// its host may have only a few before Vouch, and each for ten seconds. Its methods may be called from any goroutine.
type Visitor struct {
	net.Conn
	gate *Gate
	// certified is nil if refused is not.
	certified *Verified
	refused   error
	patience  clockwork.Timer
	reported  atomic.Bool
	// tally counts the Visitor for its host while it is unknown. The Gate's mu guards it.
	tally *fair.Tally[netip.Prefix]
	host  netip.Prefix

	mu sync.Mutex
	// arrival is nil without TLS.
	arrival         *Arrival
	vouched, closed bool
}

// SetHost lets transports accept Visitors. host must close each one.
func (g *Gate) SetHost(host func(*Visitor)) { g.host.Store(&host) }

// Hosts reports whether SetHost was called.
func (g *Gate) Hosts() bool { return g.host.Load() != nil }

// Visit passes what Receive returns to the host.
func (g *Gate) Visit(a *Arrival, conn net.Conn, shown []*x509.Certificate) {
	if v := g.Receive(a, conn, shown); v != nil {
		(*g.host.Load())(v)
	}
}

// Receive returns the Visitor of a connection after its TLS handshake. The peer has proven that it has the key of the certificate that
// it has shown, if any. The Visitor ends the Arrival. If there is no room, Receive closes the connection and returns nil.
func (g *Gate) Receive(a *Arrival, conn net.Conn, shown []*x509.Certificate) *Visitor {
	v := &Visitor{Conn: conn, gate: g, arrival: a, refused: certs.ErrNoCertificate, tally: &g.unknown, host: a.host}
	if len(shown) > 0 {
		v.certified, v.refused = g.Admit(a, conn.RemoteAddr(), shown)
	}
	return g.beginProbation(v, maxUnknown)
}

// Plain is like Receive for a connection without TLS. It has cost no handshake, so a host may open any number in a second, unless
// they are refused.
func (g *Gate) Plain(conn net.Conn) *Visitor {
	v := &Visitor{Conn: conn, gate: g, refused: certs.ErrNoCertificate, tally: &g.plain, host: HostOf(conn.RemoteAddr())}
	return g.beginProbation(v, maxPlain)
}

func (g *Gate) beginProbation(v *Visitor, most int64) *Visitor {
	v.patience = g.deps.Clock.AfterFunc(vouchWithin, func() { _ = v.Conn.Close() })
	g.mu.Lock()
	room := v.certified != nil || v.tally.Fits(v.host, 1, most)
	if v.certified != nil {
		g.visitors[v] = struct{}{}
	} else {
		v.tally.Add(v.host, 1)
	}
	g.mu.Unlock()
	if !room {
		_ = v.Close()
		return nil
	}
	return v
}

// endProbation reports whether the visitor has counted as unknown until now. The caller holds mu.
func (v *Visitor) endProbation() bool {
	v.patience.Stop()
	if v.certified != nil || v.vouched || v.closed {
		return false
	}
	if v.arrival == nil && v.reported.Load() { // no handshakes bound the rate of these refusals
		v.gate.deps.Clock.AfterFunc(countedFor, v.uncount)
	} else {
		v.uncount()
	}
	return true
}

func (v *Visitor) uncount() {
	v.gate.mu.Lock()
	defer v.gate.mu.Unlock()
	v.tally.Add(v.host, -1)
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
	if v.endProbation() && v.arrival != nil {
		v.arrival.accept("" /* node */)
	}
	v.vouched = true
}

// Report tells the log and Deps.Refused that the peer was refused. Its host becomes no suspect: it may be a proxy for many callers.
func (v *Visitor) Report(why error) {
	v.reported.Store(true)
	v.gate.tell(v.RemoteAddr(), why)
}

// Close implements net.Conn.
func (v *Visitor) Close() error {
	v.mu.Lock()
	if v.endProbation(); !v.closed && v.arrival != nil {
		v.arrival.End()
	}
	v.closed = true
	v.mu.Unlock()
	v.gate.mu.Lock()
	delete(v.gate.visitors, v)
	v.gate.mu.Unlock()
	return v.Conn.Close()
}
