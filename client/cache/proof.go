package cache

import (
	"context"
	"errors"
	"time"

	"lockstep/client"
	"lockstep/client/internal/backend"
	"lockstep/client/validity"
)

// patience is how long readers wait for a proof or a lease before they go on without the cache. It is also the pause after a failure.
const patience = time.Second

// proof holds what the cache knows about its watch. It is guarded by Cache.mu.
type proof struct {
	// confirm asks the watch for a confirmation, and returns its number. It is nil while there is no watch.
	confirm func() uint64
	// asked is the number of the last confirmation that the cache has asked for. It has been waiting since askedAt.
	asked   uint64
	askedAt time.Time
	// number is that of the last confirmation, 0 if this watch has had none. The entries may be used during span.
	number     uint64
	span       validity.Span
	aclVersion uint64
	// failure is why the last watch has ended, at failedAt. It is nil after a move.
	failure  error
	failedAt time.Time
	// ended counts the watches that have ended. Each has its own numbers.
	ended uint64
	// changed is closed and replaced after each confirmation and failure.
	changed chan struct{}
}

func (p *proof) notify() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// Sync returns when all later answers include everything that was acknowledged before the call. It takes one request, and keeps the
// entries that have not changed.
func (k *Cache) Sync(ctx context.Context) error {
	const op = "sync cache"
	api := backend.Of(k.client)
	if err := api.Reject(ctx, op, k.prefix); err != nil {
		return err
	}
	var timeout <-chan time.Time
	if d := api.RequestTimeout(); d > 0 {
		timeout = api.Clock().After(d)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for p := &k.proof; k.life.Err() == nil; {
		k.askLocked()
		for number, ended := p.asked, p.ended; p.ended == ended; {
			if p.number >= number {
				return nil
			}
			if !k.waitLocked(ctx, p.changed, timeout) {
				return unanswered(ctx, op, k.prefix)
			}
		}
		if p.failure != nil {
			return p.failure
		}
	}
	return context.Cause(k.life)
}

// awaitProofLocked reports whether the entries may be used now. It renews the proof in time, and waits a little if that has lapsed.
func (k *Cache) awaitProofLocked(ctx context.Context) bool {
	p, api := &k.proof, backend.Of(k.client)
	now := api.ReadClocks()
	if k.life.Err() != nil || p.confirm == nil && p.failure != nil && now.Mono.Sub(p.failedAt) < patience {
		return false
	}
	remaining := p.span.Remaining(now)
	if remaining < k.bound/2 && p.asked <= p.number {
		k.askLocked()
	}
	if wait := patience - now.Mono.Sub(p.askedAt); remaining == 0 && wait > 0 {
		k.waitLocked(ctx, p.changed, api.Clock().After(wait))
		remaining = p.span.Remaining(api.ReadClocks())
	}
	return remaining > 0
}

// askLocked asks for a confirmation, and starts the watch if necessary.
func (k *Cache) askLocked() {
	p := &k.proof
	if p.confirm == nil {
		k.watchLocked()
	}
	if p.asked <= p.number {
		p.askedAt = backend.Of(k.client).Clock().Now()
	}
	p.asked = p.confirm()
}

// watchLocked starts the watch. One goroutine handles events and confirmations in their order, so the entries have seen all events
// that a confirmation covers.
func (k *Cache) watchLocked() {
	watch := backend.Of(k.client).Watch(k.client, k.prefix)
	k.proof.confirm = watch.Confirm
	k.running.Go(func() {
		defer watch.Stop()
		for running := true; running; {
			event, confirmed, err := watch.Next(k.life)
			k.mu.Lock()
			switch {
			case errors.Is(err, client.ReasonCompacted):
				k.dropAllLocked()
			case err != nil:
				k.watchEndedLocked(err)
				running = false
			case confirmed != nil:
				k.confirmedLocked(confirmed.Number, confirmed.Sent, confirmed.ACLVersion)
			case event.Path != "":
				k.supersedeLocked(key{path: event.Path}, positions{event.Position})
			}
			k.mu.Unlock()
		}
	})
}

// confirmedLocked extends the use of the entries. The response may have been on its way for any time, so only the request counts.
func (k *Cache) confirmedLocked(number uint64, sent validity.Reading, aclVersion uint64) {
	p := &k.proof
	if aclVersion != p.aclVersion { // locks have appeared or vanished without events
		k.dropAllLocked()
	}
	p.number, p.aclVersion = number, aclVersion
	p.span = validity.Since(sent, validity.HoldLength(k.bound))
	p.notify()
}

func (k *Cache) watchEndedLocked(why error) {
	k.dropAllLocked()
	k.proof = proof{failure: why, failedAt: backend.Of(k.client).Clock().Now(), ended: k.proof.ended + 1, changed: k.proof.changed}
	if errors.Is(why, client.ReasonMoving) {
		k.proof.failure = nil // the next watch can begin at once
	}
	k.proof.notify()
}
