package simnet

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"

	"lockstep/transport/clocks"
	"lockstep/transport/simnet/eventqueue"
)

// Net is a network of hosts. It is safe for concurrent use.
type Net struct {
	deps Deps
	cfg  Config

	// mu guards everything below, and every host, listener and socket. With a single lock, a
	// fault affects the whole network at one instant.
	mu             sync.Mutex
	hosts          map[string]*Host  // iteration order is random
	hostsByAddress map[string]*Host  // iteration order is random
	links          map[linkKey]*link // use orderedLinks to iterate in a deterministic order
	orderedLinks   []*link
	sockets        []*socket // open sockets, oldest first
	lastConnID     uint64
	eventQueue     *eventqueue.Queue[*segment]
	freeSegments   []*segment
	eventCounts    EventCounts
}

type linkKey struct{ from, to string }

// New returns an empty network with no source of randomness. It only uses c.Mono, and panics if cfg is invalid.
func New(c clocks.Clocks, cfg Config) *Net { return NewWithDeps(Deps{Clock: c.Mono}, cfg) }

// NewWithDeps returns a network without hosts. It panics if the configuration is invalid.
func NewWithDeps(deps Deps, cfg Config) *Net {
	if err := cfg.Validate(); err != nil {
		panic(err)
	}
	n := &Net{deps: deps, cfg: cfg, hosts: map[string]*Host{}, hostsByAddress: map[string]*Host{}, links: map[linkKey]*link{}}
	n.eventQueue = eventqueue.New(deps.Clock, &n.mu, n.handleSegmentEvent)
	return n
}

// Close crashes all hosts, which stops their transport goroutines.
func (n *Net) Close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(n.hosts)) {
		n.hosts[name].crash()
	}
}

// TimeOutHalfOpenConns times out half-open sockets, including any blocked on writing to a dead peer, as TCP
// keepalives and retransmission limits eventually would.
func (n *Net) TimeOutHalfOpenConns() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, s := range slices.Clone(n.sockets) {
		if s.established && (!s.finReceived || s.isWriteBlocked) && s.peer.err != nil {
			s.closeSilently(syscall.ETIMEDOUT)
		}
	}
}

// mustFindHost looks up a host by name. This and the following methods require mu to be held.
func (n *Net) mustFindHost(name string) *Host {
	h, known := n.hosts[name]
	if !known {
		panic(fmt.Sprintf("simnet: unknown host %q", name))
	}
	return h
}

// getOrCreateLink returns the link from one host to another. The hosts need not exist yet.
func (n *Net) getOrCreateLink(from, to string) *link {
	key := linkKey{from, to}
	w, known := n.links[key]
	if !known {
		w = &link{net: n, endpoints: key}
		w.setQuality(LinkQuality{Latency: n.cfg.Latency})
		n.links[key] = w
		n.orderedLinks = append(n.orderedLinks, w)
	}
	return w
}

func (n *Net) recordEvent(kind EventKind, p *segment) {
	n.eventCounts[kind]++
	if n.deps.OnEvent != nil {
		key := p.sender.outLink.endpoints
		n.deps.OnEvent(Event{
			Time: n.eventQueue.Now(), Kind: kind, FromHost: key.from, ToHost: key.to, ConnID: p.sender.middleboxEntry.connID, Bytes: p.wireSize(),
		})
	}
}
