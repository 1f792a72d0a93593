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
	// maxHandshakesPerHost is the handshake limit for a single host. The total across hosts is twice
	// that. Anyone who can reach the port can start a handshake, and each costs about a millisecond
	// of CPU and a few kilobytes. A higher limit would not help a burst of legitimate clients,
	// which queue for the CPU anyway.
	maxHandshakesPerHost = 256
	// These limits reserve extra capacity, because an attacker with many addresses can exhaust the
	// normal total. A host with no recent failures can start reservedHandshakesPerHost handshakes while the total
	// is below maxTotalHandshakes. Hosts that have authenticated before share a higher total,
	// knownHostsHandshakeLimit, and keep their reservation until that is exceeded by maxHandshakesPerHost.
	reservedHandshakesPerHost, maxTotalHandshakes, knownHostsHandshakeLimit = 8, 3 * maxHandshakesPerHost, 4 * maxHandshakesPerHost
	// handshakeWindow is how long a handshake counts toward the limits, which turns them into rate
	// limits. Successful handshakes are exempt while the client stays connected, because all clients
	// reconnect together after a leader change.
	handshakeWindow = time.Second
	// A handshake over the limit is queued, which is cheaper than handling an immediate retry. It
	// proceeds as soon as its host has capacity, which is checked every queueCheckInterval. It is rejected
	// after a random timeout between minHandshakeQueueTimeout and twice that.
	minHandshakeQueueTimeout = time.Second
	queueCheckInterval       = 25 * time.Millisecond
	// maxQueuedWeightPerHost applies to each host's queued handshakes.
	maxQueuedWeightPerHost = maxHandshakesPerHost * int64(WeightQUIC)
	// maxCPUSlots is how many handshakes may start per pass through the scheduler's run queue.
	maxCPUSlots = 4
	// maxCPUWait is how long a handshake waits for the CPU before it is rejected. In sustained overload
	// every handshake waits this long, so it must leave most of the peer's timeout for the work.
	maxCPUWait = 250 * time.Millisecond
	// overloadHandshakeCount is the number of recent handshakes at which QUIC starts validating source addresses.
	overloadHandshakeCount = 16
)

// unknownHostRateLimit returns the handshake rate limit for hosts that have not authenticated before.
// Hundreds of simultaneous handshakes would delay the leader's heartbeats. Successful handshakes do
// not count toward this limit.
func unknownHostRateLimit() ratelimit.Limit {
	return ratelimit.Limit{PerSecond: maxHandshakesPerHost, Burst: maxHandshakesPerHost / 2}
}

var errTooManyHandshakes = errors.New("too many handshakes")

// handshakeLimiter enforces per-host handshake limits. A host may only use as many slots as remain free, so
// it cannot starve other hosts. Callers must hold mu.
type handshakeLimiter struct {
	clock clockwork.Clock
	// cpuSemaphore is a semaphore for handshakes waiting in the run queue; see awaitCPU.
	cpuSemaphore chan struct{}

	mu sync.Mutex
	// UsageCounter counts recent handshakes. All three are per host.
	ratelimit.UsageCounter[netip.Prefix]
	openConnsByHost, queuedWeightByHost ratelimit.UsageCounter[netip.Prefix]
	// queuesByHost holds each host's queued handshakes, oldest first.
	queuesByHost    map[netip.Prefix][]*Handshake
	isQueueTimerSet bool
	// recentHandshakes lists the handshakes in the current window, oldest first.
	recentHandshakes []*handshakeEntry
	// failedHosts and authenticatedHosts hold the hosts with a recent failed or successful handshake.
	failedHosts, authenticatedHosts recentHosts
	// Suspect hosts are rate limited in a separate bucket, so that they cannot prevent new hosts from
	// connecting. Both buckets use unknownHostRateLimit.
	unknownHostBucket, suspectHostBucket ratelimit.TokenBucket
	// hostsByNodeID maps each node ID to its last known host. These hosts can always start a few handshakes,
	// regardless of the total.
	hostsByNodeID map[string]netip.Prefix
}

type handshakeEntry struct {
	host      netip.Prefix
	startedAt time.Time
	// countsTowardLimit is true if the handshake counts toward the limits. It is false while the client is
	// connected and after handshakeWindow has passed.
	countsTowardLimit, isExpired bool
}

// tryStart records the start of a handshake. It returns nil if the host has reached its limit.
func (h *handshakeLimiter) tryStart(host netip.Prefix) *handshakeEntry {
	if !h.canStart(host) {
		return nil
	}
	record := &handshakeEntry{host: host, startedAt: h.clock.Now()}
	h.recentHandshakes = append(h.recentHandshakes, record)
	h.countHandshake(record)
	return record
}

