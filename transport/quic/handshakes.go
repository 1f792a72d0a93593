package quic

import (
	"context"
	"crypto/x509"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
	quicgo "github.com/quic-go/quic-go"

	"lockstep/transport/certs"
)

const (
	// maxHandshakes is how many handshakes of one host count at once while no other host begins any. All hosts together may
	// have twice as many. Anybody who reaches the port can begin handshakes, and each takes the node about a millisecond and
	// some kilobytes. Clients that all connect at once wait for each other anyway.
	maxHandshakes = 256
	// maxSuspect is the same for a host whose handshakes have failed, plus one for every four clients that are connected from there.
	// Many clients may share an address with one that has a wrong certificate. Other hosts always find room.
	maxSuspect = 16
	// maxOfNode is how many connections a node may begin within countedFor before its host is a suspect, too. A member needs
	// one, and pauses between its attempts. Somebody who has the key of a former member does not.
	maxOfNode = 12
	// countedFor is how long a handshake counts, so that the number also bounds the rate. It does not count while the client
	// is connected: after a change of the leader, all clients connect at once.
	countedFor = time.Second
	// waitFor is how long a handshake waits at least if there are too many, and at most twice as long, so that those that begin
	// together do not end together. Somebody who is refused and connects again at once costs more than one who waits. As many
	// handshakes can wait as can count.
	waitFor = time.Second
	// doubtful is the number of handshakes from which on a host has to show first that its address is its own.
	doubtful = 16
)

var errManyHandshakes = errors.New("too many handshakes")

// handshakes bounds the handshakes of each host. A host may have as many as are still free, so it cannot keep
// others out.
type handshakes struct {
	clock clockwork.Clock

	mu sync.Mutex
	// tally counts the handshakes, open the accepted connections, and waiting the handshakes that wait until they may begin.
	tally[netip.Prefix]
	open, waiting tally[netip.Prefix]
	// begun has the handshakes that count, and some that have succeeded, in the order in which they began.
	begun    []*handshake
	suspects suspects
}

type handshake struct {
	host netip.Prefix
	at   time.Time
	// node is what nodeOf returns for an accepted peer.
	node string
	// counts is false while the client is connected, and once the handshake is old.
	counts, old bool
}

// begin counts a handshake. It returns nil if the host has too many.
func (h *handshakes) begin(host netip.Prefix) *handshake {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.room(host) {
		return nil
	}
	began := &handshake{host: host, at: h.clock.Now()}
	h.begun = append(h.begun, began)
	h.count(began)
	return began
}

// room reports whether a host may begin another handshake.
func (h *handshakes) room(host netip.Prefix) bool {
	h.forget()
	if h.suspects.has(host, h.clock.Now()) {
		return h.fits(host, 1, min(maxHandshakes, maxSuspect+h.open.of[host]/4))
	}
	return h.fits(host, 1, maxHandshakes)
}

// fail is called when a handshake has failed, or its peer was refused.
func (h *handshakes) fail(host netip.Prefix) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.suspects.add(host, h.clock.Now())
}

// succeed is called when a peer is accepted. node is from nodeOf.
func (h *handshakes) succeed(s *handshake, node string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forget()
	h.drop(s)
	h.open.add(s.host, 1)
	if s.node = node; node != "" && h.begunBy(node) > maxOfNode {
		h.suspects.add(s.host, h.clock.Now())
	}
}

// nodeOf returns the name and the serial number in the certificate of a node, or "" for a client. With the name alone, the
// holder of a revoked certificate could make a suspect of the member that has this name now.
func nodeOf(shown *x509.Certificate) string {
	_, node, _ := certs.Identity(shown) // greet reports the error
	if node == "" {
		return ""
	}
	return node + " " + shown.SerialNumber.String()
}

// begunBy returns how many connections a node has begun within countedFor.
func (h *handshakes) begunBy(node string) (n int) {
	for _, s := range h.begun {
		if s.node == node {
			n++
		}
	}
	return n
}

// end is called when the connection to an accepted peer has ended.
func (h *handshakes) end(s *handshake) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.open.add(s.host, -1)
	if h.forget(); !s.old {
		h.count(s)
	}
}

