package localcluster

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
)

// RedisFlags returns the lockstepd flags that enable a node's Redis listener for both TLS and
// plaintext connections. Unauthenticated clients act as the principal anonymous. If it is empty,
// clients must log in.
func RedisFlags(address, anonymous string) []string {
	return []string{"--redis-listen=" + address, "--redis-plain", "--redis-anonymous=" + anonymous}
}

// AssignRedisAddresses assigns Redis addresses to the members and saves the topology. The first member listens on
// first (or on a random port if the port is 0), and the others use the next free ports. AssignRedisAddresses
// returns ErrInUse if first is in use.
func (l DirLayout) AssignRedisAddresses(p *Topology, first netip.AddrPort) error {
	host := first.Addr().String()
	var picked []string
	for _, m := range p.Members {
		picked = append(picked, WithHost(m.Address, host), WithHost(m.AdminAddress, host))
	}
	port := int(first.Port())
	if port == 0 {
		port = 10_000 + rand.IntN(20_000) // below the ephemeral port range
	}
	free, err := findFreeAddresses(len(p.Members), host, port, picked)
	if err != nil {
		return err
	}
	if first.Port() != 0 && free[0] != first.String() {
		return fmt.Errorf("address %s is %w: stop the other process (find it with ss -tlpn), or use --redis %s", first, ErrInUse, free[0])
	}
	for i := range p.Members {
		p.Members[i].RedisAddress = free[i]
	}
	return l.WriteFiles(p)
}
