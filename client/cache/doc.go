// Package cache provides in-memory read caches with explicit freshness guarantees. Acquiring or
// validating a lock always goes to the cluster.
//
// [New] caches lock states and values with bounded staleness. It does not slow down writers:
//
//	services := cache.New(c, "/services", cache.MaxStaleness(2*time.Second))
//	defer services.Close()
//	address, err := services.Value(ctx, "/services/search")
//
// [Guard] caches arbitrary data that is only written under a lock, and never returns stale results. Writers wait
// until every reader has dropped its copy, as in Chubby (Burrows, OSDI 2006, section 2.7):
//
//	prices := cache.Guard(c, "/prices", cache.LeaseTTL(10*time.Second), loadPrices)
//	defer prices.Close()
//	current, err := prices.Get(ctx)
//
// Errors from this package have the type [*client.Error].
package cache
