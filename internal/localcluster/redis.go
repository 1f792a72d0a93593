package localcluster

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
)

// RedisFlags returns the flags for Serve that open a node's Redis port, with and without TLS. anonymous is the principal of clients
// without credentials. If it is empty, they must log in.
func RedisFlags(address, anonymous string) []string {
	return []string{"--redis-listen=" + address, "--redis-plain", "--redis-anonymous=" + anonymous}
}

// PickRedis gives the first member this address for its Redis port, and the others the next free ports. Port 0 stands for any.
// It stores the plan, and returns ErrBusy if the address is in use.
func (l Layout) PickRedis(p *Plan, first netip.AddrPort) error {
	picked := p.Addresses()
	for _, m := range p.Members {
		picked = append(picked, m.Admin)
	}
	port := int(first.Port())
	if port == 0 {
		port = 10_000 + rand.IntN(20_000) // below those that the system assigns
	}
	free, err := freeAddresses(len(p.Members), first.Addr().String(), port, picked)
	if err != nil {
		return err
	}
	if first.Port() != 0 && free[0] != first.String() {
		return fmt.Errorf("port %s is %w, perhaps by Redis: end that process (ss -tlpn shows it), or use --redis %s", first, ErrBusy, free[0])
	}
	for i := range p.Members {
		p.Members[i].Redis = free[i]
	}
	return l.Write(p)
}
