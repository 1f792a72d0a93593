package cache

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/client/internal/backend"
)

// awaitWriter returns true when a lease should be released, which includes the end of ctx. It returns false when the lease is no longer
// valid. Safety does not depend on its watches: if they fail, writers wait until the lease ends.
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
		options := []client.WatchOption{client.WatchAfter(own.Since)}
		if path != own.Path {
			options = append(options, client.WatchExact())
		}
		watches.Go(func() {
			for e, err := range backend.Of(c).ClusterOf(lease).Watch(ctx, path, options...) {
				if errors.Is(err, client.ReasonCompacted) || err == nil && disturbs(e, own) {
					yield()
				}
			}
		})
	}
	return !sleep(ctx, c, backend.Of(c).Clock().Until(lease.HeldUntil()))
}

// disturbs reports whether an event shows that a shared grant is in somebody's way, or no longer protects the data.
func disturbs(e client.Event, own client.GrantInfo) bool {
	switch e.Kind { //nolint:exhaustive // the others leave the grant alone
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

// release gives a lease back. The handle stops being held before the request is sent, so no reader uses the data once a writer can
// have the lock.
func release(c *client.Client, lease *client.Lease) {
	ctx, cancel := clockwork.WithTimeout(context.Background(), backend.Of(c).Clock(), patience)
	defer cancel()
	_ = lease.Release(ctx) // otherwise the lease ends by its TTL
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, c *client.Client, d time.Duration) bool {
	timer := backend.Of(c).Clock().NewTimer(max(d, 0))
	defer timer.Stop()
	select {
	case <-timer.Chan():
		return true
	case <-ctx.Done():
		return false
	}
}
