package peers

import (
	"maps"
	"net/netip"

	"lockstep/transport"
)

// maxSeen is the maximum number of entries in each of the two seenCredentials maps.
const maxSeen = 4096

// Credential identifies a certificate or password, using fields from transport.Peer.
type Credential struct {
	Principal, Serial string
	// Issued is a Unix time in seconds.
	Issued int64
}

func credentialOf(peer transport.Peer) Credential {
	return Credential{Principal: peer.Principal, Serial: peer.Serial, Issued: peer.Issued.Unix()}
}

// seenCredentials tracks recently used credentials, so that operators can be warned when a revocation
// matches nothing. The map values are always 0.
type seenCredentials struct {
	recent, older map[Credential]int
}

func (s *seenCredentials) add(peer transport.Peer) {
	if s.recent == nil || len(s.recent) == maxSeen {
		s.older, s.recent = s.recent, map[Credential]int{}
	}
	s.recent[credentialOf(peer)] = 0
}

// Credentials returns the number of open connections for each recently used credential.
func (m *Manager) Credentials() map[Credential]int {
	all := map[Credential]int{}
	m.mu.Lock()
	maps.Copy(all, m.seen.older)
	maps.Copy(all, m.seen.recent)
	m.mu.Unlock()
	counted := map[transport.Peer]bool{} // a gateway may admit several clients for one connection
	for _, conn := range m.accepted() {
		peer := conn.Peer()
		if _, err := netip.ParseAddr(peer.Address); err == nil {
			continue // an address without a port is a placeholder for a host's Redis connections
		}
		if !counted[peer] && m.revoked(peer) == nil {
			counted[peer] = true
			all[credentialOf(peer)]++
		}
	}
	return all
}
