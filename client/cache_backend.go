package client

import (
	"context"
	"errors"
	"time"

	"lockstep/client/validity"
)

// ReadClocks reads the clocks on which validity is measured.
func (b internalAPI) ReadClocks() validity.Reading { return b.cluster.now() }

func (b internalAPI) RequestTimeout() time.Duration { return b.cluster.cfg.RequestTimeout }

// Refuse returns the error of the circuit breaker for a read with this context, or nil.
func (b internalAPI) Refuse(ctx context.Context, op, path string) error {
	cluster, err := b.target.owner(path)
	if err != nil {
		return withOp(op, path, err)
	}
	return cluster.blame(cluster.links[0].breaker.refuse(ctx, op, path, noLimit))
}

// ClusterOf returns the cluster of an acquired lease.
func (internalAPI) ClusterOf(l *Lease) *Cluster { return l.cluster.Load() }

// Watch starts a watch with proofs on c. The caller must stop it.
func (internalAPI) Watch(c *Client, prefix string) cacheWatch {
	return cacheWatch{c, prefix, c.startWatch(prefix, watchOptionsOf(prefix, nil), nil)}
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
	if errors.Is(item.err, ReasonMoved) {
		c.client.home.pause(ctx, 0) // the node of the watch may be behind the leader for a while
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
