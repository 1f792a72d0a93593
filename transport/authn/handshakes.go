package authn

import (
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/internal/ratelimit"
)

const (
	// maxHandshakes is how many handshakes of one host count at once while no other host begins any. All hosts together may
	// have twice as many. Anybody who reaches the port can begin handshakes, and each takes the node about a millisecond and
	// some kilobytes. Clients that all connect at once wait for each other anyway.
	maxHandshakes = 256
	// Attackers with many addresses can use all that up. A host that is not suspect may still have assured handshakes, until all hosts
	// together have crowded. Hosts from which somebody has logged in share what is left up to crowdedForKnown, and keep their
	// assured ones for maxHandshakes more.
	assured, crowded, crowdedForKnown = 8, 3 * maxHandshakes, 4 * maxHandshakes
	// handshakeWindow is how long a handshake counts, so that the number also bounds the rate. It does not count while the client
	// is connected: after a change of the leader, all clients connect at once.
	handshakeWindow = time.Second
	// minHandshakeWait is how long a handshake waits at least if there are too many, and at most twice as long, so that those that begin
	// together do not end together. Somebody who is rejected and connects again at once costs more than one who waits.
	// The wait ends as soon as the host has capacity, which is checked every advanceInterval.
	minHandshakeWait = time.Second
	advanceInterval  = 25 * time.Millisecond
	// maxWaiting is the Weight of the handshakes of one host that may wait.
	maxWaiting = maxHandshakes * int64(WeightQUIC)
	// maxYielding is how many handshakes may start per pass through the scheduler's run queue.
	maxYielding = 4
	// maxCPUWait is how long a handshake waits for the CPU before it is rejected. In sustained overload
	// every handshake waits this long, so it must leave most of the peer's timeout for the work.
	maxCPUWait = 250 * time.Millisecond
	// overloadThreshold is the number of handshakes at which address validation begins.
	overloadThreshold = 16
)

// unauthenticatedLimit spreads the handshakes of hosts from which nobody has logged in. Hundreds at
// the same moment would delay the leader's heartbeats. One that succeeds does not count.
func unauthenticatedLimit() ratelimit.Limit {
	return ratelimit.Limit{PerSecond: maxHandshakes, Burst: maxHandshakes / 2}
}

var errManyHandshakes = errors.New("too many handshakes")

// handshakes bounds the handshakes of each host. A host may have as many as are still free, so it cannot keep
// others out. The callers of its methods hold mu.
type handshakes struct {
	clock clockwork.Clock
	// yielding has an element for each handshake that is waiting in the run queue; see awaitCPU.
	yielding chan struct{}

	mu sync.Mutex
	// Tally counts the handshakes, open the accepted connections, and waiting the handshakes that wait until they may begin.
	ratelimit.Tally[netip.Prefix]
	open, waiting ratelimit.Tally[netip.Prefix]
	// queues has the waiting handshakes of each host, the oldest first.
	queues map[netip.Prefix][]*Incoming
	// advancing is set while a timer for the queues is pending.
	advancing bool
	// begun has the handshakes that count, and some that have succeeded, in the order in which they began.
	begun []*handshake
	// unfinished has the hosts where a handshake has failed, and proven those from which a peer has lately been connected.
	unfinished, proven recentHosts
	// Suspect hosts have their own unauthenticatedLimit, so that they cannot keep new hosts out.
	unauthenticated, suspect ratelimit.TokenBucket
	// nodes has the host at which each node was last seen. Its assured handshakes have no condition.
	nodes map[string]netip.Prefix
}

type handshake struct {
	host netip.Prefix
	at   time.Time
	// counts is false while the client is connected, and once the handshake is old.
	counts, old bool
}

// begin counts a handshake. It returns nil if the host has too many.
func (h *handshakes) begin(host netip.Prefix) *handshake {
	if !h.mayBegin(host) {
		return nil
	}
	began := &handshake{host: host, at: h.clock.Now()}
	h.begun = append(h.begun, began)
	h.count(began)
	return began
}

// mayBegin reports whether a host may begin another handshake.
func (h *handshakes) mayBegin(host netip.Prefix) bool {
	h.forget()
	known := h.isKnown(host)
	switch {
	case h.Fits(host, 1, maxHandshakes), known && h.Of[host] < maxHandshakes && h.Fits(host, 1, crowdedForKnown/2):
		return true
	case h.isSuspect(host):
		return false
	default:
		return h.Of[host] < assured && (h.All < crowded || known && h.All < crowdedForKnown+maxHandshakes || h.hasNode(host))
	}
}

// isSuspect reports whether a host has only failed lately. That lowers its priority among hosts, but
// never its own limit, because it may be a proxy whose next client has valid credentials.
func (h *handshakes) isSuspect(host netip.Prefix) bool {
	return h.unfinished.has(host, h.clock.Now()) && !h.isKnown(host)
}

// isKnown reports whether a peer that has logged in vouches for a host. That may be a proxy for good and bad clients, and good clients
// abandon handshakes, too, when the node is busy.
func (h *handshakes) isKnown(host netip.Prefix) bool {
	return h.open.Of[host] > 0 || h.proven.has(host, h.clock.Now()) || h.hasNode(host)
}

func (h *handshakes) hasNode(host netip.Prefix) bool {
	return slices.Contains(slices.Collect(maps.Values(h.nodes)), host)
}

// maxNodes bounds handshakes.nodes: the holder of a shared certificate can claim any number of IDs, even after its revocation.
const maxNodes = 256

// noteNode remembers where a node is. Unlike the other methods, it takes mu.
func (h *handshakes) noteNode(name, address string) {
	at, _ := netip.ParseAddrPort(address) // see HostOf
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.nodes == nil {
		h.nodes = map[string]netip.Prefix{}
	}
	if _, known := h.nodes[name]; known || len(h.nodes) < maxNodes {
		h.nodes[name] = HostOf(net.TCPAddrFromAddrPort(at))
	}
}

// succeed is called when a peer is accepted.
func (h *handshakes) succeed(s *handshake) {
	h.forget()
	h.drop(s)
	h.open.Add(s.host, 1)
}

// end is called when the connection to an accepted peer has ended.
func (h *handshakes) end(s *handshake) {
	h.open.Add(s.host, -1)
	h.proven.add(s.host, h.clock.Now())
	h.forget()
	if !s.old {
		h.count(s)
	}
}

func (h *handshakes) count(s *handshake) {
	s.counts = true
	h.Add(s.host, 1)
}

func (h *handshakes) drop(s *handshake) {
	if s.counts {
		s.counts = false
		h.Add(s.host, -1)
	}
}

func (h *handshakes) forget() {
	now, old := h.clock.Now(), 0
	for ; old < len(h.begun) && now.Sub(h.begun[old].at) >= handshakeWindow; old++ {
		h.begun[old].old = true
		h.drop(h.begun[old])
	}
	clear(h.begun[:old])
	h.begun = h.begun[old:] // nothing moves: health checks can make the list long
}

// HostOf returns the address without the port. A host can choose any address of its IPv6 subnet, so the subnet counts
// as the host.
func HostOf(addr net.Addr) netip.Prefix {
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
