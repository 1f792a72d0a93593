package barrier

import (
	"context"
	"errors"

	"lockstep/client"
)

// closed is the lock's value while the gate is closed.
const closed = "closed"

// Gate stops others while it is closed. It stays closed until somebody opens it, even if the
// process that closed it dies. Its state is the value of a lock that nobody holds.
type Gate struct{ path string }

// NewGate returns the gate at path. A gate is open until somebody closes it.
func NewGate(path string) Gate { return Gate{path} }

// Close closes the gate. Closing a closed gate has no effect. It returns the same errors as
// client.Session.SetValue.
func (g Gate) Close(ctx context.Context, holder client.Holder) error {
	_, err := holder.SetValue(ctx, g.path, []byte(closed), client.IfVersion(0))
	if errors.Is(err, client.ReasonValueChanged) {
		return nil
	}
	return err
}

// Open opens the gate for everybody who waits and everybody who comes later.
func (g Gate) Open(ctx context.Context, holder client.Holder) error {
	_, err := holder.SetValue(ctx, g.path, nil)
	return err
}

// Wait returns when the gate is open, or has been open at some moment since the call. It needs no
// session. It returns the same errors as client.Client.Value and client.Client.Watch, or the cause of ctx.
func (g Gate) Wait(ctx context.Context, c *client.Client) error {
	for {
		// The listing of a watch may be stale: it could show the gate as it was before it was
		// closed.
		lock, read, err := c.GetLock(ctx, g.path)
		if err != nil || lock.Value == nil {
			return err
		}
		if err := g.awaitOpen(ctx, c, read.Position); !errors.Is(err, client.ReasonCompacted) {
			return err
		}
	}
}

// awaitOpen waits until the gate is opened after a position.
func (g Gate) awaitOpen(ctx context.Context, c *client.Client, after client.Position) error {
	for e, err := range c.Watch(ctx, g.path, client.WatchExact(), client.WatchAfter(after)) {
		if err != nil || e.Kind == client.EventValueCleared {
			return err
		}
	}
	return ended(ctx)
}

// ended returns why a watch ended without an error.
func ended(ctx context.Context) error {
	return &client.Error{Op: "wait", Err: client.ErrTimeout, Cause: context.Cause(ctx)}
}
