package rwlock

import (
	"context"
	"errors"
	"slices"

	"lockstep/client"
	"lockstep/client/internal/backend"
)

// RW is a read-write lock. It is safe for concurrent use: each call has a different owner.
type RW struct {
	holder  client.Holder
	path    string
	options []client.LockOption
}

// New returns the read-write lock at path, for a client or a session. The options apply to the lock, except its mode and
// owner.
func New(holder client.Holder, path string, options ...client.LockOption) *RW {
	return &RW{holder: holder, path: path, options: options}
}

// Func is a function to run while the lock is held. Its context ends when the grant is no longer
// valid. Pass the grant's token and floor with every write.
type Func func(ctx context.Context, g *client.Grant) error

// Read runs fn concurrently with other readers. It returns the error of the acquire or of fn.
func (rw *RW) Read(ctx context.Context, fn Func) error { return rw.do(ctx, client.ModeShared, fn) }

// Write runs fn while nobody else reads or writes. It returns the error of the acquire or of fn.
func (rw *RW) Write(ctx context.Context, fn Func) error {
	return rw.do(ctx, client.ModeExclusive, fn)
}

func (rw *RW) do(ctx context.Context, m client.Mode, fn Func) error {
	return rw.holder.Do(ctx, rw.path, fn, append(slices.Clip(rw.options), client.WithMode(m))...)
}

// Update runs read as a reader. If read returns true, Update runs write as the only holder. Nobody
// writes between the two: if another writer had to go first, Update runs read again, as the only
// holder, before write. read must therefore have no side effects. [client.WithWait] limits each wait
// separately.
func (rw *RW) Update(ctx context.Context, read func(ctx context.Context, g *client.Grant) (bool, error), write Func) error {
	err := rw.Read(ctx, func(held context.Context, g *client.Grant) error {
		if needed, err := read(held, g); err != nil || !needed {
			return err
		}
		// The reader's context ends with its validity as a reader, so the upgrade must not use it.
		if err := g.Upgrade(ctx, backend.Of(g.Session().Cluster()).WaitOf(g)); err != nil {
			return err
		}
		return write(held, g)
	})
	if !errors.Is(err, client.ReasonUpgradeConflict) {
		return err
	}
	return rw.Write(ctx, func(held context.Context, g *client.Grant) error {
		if needed, err := read(held, g); err != nil || !needed {
			return err
		}
		return write(held, g)
	})
}
