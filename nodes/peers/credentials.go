package peers

import (
	"maps"
	"net/netip"

	"lockstep/transport"
)

const maxSeenCredentials = 4096

// Credential identifies a certificate or password, using fields from transport.Peer.
type Credential struct {
	Principal, Serial string
	// IssuedAtUnix is a Unix time in seconds.
	IssuedAtUnix int64
}

func peerCredential(peer transport.Peer) Credential {
	return Credential{Principal: peer.Principal, Serial: peer.Credential, IssuedAtUnix: peer.IssuedAt.Unix()}
}

// seenCredentials tracks recently used credentials, so that operators can be warned when a revocation
// matches nothing. The map values are always 0.
type seenCredentials struct {
	currentGeneration, previousGeneration map[Credential]int
}

func (s *seenCredentials) add(peer transport.Peer) {
	if s.currentGeneration == nil || len(s.currentGeneration) == maxSeenCredentials {
		s.previousGeneration, s.currentGeneration = s.currentGeneration, map[Credential]int{}
	}
	s.currentGeneration[peerCredential(peer)] = 0
}

// ConnectionsByCredential returns the number of open connections for each recently used credential.
func (m *Manager) ConnectionsByCredential() map[Credential]int {
	all := map[Credential]int{}
	m.mu.Lock()
	maps.Copy(all, m.seenCredentials.previousGeneration)
	maps.Copy(all, m.seenCredentials.currentGeneration)
	m.mu.Unlock()
	counted := map[transport.Peer]bool{} // a gateway may admit several clients for one connection
	for _, conn := range m.sortedConns() {
		peer := conn.Peer()
		if _, err := netip.ParseAddr(peer.Address); err == nil {
			continue // an address without a port is a placeholder for a host's Redis connections
		}
		if !counted[peer] && m.revocationReason(peer) == nil {
			counted[peer] = true
			all[peerCredential(peer)]++
		}
	}
	return all
}
