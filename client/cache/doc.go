// Package cache answers reads from memory, and says how old a response can be. It never answers an acquire, a try or a validation.
//
// [New] caches the state and the values of locks within a bound of staleness. It costs writers nothing:
//
//	services := cache.New(c, "/services", cache.Bound(2*time.Second))
//	defer services.Close()
//	address, err := services.Value(ctx, "/services/search")
//
// [Guard] caches any data that is written only under a lock, and is always current. Writers wait until each reader has dropped its copy,
// as in Chubby (Burrows, OSDI 2006, section 2.7):
//
//	prices := cache.Guard(c, "/prices", cache.Lease(10*time.Second), loadPrices)
//	defer prices.Close()
//	current, err := prices.Get(ctx)
//
// All errors of this package are a *client.Error.
package cache
