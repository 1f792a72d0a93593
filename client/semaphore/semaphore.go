package semaphore

import (
	"context"
	"slices"

	"lockstep/client"
)

// Semaphore is a distributed semaphore with a fixed number of permits. It is safe for concurrent use,
// and each call acquires its permits independently.
type Semaphore struct {
	holder       client.Holder
	path         string
	totalPermits uint32
	options      []client.LockOption
}

// New returns the semaphore at path with the given total number of permits. The holder is a client or
// session. The options apply to the underlying lock and should not set its mode, permits or owner.
func New(holder client.Holder, path string, permits uint32, options ...client.LockOption) *Semaphore {
	return &Semaphore{holder: holder, path: path, totalPermits: permits, options: options}
}

// Acquire blocks until n permits are granted. Releasing the grant releases all of them. It returns the
// same errors as [client.Lock.Acquire], including [client.ErrInvalid] if n exceeds the total.
func (s *Semaphore) Acquire(ctx context.Context, n uint32, opts ...client.LockOption) (*client.Grant, error) {
	return s.holder.Acquire(ctx, s.path, s.optionsWithPermits(n, opts)...)
}

// TryAcquire acquires n permits without waiting. It returns [client.ErrHeld] if too few are available
// or an earlier request is still waiting.
func (s *Semaphore) TryAcquire(ctx context.Context, n uint32) (*client.Grant, error) {
	return s.Acquire(ctx, n, client.WithWait(0))
}

// Do calls fn while holding n permits, like [client.Lock.Do]. The context passed to fn is canceled
// when the grant becomes invalid.
func (s *Semaphore) Do(
	ctx context.Context, n uint32, fn func(ctx context.Context, g *client.Grant) error, opts ...client.LockOption,
) error {
	return s.holder.Do(ctx, s.path, fn, s.optionsWithPermits(n, opts)...)
}

func (s *Semaphore) optionsWithPermits(n uint32, opts []client.LockOption) []client.LockOption {
	return append(slices.Concat(s.options, opts), client.WithPermits(n, s.totalPermits))
}
