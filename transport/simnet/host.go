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

// Machine describes a host.
type Machine struct {
	// Name is what faults call the host. It must be new.
	Name string
	// Address is the part of the host's addresses before the colon. Empty means Name.
	Address string
	Who     Identity
	// Clock is the clock of the host's deadlines and timeouts. It must never block. nil means Deps.Mono.
	Clock clockwork.Clock
}

// Host is one host of the network. A restarted process keeps its host.
type Host struct {
	// Network is the production TCP transport without TLS. An address is HOST:PORT, and a port is any word.
	transport.Network
	net           *Net
	name, address string
	mono          clockwork.Clock

	// The rest is guarded by net.mu.
	who       Identity
	listeners map[string]*listener
	lastPort  int
	// down means that the host crashed and has not listened again. A Dial does not reset it,
	// because the rest of a crashed process may still dial in a test.
	paused, down bool
	resumed      sync.Cond
}

// Host adds a host whose address is its name.
func (n *Net) Host(name string, who Identity) *Host { return n.Add(Machine{Name: name, Who: who}) }

// Add adds a host.
func (n *Net) Add(m Machine) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, taken := n.hosts[m.Name]; taken || m.Name == "" {
		panic(fmt.Sprintf("simnet: host name %q is taken or empty", m.Name))
	}
	h := &Host{
		net: n, name: m.Name, address: cmp.Or(m.Address, m.Name), mono: cmp.Or(m.Clock, n.deps.Mono), who: m.Who,
		listeners: map[string]*listener{},
	}
	h.resumed.L, h.Network = &n.mu, h.Transport(trusting{})
	n.hosts[h.name], n.byAddress[h.address] = h, h
	return h
}

// Transport returns another production transport on the host's sockets and clock.
func (h *Host) Transport(security tcp.Security) *tcp.Network {
	network, _ := tcp.New(h.net.cfg.TCP, tcp.Deps{Sockets: h.Sockets(), Security: security, Clock: pausing{h.mono, h}})
	return network // NewWith has validated the configuration
}

// Become sets the host's identity from now on. Existing connections keep the old one.
func (h *Host) Become(who Identity) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.who = who
}

// Name returns the host's name.
func (h *Host) Name() string { return h.name }

// resume lets the process continue. The caller of resume, crash and endProcess holds net.mu.
func (h *Host) resume() {
	h.paused = false
	h.resumed.Broadcast()
}

func (h *Host) crash() {
	h.down = true
	h.endProcess(func(s *socket) {
		s.unread.Reset()
		s.vanish(syscall.ENETDOWN)
	})
}

// endProcess ends each socket with end, and closes the listeners.
func (h *Host) endProcess(end func(*socket)) {
	for _, s := range slices.Clone(h.net.sockets) {
		if s.local.host == h {
			end(s)
		}
	}
	for _, port := range slices.Sorted(maps.Keys(h.listeners)) {
		h.listeners[port].close()
	}
	h.resume()
}

// run waits while the process is paused. The caller holds net.mu.
func (h *Host) run() {
	for h.paused {
		h.resumed.Wait()
	}
}

// pausing is a clock that calls no function while a host is paused.
type pausing struct {
	clockwork.Clock
	host *Host
}

func (p pausing) AfterFunc(d time.Duration, f func()) clockwork.Timer {
	return p.Clock.AfterFunc(d, func() {
		p.host.net.mu.Lock()
		p.host.run()
		p.host.net.mu.Unlock()
		f()
	})
}
