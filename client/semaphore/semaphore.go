package semaphore

import (
	"context"
	"slices"

	"lockstep/client"
)

// Semaphore is a semaphore with a fixed number of permits. It is safe for concurrent use: each call
// has a different owner.
type Semaphore struct {
	holder  client.Holder
	path    string
	permits uint32
	options []client.LockOption
}

// New returns the semaphore at path with the given total number of permits. The options apply to the lock, except its
// mode, permits and owner. The holder is a client or a session.
func New(holder client.Holder, path string, permits uint32, options ...client.LockOption) *Semaphore {
	return &Semaphore{holder: holder, path: path, permits: permits, options: options}
}

// Acquire waits for n permits. Releasing the grant returns all of them. It returns the same errors as
// client.Lock.Acquire, with ErrInvalid if n exceeds the total.
func (s *Semaphore) Acquire(ctx context.Context, n uint32, opts ...client.LockOption) (*client.Grant, error) {
	return s.holder.Acquire(ctx, s.path, s.optionsFor(n, opts)...)
}

// TryAcquire takes n permits if they are available at once. Otherwise it returns ErrHeld, even if
// enough permits are free but an earlier request waits for more.
func (s *Semaphore) TryAcquire(ctx context.Context, n uint32) (*client.Grant, error) {
	return s.Acquire(ctx, n, client.WithWait(0))
}

// Do runs fn while it holds n permits, like client.Lock.Do. fn's context ends when the grant is no
// longer valid.
func (s *Semaphore) Do(
	ctx context.Context, n uint32, fn func(ctx context.Context, g *client.Grant) error, opts ...client.LockOption,
) error {
	return s.holder.Do(ctx, s.path, fn, s.optionsFor(n, opts)...)
}

func (s *Semaphore) optionsFor(n uint32, opts []client.LockOption) []client.LockOption {
	return append(slices.Concat(s.options, opts), client.WithPermits(n, s.permits))
}
