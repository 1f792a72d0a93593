package datagrams

import (
	"fmt"
	"net/netip"
	"sync"

	"lockstep/transport/simnet"
	"lockstep/transport/simnet/eventqueue"
)

const maxHosts = 1<<16 - 2

// Net is a network of hosts. It is safe for concurrent use.
type Net struct {
	deps simnet.Deps
	cfg  Config

	// mu guards everything below, and every host and socket.
	mu          sync.Mutex
	hosts       map[string]*Host // never iterated, because the order is random
	hostsByIP   map[netip.Addr]*Host
	links       map[linkKey]*link
	eventQueue  *eventqueue.Queue[*packet]
	freePackets []*packet
	eventCounts simnet.EventCounts
}

type linkKey struct{ from, to string }

// New returns an empty network. It panics if cfg is invalid. Deps.Clock must be the clock used for
// socket deadlines, which for QUIC is the real clock.
func New(deps simnet.Deps, cfg Config) *Net {
	if err := cfg.Validate(); err != nil {
		panic(err)
	}
	n := &Net{
		deps: deps, cfg: cfg,
		hosts: map[string]*Host{}, hostsByIP: map[netip.Addr]*Host{}, links: map[linkKey]*link{},
	}
	n.eventQueue = eventqueue.New(deps.Clock, &n.mu, n.handleArrival)
	return n
}

// AddHost adds a host with a unique name and assigns it the next IP address. The same Host is reused when
// its process restarts.
func (n *Net) AddHost(name string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, taken := n.hosts[name]; taken || name == "" {
		panic(fmt.Sprintf("datagrams: host name %q is taken or empty", name))
	}
	if len(n.hosts) == maxHosts {
		panic(fmt.Sprintf("datagrams: no addresses left for more than %d hosts", maxHosts))
	}
	number := len(n.hosts) + 1
	h := &Host{
		net: n, name: name, ip: netip.AddrFrom4([4]byte{10, 0, byte(number >> 8), byte(number)}),
		socketsByPort: map[uint16]*socket{}, lastPort: firstEphemeralPort - 1,
	}
	h.resumedCond = sync.NewCond(&n.mu)
	n.hosts[name], n.hostsByIP[h.ip] = h, h
	return h
}

// mustFindHost looks up a host by name. This and the following methods require mu to be held.
func (n *Net) mustFindHost(name string) *Host {
	h, known := n.hosts[name]
	if !known {
		panic(fmt.Sprintf("datagrams: unknown host %q", name))
	}
	return h
}

// getOrCreateLink returns the link from one host to another. The hosts need not exist yet.
func (n *Net) getOrCreateLink(from, to string) *link {
	key := linkKey{from, to}
	w, known := n.links[key]
	if !known {
		w = &link{net: n, endpoints: key, quality: simnet.LinkQuality{Latency: n.cfg.Latency}}
		n.links[key] = w
	}
	return w
}

func (n *Net) recordEvent(kind simnet.EventKind, w *link, size int) {
	n.eventCounts[kind]++
	if n.deps.OnEvent != nil {
		n.deps.OnEvent(simnet.Event{
			Time: n.eventQueue.Now(), Kind: kind, FromHost: w.endpoints.from, ToHost: w.endpoints.to, Bytes: size,
		})
	}
}
