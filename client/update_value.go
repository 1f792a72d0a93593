package client

import (
	"context"
	"errors"
)

// UpdateValue replaces the value of the lock at path by what update makes of it, atomically, and returns the new value. Empty data
// stands for no value, in both directions. If another writer comes between, UpdateValue calls update again, so update should have
// no other effect. It is safe for concurrent use.
//
// If the lock is held, for example by caches, UpdateValue waits for it, and writes as its holder. That needs the right to acquire it.
//
// Errors:
//   - The error of update. Nothing is written.
//   - [ErrOutcomeUnknown], [ErrSessionExpired]: the change may have taken effect, at most once. Read the value to find out.
//   - Any other error of [Client.Value], [Client.Acquire] and [Grant.SetValue]. Nothing is written.
func (c *Client) UpdateValue(ctx context.Context, path string, update func(old []byte) ([]byte, error)) (Value, error) {
	var grant *Grant
	defer func() {
		if grant != nil {
			_ = grant.Release(context.WithoutCancel(ctx)) // the caller needs the outcome of the write
		}
	}()
	for tries := 0; ; tries++ {
		old, err := c.Value(ctx, path)
		if err != nil {
			return Value{}, err
		}
		data, err := update(old.Data)
		if err != nil {
			return Value{}, err
		}
		version, err := c.compareAndSet(ctx, path, grant, old.Version, data)
		switch {
		case err == nil:
			return Value{Data: data, Version: version}, nil
		case errors.Is(err, ReasonValueChanged):
			c.home.pause(ctx, tries) // the next read reports the end of ctx
		case errors.Is(err, ErrHeld) && grant == nil:
			grant, err = c.Acquire(ctx, path)
			if err != nil {
				return Value{}, err
			}
		default:
			return Value{}, err
		}
	}
}

// compareAndSet writes as the holder of grant, or to a free lock if grant is nil.
func (c *Client) compareAndSet(ctx context.Context, path string, grant *Grant, old Version, data []byte) (Version, error) {
	if grant != nil {
		return grant.SetValue(ctx, data, IfVersion(old))
	}
	return c.SetValue(ctx, path, data, IfVersion(old))
}
