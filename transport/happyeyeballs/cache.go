package happyeyeballs

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

const (
	// cachedAddrFallbackDelay is how long to wait for a DNS lookup before falling back to the cached addresses.
	cachedAddrFallbackDelay = 50 * time.Millisecond
	// refreshInterval is how often a DNSCache resolves the names passed to Prefetch.
	refreshInterval = 30 * time.Second
)

var addressFamilies = []string{"ip4", "ip6"}

// DNSCache is a Resolver that serves stale addresses when DNS is slow or failing (RFC 8767). This matters during
// failover, since the DNS server may have gone down with the leader. Stale addresses are safe because nodes are
// authenticated by certificate. A DNSCache is safe for concurrent use and must be closed.
type DNSCache struct {
	resolver Resolver
	clock    clockwork.Clock
	ctx      context.Context
	cancel   context.CancelFunc

	mu              sync.Mutex
	addrsByQuery    map[dnsQuery][]netip.Addr
	prefetchedNames []string
	stopPrefetch    context.CancelFunc
}

var _ Resolver = (*DNSCache)(nil)

type dnsQuery struct{ family, host string }

// NewDNSCache returns a DNSCache that wraps resolver.
func NewDNSCache(resolver Resolver, clock clockwork.Clock) *DNSCache {
	c := &DNSCache{resolver: resolver, clock: clock, addrsByQuery: map[dnsQuery][]netip.Addr{}, stopPrefetch: func() {}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Close cancels all background lookups.
func (d *DNSCache) Close() { d.cancel() }

// LookupNetIP implements Resolver. It always queries the underlying resolver. A late response is
// cached for the next call.
func (d *DNSCache) LookupNetIP(ctx context.Context, family, host string) ([]netip.Addr, error) {
	q := dnsQuery{family, host}
	if len(d.cachedAddrs(q)) == 0 {
		return d.resolveAndCache(ctx, q)
	}
	select {
	case <-d.startRefresh(q):
	case <-d.clock.After(cachedAddrFallbackDelay):
	case <-ctx.Done():
	}
	return d.cachedAddrs(q), nil
}

func (d *DNSCache) cachedAddrs(q dnsQuery) []netip.Addr {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.addrsByQuery[q])
}

func (d *DNSCache) resolveAndCache(ctx context.Context, q dnsQuery) ([]netip.Addr, error) {
	ips, err := d.resolver.LookupNetIP(ctx, q.family, q.host)
	if err == nil && len(ips) > 0 {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.addrsByQuery[q] = slices.Clone(ips)
	}
	return ips, err
}

// startRefresh starts a background lookup and returns a channel that is closed when it completes.
func (d *DNSCache) startRefresh(q dnsQuery) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = d.resolveAndCache(d.ctx, q)
	}()
	return done
}

// Prefetch resolves the host names in addresses in the background, now and every 30 seconds. Each call
// replaces the previous set.
func (d *DNSCache) Prefetch(addresses []string) {
	var names []string
	for _, address := range addresses {
		host, _, _ := ParseHostPort(address) // Dial reports a malformed address
		if _, parseErr := netip.ParseAddr(host); parseErr != nil && host != "" {
			names = append(names, host)
		}
	}
	slices.Sort(names)
	d.mu.Lock()
	defer d.mu.Unlock()
	if slices.Equal(names, d.prefetchedNames) {
		return
	}
	d.stopPrefetch()
	ctx, stop := context.WithCancel(d.ctx)
	d.prefetchedNames, d.stopPrefetch = names, stop
	go d.prefetchLoop(ctx, names)
}

func (d *DNSCache) prefetchLoop(ctx context.Context, names []string) {
	for ctx.Err() == nil {
		for _, name := range names {
			for _, family := range addressFamilies {
				d.startRefresh(dnsQuery{family, name})
			}
		}
		select {
		case <-d.clock.After(refreshInterval):
		case <-ctx.Done():
		}
	}
}