// canStart reports whether a host may begin another handshake.
func (h *handshakeLimiter) canStart(host netip.Prefix) bool {
	h.pruneExpired()
	known := h.isKnownHost(host)
	switch {
	case h.HasCapacityFor(host, 1, maxHandshakesPerHost), known && h.ByKey[host] < maxHandshakesPerHost &&
		h.HasCapacityFor(host, 1, knownHostsHandshakeLimit/2):
		return true
	case h.isSuspectHost(host):
		return false
	default:
		return h.ByKey[host] < reservedHandshakesPerHost &&
			(h.Total < maxTotalHandshakes || known && h.Total < knownHostsHandshakeLimit+maxHandshakesPerHost || h.isNodeHost(host))
	}
}

// isSuspectHost reports whether a host has recent failures and no successes. Suspect hosts get a
// lower priority but keep their per-host limit, because the host may be a proxy that also carries
// valid clients.
func (h *handshakeLimiter) isSuspectHost(host netip.Prefix) bool {
	return h.failedHosts.contains(host, h.clock.Now()) && !h.isKnownHost(host)
}

// isKnownHost reports whether a peer recently authenticated from host. This outweighs any failures, since
// the host may be a shared proxy and legitimate clients also abandon handshakes when the node is busy.
func (h *handshakeLimiter) isKnownHost(host netip.Prefix) bool {
	return h.openConnsByHost.ByKey[host] > 0 || h.authenticatedHosts.contains(host, h.clock.Now()) || h.isNodeHost(host)
}

func (h *handshakeLimiter) isNodeHost(host netip.Prefix) bool {
	return slices.Contains(slices.Collect(maps.Values(h.hostsByNodeID)), host)
}

// maxTrackedNodes caps handshakeLimiter.hostsByNodeID, because a shared node certificate can claim
// any number of IDs, even after it is revoked.
const maxTrackedNodes = 256

// recordNodeHost acquires mu itself, unlike the other methods.
func (h *handshakeLimiter) recordNodeHost(name, address string) {
	addrPort, _ := netip.ParseAddrPort(address) // invalid addresses share one key; see HostKey
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.hostsByNodeID == nil {
		h.hostsByNodeID = map[string]netip.Prefix{}
	}
	if _, known := h.hostsByNodeID[name]; known || len(h.hostsByNodeID) < maxTrackedNodes {
		h.hostsByNodeID[name] = HostKey(net.TCPAddrFromAddrPort(addrPort))
	}
}

// recordSuccess records that the peer authenticated, and stops counting its handshake toward the limits.
func (h *handshakeLimiter) recordSuccess(s *handshakeEntry) {
	h.pruneExpired()
	h.uncountHandshake(s)
	h.openConnsByHost.Add(s.host, 1)
}

// recordConnClosed records that an authenticated connection has closed. If the handshake started within
// handshakeWindow, it counts toward the limits again.
func (h *handshakeLimiter) recordConnClosed(s *handshakeEntry) {
	h.openConnsByHost.Add(s.host, -1)
	h.authenticatedHosts.add(s.host, h.clock.Now())
	h.pruneExpired()
	if !s.isExpired {
		h.countHandshake(s)
	}
}

func (h *handshakeLimiter) countHandshake(s *handshakeEntry) {
	s.countsTowardLimit = true
	h.Add(s.host, 1)
}

func (h *handshakeLimiter) uncountHandshake(s *handshakeEntry) {
	if s.countsTowardLimit {
		s.countsTowardLimit = false
		h.Add(s.host, -1)
	}
}

func (h *handshakeLimiter) pruneExpired() {
	now, expired := h.clock.Now(), 0
	for ; expired < len(h.recentHandshakes) && now.Sub(h.recentHandshakes[expired].startedAt) >= handshakeWindow; expired++ {
		h.recentHandshakes[expired].isExpired = true
		h.uncountHandshake(h.recentHandshakes[expired])
	}
	clear(h.recentHandshakes[:expired])
	h.recentHandshakes = h.recentHandshakes[expired:] // reslice instead of copying, since health checks can make the list long
}

// HostKey returns the key used for per-host limits: the IPv4 address, or the /64 prefix for IPv6, where
// a host can use any address in its subnet.
func HostKey(addr net.Addr) netip.Prefix {
	addrPort, err := netip.ParseAddrPort(addr.String())
	if err != nil {
		return netip.Prefix{} // all non-IP addresses share one key
	}
	ip := addrPort.Addr().Unmap()
	bits := ip.BitLen()
	if ip.Is6() {
		bits = 64
	}
	prefix, _ := ip.WithZone("").Prefix(bits) // cannot fail, because the prefix length is valid
	return prefix
}
