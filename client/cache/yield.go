package cache

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

// awaitWriter returns true when a writer needs the lock or ctx is done, and false when the lease
// expires. The watches are only an optimization. If they fail, writers wait for the lease to expire.
func awaitWriter(ctx context.Context, c *client.Client, lease *client.Lease) bool {
	ctx, yield := context.WithCancel(ctx)
	var watches sync.WaitGroup
	defer watches.Wait()
	defer yield()
	own := lease.Grants()[0]
	for path := range lockpath.Prefixes(own.Path) {
		if path == "/" {
			break
		}
		options := []client.WatchOption{client.WatchAfter(own.GrantedPosition)}
		if path != own.Path {
			options = append(options, client.WatchExact())
		}
		watches.Go(func() {
			for e, err := range clientapi.Of(c).LeaseCluster(lease).Watch(ctx, path, options...) {
				if errors.Is(err, client.ReasonCompacted) || err == nil && mustYieldLease(e, own) {
					yield()
				}
			}
		})
	}
	return !sleep(ctx, c, clientapi.Of(c).Clock().Until(lease.HeldUntil()))
}

// mustYieldLease reports whether an event shows that our shared grant is blocking a writer or no longer
// protects the data.
func mustYieldLease(e client.Event, own client.GrantInfo) bool {
	switch e.Kind { //nolint:exhaustive // other events do not affect the grant
	case client.EventQueued:
		return !client.ModeShared.Covers(e.Mode)
	case client.EventRevoking, client.EventGrantEnded:
		return e.Token == own.Token
	case client.EventValueCleared:
		return lockpath.Contains(own.Path, e.Path)
	default:
		return false
	}
}

// releaseLease releases a lease. The handle becomes invalid before the request is sent, so readers stop
// using the data before a writer can acquire the lock.
func releaseLease(c *client.Client, lease *client.Lease) {
	ctx, cancel := clockwork.WithTimeout(context.Background(), clientapi.Of(c).Clock(), cacheBypassTimeout)
	defer cancel()
	_ = lease.Release(ctx) // on failure, the lease expires
}

// sleep waits for d. It returns false if ctx is done first.
func sleep(ctx context.Context, c *client.Client, d time.Duration) bool {
	timer := clientapi.Of(c).Clock().NewTimer(max(d, 0))
	defer timer.Stop()
	select {
	case <-timer.Chan():
		return true
	case <-ctx.Done():
		return false
	}
}
