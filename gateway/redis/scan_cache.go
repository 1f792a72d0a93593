package redis

import (
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

const (
	// scanListingTTL limits how long an abandoned scan uses memory, and how long a scan can return deleted keys.
	scanListingTTL = 10 * time.Second
	// One principal's share of the cache fits maxScannedLocks keys of 200 bytes.
	maxScanCacheBytesPerPrincipal, maxScanCacheBytes = 32 << 20, 64 << 20
)

// scanPosition identifies the next page of a scan.
type scanPosition struct {
	principal string
	db        int
	pattern   globPattern
	cursor    uint64
}

// scanCache keeps listings between SCAN calls, so that a scan reads the keys once instead of once per page.
// It belongs to the server because a connection pool may send each call on a different connection. A
// miss only costs time. It is safe for concurrent use.
type scanCache struct {
	clock clockwork.Clock

	mu               sync.Mutex
	scans            map[scanPosition]cachedScan
	totalBytes       int
	bytesByPrincipal map[string]int
}

type cachedScan struct {
	listing         scanListing
	stopExpiryTimer func() bool
}

func newScanCache(clock clockwork.Clock) *scanCache {
	return &scanCache{clock: clock, scans: map[scanPosition]cachedScan{}, bytesByPrincipal: map[string]int{}}
}

// put stores a listing until it is taken or expires. It does nothing if the cache is full.
func (c *scanCache) put(position scanPosition, listing scanListing) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, exists := c.scans[position]
	ttl := c.clock.Until(listing.expiresAt)
	if exists || ttl <= 0 || c.totalBytes+listing.sizeBytes > maxScanCacheBytes ||
		c.bytesByPrincipal[position.principal]+listing.sizeBytes > maxScanCacheBytesPerPrincipal {
		return
	}
	c.scans[position] = cachedScan{listing, c.clock.AfterFunc(ttl, func() { c.take(position) }).Stop}
	c.totalBytes += listing.sizeBytes
	c.bytesByPrincipal[position.principal] += listing.sizeBytes
}

// take removes and returns a listing.
func (c *scanCache) take(position scanPosition) (listing scanListing, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	scan, found := c.scans[position]
	if !found {
		return scanListing{}, false
	}
	scan.stopExpiryTimer()
	delete(c.scans, position)
	c.totalBytes -= scan.listing.sizeBytes
	c.bytesByPrincipal[position.principal] -= scan.listing.sizeBytes
	if c.bytesByPrincipal[position.principal] == 0 {
		delete(c.bytesByPrincipal, position.principal)
	}
	return scan.listing, true
}