func (h *handshakes) count(s *handshake) {
	s.counts = true
	h.add(s.host, 1)
}

func (h *handshakes) drop(s *handshake) {
	if s.counts {
		s.counts = false
		h.add(s.host, -1)
	}
}

func (h *handshakes) forget() {
	now, old := h.clock.Now(), 0
	for ; old < len(h.begun) && now.Sub(h.begun[old].at) >= countedFor; old++ {
		h.begun[old].old = true
		h.drop(h.begun[old])
	}
	h.begun = slices.Delete(h.begun, 0, old)
}

// doubt reports whether an address should be verified before a handshake begins.
func (h *handshakes) doubt(net.Addr) bool { return h.many() }

// many reports whether strangers may be at work.
func (h *handshakes) many() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forget()
	return h.all >= doubtful
}

// wait takes a place among the waiting handshakes, or returns false if the host has too many of them.
func (h *handshakes) wait(host netip.Prefix, places int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if places > 0 && !h.waiting.fits(host, places, maxHandshakes) {
		return false
	}
	h.waiting.add(host, places)
	return true
}

// arrival is an incoming connection.
type arrival struct {
	host     netip.Prefix
	verified bool
	// began is nil while the handshake waits, and unlessEnded gives its place back then.
	began                     *handshake
	unlessEnded, unlessFailed func() bool
}

// arrivalKey is the key of the arrival in the context of an incoming connection.
type arrivalKey struct{}

// incoming is called with the context of each new connection before its handshake.
func (h *handshakes) incoming(ctx context.Context, info *quicgo.ClientInfo) (context.Context, error) {
	a := &arrival{host: hostOf(info.RemoteAddr), verified: info.AddrVerified}
	if !h.start(ctx, a) {
		if !h.wait(a.host, 1) {
			return nil, errManyHandshakes
		}
		a.unlessEnded = context.AfterFunc(ctx, func() { h.wait(a.host, -1) })
	}
	return context.WithValue(ctx, arrivalKey{}, a), nil
}

// start returns false if the host has too many handshakes.
func (h *handshakes) start(ctx context.Context, a *arrival) bool {
	if a.began = h.begin(a.host); a.began == nil {
		return false
	}
	a.unlessFailed = context.AfterFunc(ctx, func() {
		if a.verified { // anybody can send packets from other addresses
			h.fail(a.host)
		}
	})
	return true
}

// proceed is called with the context of a connection when its handshake has arrived. It returns when the handshake may go
// on, at the latest when the listener is closed: its Close waits for all handshakes.
func (h *handshakes) proceed(ctx context.Context, closed <-chan struct{}) error {
	a, known := ctx.Value(arrivalKey{}).(*arrival)
	if !known || a.began != nil {
		return nil
	}
	timer := h.clock.NewTimer(waitFor + rand.N(waitFor))
	defer timer.Stop()
	select {
	case <-timer.Chan():
	case <-ctx.Done():
	case <-closed:
	}
	if !a.unlessEnded() {
		return context.Cause(ctx)
	}
	h.wait(a.host, -1)
	if !h.start(ctx, a) {
		return errManyHandshakes
	}
	return nil
}

// accepted is called with the context of a connection whose peer is accepted, and with the peer's certificate.
func (h *handshakes) accepted(ctx context.Context, shown *x509.Certificate) {
	if a, known := ctx.Value(arrivalKey{}).(*arrival); known && a.unlessFailed() {
		h.succeed(a.began, nodeOf(shown))
		context.AfterFunc(ctx, func() { h.end(a.began) })
	}
}

// hostOf returns the address without the port. A host can choose any address of its IPv6 subnet, so the subnet counts
// as the host.
func hostOf(addr net.Addr) netip.Prefix {
	at, err := netip.ParseAddrPort(addr.String())
	if err != nil {
		return netip.Prefix{} // an address of another kind; all of them count together
	}
	ip := at.Addr().Unmap()
	bits := ip.BitLen()
	if ip.Is6() {
		bits = 64
	}
	prefix, _ := ip.WithZone("").Prefix(bits) // the number of bits is valid
	return prefix
}
