package client

import (
	"context"
	"errors"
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
	one, err := b.client.owner(path)
	if err != nil {
		return withOp(op, path, err)
	}
	return one.blame(one.links[0].breaker.refuse(ctx, op, path, noLimit))
}

// ClientOf returns the client that is bound to the cluster of an acquired lease.
func (cacheBackend) ClientOf(l *Lease) *Client { return l.client }

// Watch starts a watch, which the caller must stop.
func (b cacheBackend) Watch(prefix string) cacheWatch {
	return cacheWatch{b.client, prefix, b.client.startWatch(prefix, watchOptions{wrong: checkString("the prefix", prefix)}, nil)}
}

type cacheWatch struct {
	client *Client
	prefix string
	watch  watchSource
}

// Next returns the next item of the watch, or the cause of ctx. The proof comes with EventConfirmed. ReasonMoving ends the watch,
// and means that a new one will follow the present routes.
func (c cacheWatch) Next(ctx context.Context) (Event, *watchProof, error) {
	item, ok := c.watch.next(ctx)
	if !ok {
		return Event{}, nil, context.Cause(ctx)
	}
	if errors.Is(item.err, ReasonMoved) && c.client.routing() {
		c.client.pause(ctx, 0) // the node of the watch may be behind the leader for a while
		if _, err := c.client.locate(ctx, c.prefix, readOptions{}); err != nil {
			return Event{}, nil, err
		}
		return Event{}, nil, &Error{Op: "watch", Path: c.prefix, Err: ErrUnavailable, Reason: ReasonMoving}
	}
	return item.event, item.proof, item.err
}

// Confirm asks for a proof. One with at least the returned number was requested after this call began.
func (c cacheWatch) Confirm() uint64 { return c.watch.confirm() }

func (c cacheWatch) Stop() { c.watch.stop() }
