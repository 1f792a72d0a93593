package simnet

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/transport"
	"lockstep/transport/tcp"
)

// HostSpec describes a host.
type HostSpec struct {
	// Name identifies the host when injecting faults. It must be unique.
	Name string
	// Address is the host part of its HOST:PORT addresses. It defaults to Name.
	Address  string
	Identity Identity
	// Clock is used for the host's deadlines and timeouts, and must not block. It defaults to Deps.Clock.
	Clock clockwork.Clock
}

// Host is a simulated machine. The same Host is reused when its process restarts.
type Host struct {
	// Network is the production TCP transport without TLS. Addresses are HOST:PORT, where PORT can be any string.
	transport.Network
	net           *Net
	name, address string
	clock         clockwork.Clock

	// The remaining fields are guarded by net.mu.
	identity  Identity
	listeners map[string]*listener
	lastPort  int
	// down is set from a crash until the next Listen. Dial does not clear it, because leftover
	// goroutines from the crashed process may still dial.
	paused, down bool
	resumedCond  sync.Cond
}

// AddHost adds a host whose address is its name.
func (n *Net) AddHost(name string, identity Identity) *Host {
	return n.AddHostWithSpec(HostSpec{Name: name, Identity: identity})
}

// AddHostWithSpec adds a host.
func (n *Net) AddHostWithSpec(m HostSpec) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, taken := n.hosts[m.Name]; taken || m.Name == "" {
		panic(fmt.Sprintf("simnet: host name %q is taken or empty", m.Name))
	}
	h := &Host{
		net: n, name: m.Name, address: cmp.Or(m.Address, m.Name), clock: cmp.Or(m.Clock, n.deps.Clock), identity: m.Identity,
		listeners: map[string]*listener{},
	}
	h.resumedCond.L, h.Network = &n.mu, h.NewTransport(fakeTLS{})
	n.hosts[h.name], n.hostsByAddress[h.address] = h, h
	return h
}

// NewTransport creates an additional tcp.Network that uses the host's sockets and clock.
func (h *Host) NewTransport(security tcp.Handshaker) *tcp.Network {
	network, _ := tcp.New(h.net.cfg.TCP, tcp.Deps{Sockets: h.Sockets(), Handshaker: security, Clock: pausableClock{h.clock, h}})
	return network // NewWithDeps has validated the configuration
}

// SetIdentity changes the identity that the host presents on new connections. Existing connections
// are not affected.
func (h *Host) SetIdentity(identity Identity) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.identity = identity
}

// Name returns the host's name.
func (h *Host) Name() string { return h.name }

// resume unpauses the host. resume, crash and endProcess require net.mu to be held.
func (h *Host) resume() {
	h.paused = false
	h.resumedCond.Broadcast()
}

func (h *Host) crash() {
	h.down = true
	h.endProcess(func(s *socket) {
		s.recvBuf.Reset()
		s.closeSilently(syscall.ENETDOWN)
	})
}

// endProcess calls end on each of the host's sockets and closes its listeners.
func (h *Host) endProcess(end func(*socket)) {
	for _, s := range slices.Clone(h.net.sockets) {
		if s.localAddr.host == h {
			end(s)
		}
	}
	for _, port := range slices.Sorted(maps.Keys(h.listeners)) {
		h.listeners[port].close()
	}
	h.resume()
}

// waitWhilePaused requires net.mu to be held.
func (h *Host) waitWhilePaused() {
	for h.paused {
		h.resumedCond.Wait()
	}
}

// pausableClock defers AfterFunc callbacks while the host is paused.
type pausableClock struct {
	clockwork.Clock
	host *Host
}

func (p pausableClock) AfterFunc(d time.Duration, f func()) clockwork.Timer {
	return p.Clock.AfterFunc(d, func() {
		p.host.net.mu.Lock()
		p.host.waitWhilePaused()
		p.host.net.mu.Unlock()
		f()
	})
}
