package authn

import (
	"net/netip"
	"time"
)

const (
	// recentHostTTL is how long a host has a lower priority after a failed handshake. Hosts expire in
	// batches, so the actual period may be up to twice as long.
	recentHostTTL = 30 * time.Second
	// maxRecentHosts is the maximum size of one generation of recentHosts.
	maxRecentHosts = 32 << 10
)

// recentHosts is a set of hosts whose entries expire.
type recentHosts struct {
	// currentHosts is the generation that started at rotatedAt.
	currentHosts, previousHosts map[netip.Prefix]struct{}
	rotatedAt                   time.Time
}

func (h *recentHosts) add(host netip.Prefix, now time.Time) {
	if age := now.Sub(h.rotatedAt); h.currentHosts == nil || age >= recentHostTTL || len(h.currentHosts) >= maxRecentHosts {
		h.previousHosts = h.currentHosts
		if age >= 2*recentHostTTL {
			h.previousHosts = nil
		}
		h.currentHosts, h.rotatedAt = map[netip.Prefix]struct{}{}, now
	}
	h.currentHosts[host] = struct{}{}
}

func (h *recentHosts) contains(host netip.Prefix, now time.Time) bool {
	_, inCurrent := h.currentHosts[host]
	_, inPrevious := h.previousHosts[host]
	age := now.Sub(h.rotatedAt)
	return inCurrent && age < 2*recentHostTTL || inPrevious && age < recentHostTTL
}
