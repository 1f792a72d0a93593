package barrier

import (
	"context"
	"errors"

	"lockstep/client"
)

const gateClosedValue = "closed"

// Gate blocks callers while it is closed. Its state is stored as a lock value, so it remains closed
// until it is explicitly opened, even if the process that closed it dies.
type Gate struct{ path string }

// NewGate returns the gate at path. Gates are initially open.
func NewGate(path string) Gate { return Gate{path} }

// Close closes the gate. Closing a closed gate has no effect. It returns the same errors as
// client.Session.SetValue.
func (g Gate) Close(ctx context.Context, holder client.Holder) error {
	_, err := holder.SetValue(ctx, g.path, []byte(gateClosedValue), client.IfVersion(0))
	if errors.Is(err, client.ReasonValueChanged) {
		return nil
	}
	return err
}

// Open opens the gate, unblocking all current and future calls to Wait.
func (g Gate) Open(ctx context.Context, holder client.Holder) error {
	_, err := holder.SetValue(ctx, g.path, nil)
	return err
}

// Wait blocks until the gate is open. It returns even if the gate is closed again immediately, and
// does not require a session. It returns the same errors as [client.Client.Value] and
// [client.Client.Watch], or an error wrapping the context's cause.
func (g Gate) Wait(ctx context.Context, c *client.Client) error {
	for {
		// Use a linearizable read, because a watch's initial snapshot could be stale and show a closed gate as open.
		lock, read, err := c.GetLock(ctx, g.path)
		if err != nil || lock.Value == nil {
			return err
		}
		if err := g.awaitOpen(ctx, c, read.Position); !errors.Is(err, client.ReasonCompacted) {
			return err
		}
	}
}

// awaitOpen watches for the gate to open, starting after the given position.
func (g Gate) awaitOpen(ctx context.Context, c *client.Client, after client.Position) error {
	for e, err := range c.Watch(ctx, g.path, client.WatchExact(), client.WatchAfter(after)) {
		if err != nil || e.Kind == client.EventValueCleared {
			return err
		}
	}
	return newTimeoutError(ctx)
}

func newTimeoutError(ctx context.Context) error {
	return &client.Error{Op: "wait", Err: client.ErrTimeout, Cause: context.Cause(ctx)}
}
