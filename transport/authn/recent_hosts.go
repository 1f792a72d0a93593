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

func (s *recentHosts) add(host netip.Prefix, now time.Time) {
	if age := now.Sub(s.rotatedAt); s.currentHosts == nil || age >= recentHostTTL || len(s.currentHosts) >= maxRecentHosts {
		s.previousHosts = s.currentHosts
		if age >= 2*recentHostTTL {
			s.previousHosts = nil
		}
		s.currentHosts, s.rotatedAt = map[netip.Prefix]struct{}{}, now
	}
	s.currentHosts[host] = struct{}{}
}

// contains reports whether host was added recently.
func (s *recentHosts) contains(host netip.Prefix, now time.Time) bool {
	_, inCurrent := s.currentHosts[host]
	_, inPrevious := s.previousHosts[host]
	age := now.Sub(s.rotatedAt)
	return inCurrent && age < 2*recentHostTTL || inPrevious && age < recentHostTTL
}
