package rwlock

import (
	"context"
	"errors"
	"slices"

	"lockstep/client"
	"lockstep/internal/clientapi"
)

// RW is a distributed read-write lock. It is safe for concurrent use, and each call acquires the lock
// independently.
type RW struct {
	holder  client.Holder
	path    string
	options []client.LockOption
}

// New returns the read-write lock at path. The holder is a client or session. The options apply to the
// underlying lock and should not set its mode or owner.
func New(holder client.Holder, path string, options ...client.LockOption) *RW {
	return &RW{holder: holder, path: path, options: options}
}

// Func is a function that runs while the lock is held. Its context is canceled when the grant becomes
// invalid. It should send the grant's token and floor with every write.
type Func func(ctx context.Context, g *client.Grant) error

// Read calls fn while holding the lock in shared mode. It returns any error from acquiring the lock or from fn.
func (rw *RW) Read(ctx context.Context, fn Func) error {
	return rw.runInMode(ctx, client.ModeShared, fn)
}

// Write calls fn while holding the lock exclusively. It returns any error from acquiring the lock or from fn.
func (rw *RW) Write(ctx context.Context, fn Func) error {
	return rw.runInMode(ctx, client.ModeExclusive, fn)
}

func (rw *RW) runInMode(ctx context.Context, m client.Mode, fn Func) error {
	return rw.holder.Do(ctx, rw.path, fn, append(slices.Clip(rw.options), client.WithMode(m))...)
}

// Update calls read in shared mode. If read returns true, Update upgrades the lock and calls write, with no
// other write in between. If the upgrade conflicts with another, Update reacquires the lock exclusively and
// calls read again, so read must not have side effects. [client.WithWait] applies to each wait separately.
func (rw *RW) Update(ctx context.Context, read func(ctx context.Context, g *client.Grant) (bool, error), write Func) error {
	err := rw.Read(ctx, func(held context.Context, g *client.Grant) error {
		if needed, err := read(held, g); err != nil || !needed {
			return err
		}
		// Use ctx for the upgrade, because held is tied to the validity of the shared grant.
		if err := g.Upgrade(ctx, clientapi.Of(g.Session().Cluster()).WithWaitLimitOf(g)); err != nil {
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
