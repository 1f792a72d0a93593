package client

import "context"

// Holder takes locks and writes values, for the recipes. A [*Client] does so in its default session, which it replaces after an expiry,
// and follows a path to any cluster of a federation. A [*Session] ties the locks to its own life and cluster.
type Holder interface {
	Acquire(ctx context.Context, path string, opts ...LockOption) (*Grant, error)
	Do(ctx context.Context, path string, fn func(context.Context, *Grant) error, opts ...LockOption) error
	SetValue(ctx context.Context, path string, data []byte, opts ...ValueOption) (Version, error)
}

var (
	_ Holder = (*Client)(nil)
	_ Holder = (*Session)(nil)
)

// Acquire calls [Lock.Acquire] on a new handle.
func (s *Session) Acquire(ctx context.Context, path string, opts ...LockOption) (*Grant, error) {
	return s.Lock(path, opts...).Acquire(ctx)
}

// Do calls [Lock.Do] on a new handle.
func (s *Session) Do(ctx context.Context, path string, fn func(context.Context, *Grant) error, opts ...LockOption) error {
	return s.Lock(path, opts...).Do(ctx, fn)
}
