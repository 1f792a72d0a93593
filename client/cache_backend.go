package client

import (
	"context"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/client/validity"
)

// cacheBackend gives package cache the client's clocks, and watches with proofs.
type cacheBackend struct{ client *Client }

// CacheBackend is for package cache only, and may change in any version.
func (c *Client) CacheBackend() cacheBackend { return cacheBackend{c} }

func (b cacheBackend) Now() validity.Reading { return b.client.now() }

func (b cacheBackend) Clock() clockwork.Clock { return b.client.mono() }

func (b cacheBackend) RequestTimeout() time.Duration { return b.client.cfg.RequestTimeout }

// Refuse returns the error of the circuit breaker for a read with this context, or nil.
func (b cacheBackend) Refuse(ctx context.Context, op, path string) error {
	return b.client.links[0].breaker.refuse(ctx, op, path, noLimit)
}

// Watch starts a watch, which the caller must stop.
func (b cacheBackend) Watch(prefix string) cacheWatch {
	return cacheWatch{b.client.reader.watches.add(prefix, watchOptions{wrong: checkString("the prefix", prefix)})}
}

type cacheWatch struct{ watch *watch }

// Next returns the next item of the watch, or the cause of ctx. The proof comes with EventConfirmed.
func (c cacheWatch) Next(ctx context.Context) (Event, *watchProof, error) {
	item, ok := c.watch.next(ctx)
	if !ok {
		return Event{}, nil, context.Cause(ctx)
	}
	return item.event, item.proof, item.err
}

// Confirm asks for a proof. One with at least the returned number was requested after this call began.
func (c cacheWatch) Confirm() uint64 {
	c.watch.hub.mu.Lock()
	defer c.watch.hub.mu.Unlock()
	return c.watch.confirmLocked()
}

func (c cacheWatch) Stop() { c.watch.stop() }
