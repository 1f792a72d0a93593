package fence

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"lockstep/client"
	"lockstep/internal/testprobe"
)

var (
	// ErrStale means that a write was rejected because the lock has a newer holder. See StaleError.
	ErrStale = errors.New("fence: the lock has a newer holder")
	// ErrInvalid means that the resource name is empty, the token is 0, or the floor is not less than the token.
	ErrInvalid = errors.New("fence: invalid resource, token or floor")
	// ErrConflict is returned by SQL when a transaction conflicts with another, for example when both
	// create the resource's row. Roll back and retry.
	ErrConflict = errors.New("fence: conflict with another transaction; roll back and try again")
)

// StaleError describes a rejected write. It wraps ErrStale.
type StaleError struct {
	Resource string
	// Token is the rejected token, and HighestFloor is the stored floor.
	Token, HighestFloor client.Token
}

// Error implements error.
func (e *StaleError) Error() string {
	return fmt.Sprintf("%v: token %d is not above the floor %d seen at %q; the writer must stop",
		ErrStale, e.Token, e.HighestFloor, e.Resource)
}

// Unwrap makes errors.Is(err, ErrStale) true.
func (e *StaleError) Unwrap() error { return ErrStale }

// Store records the highest floor seen for each resource.
type Store interface {
	// Raise atomically increases the resource's floor to at least floor and returns the result. The
	// change must be durable when Raise returns. An unknown resource has floor 0.
	Raise(ctx context.Context, resource string, floor client.Token) (highest client.Token, err error)
}

// Guard rejects writes from stale lock holders. It is safe for concurrent use, and multiple guards can
// share a Store.
type Guard struct {
	store Store
	// resourceLocks serializes Do per resource, within this guard.
	resourceLocks keyedMutex
	rejectedCount atomic.Uint64
}

// RejectedCount returns the number of stale writes that the guard has rejected. Export it as a metric,
// since the cluster never sees these writes.
func (g *Guard) RejectedCount() uint64 { return g.rejectedCount.Load() }

// New returns a guard that keeps the floors in store.
func New(store Store) *Guard {
	return &Guard{store: store, resourceLocks: keyedMutex{mutexesByName: make(map[string]*refCountedMutex)}}
}

// Check records floor and returns a [*StaleError] if token is at or below the highest floor seen for
// the resource. The caller must not write if Check returns any error.
func (g *Guard) Check(ctx context.Context, resource string, token, floor client.Token) error {
	if err := validateArgs(resource, token, floor); err != nil {
		return err
	}
	highest, err := g.store.Raise(ctx, resource, floor)
	if err != nil {
		return fmt.Errorf("fence: check token %d at %q: %w", token, resource, err)
	}
	if err := checkToken(resource, token, highest); err != nil {
		g.rejectedCount.Add(1)
		return err
	}
	return nil
}

// Install fences out all earlier conflicting holders without performing a write. Like Check, it
// returns a [*StaleError] if the caller is itself stale.
func (g *Guard) Install(ctx context.Context, resource string, token, floor client.Token) error {
	return g.Check(ctx, resource, token, floor)
}

// Do calls write if Check succeeds. Calls for the same resource are serialized, so no other write
// through this guard can happen between the check and the write. If several processes write to the
// resource, perform the check inside the resource's transactions instead.
func (g *Guard) Do(ctx context.Context, resource string, token, floor client.Token, write func(context.Context) error) error {
	unlock, err := g.resourceLocks.lock(ctx, resource)
	if err != nil {
		return err
	}
	defer unlock()
	if err := g.Check(ctx, resource, token, floor); err != nil {
		return err
	}
	return write(ctx)
}

func validateArgs(resource string, token, floor client.Token) error {
	switch {
	case resource == "":
		return fmt.Errorf("%w: the resource name is empty", ErrInvalid)
	case token == 0:
		return fmt.Errorf("%w: the token must not be 0", ErrInvalid)
	case floor >= token:
		return fmt.Errorf("%w: floor %d is not below token %d", ErrInvalid, floor, token)
	}
	return nil
}

func checkToken(resource string, token, highest client.Token) error {
	if token <= highest {
		testprobe.Reached(testprobe.FenceRejectedStaleToken)
		return &StaleError{Resource: resource, Token: token, HighestFloor: highest}
	}
	return nil
}

// keyedMutex is a set of named, reference-counted mutexes.
type keyedMutex struct {
	mu            sync.Mutex
	mutexesByName map[string]*refCountedMutex
}

type refCountedMutex struct {
	refCount int
	// unlockedCh contains one element while the mutex is unlocked.
	unlockedCh chan struct{}
}

func (m *keyedMutex) lock(ctx context.Context, name string) (unlock func(), err error) {
	m.mu.Lock()
	e := m.mutexesByName[name]
	if e == nil {
		e = &refCountedMutex{unlockedCh: make(chan struct{}, 1)}
		e.unlockedCh <- struct{}{}
		m.mutexesByName[name] = e
	}
	e.refCount++
	m.mu.Unlock()
	unref := func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		e.refCount--
		if e.refCount == 0 {
			delete(m.mutexesByName, name)
		}
	}
	select {
	case <-e.unlockedCh:
		return func() { e.unlockedCh <- struct{}{}; unref() }, nil
	case <-ctx.Done():
		unref()
		return nil, context.Cause(ctx)
	}
}
