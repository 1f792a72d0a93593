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

// Wait blocks until the gate is open, and waits out outages. It returns even if the gate is closed again
// immediately, and does not require a session. It returns the same errors as [client.Client.FollowValue], or
// [client.ErrTimeout] with the context's cause.
func (g Gate) Wait(ctx context.Context, c *client.Client) error {
	for value, err := range c.FollowValue(ctx, g.path) {
		if err != nil || value.Version == 0 {
			return err
		}
	}
	return newTimeoutError(ctx, g.path)
}

func newTimeoutError(ctx context.Context, path string) error {
	return &client.Error{Op: "wait at", Path: path, Err: client.ErrTimeout, Cause: context.Cause(ctx)}
}
