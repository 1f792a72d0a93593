package cache

import (
	"context"
	"errors"
	"time"

	"lockstep/client"
	"lockstep/client/validity"
	"lockstep/internal/clientapi"
)

// patience is how long a reader waits for a confirmation or lease before bypassing the cache. It is
// also the retry delay after a failure.
const patience = time.Second

// proof tracks how recently the watch was confirmed to be up to date. It is guarded by Cache.mu.
type proof struct {
	// confirm asks the server to confirm that the watch is up to date, and returns the request's
	// sequence number. It is nil if no watch is running.
	confirm func() uint64
	// asked is the sequence number of the last confirmation requested. askedAt is when the cache started
	// waiting for a confirmation.
	asked   uint64
	askedAt time.Time
	// number is the sequence number of the last confirmation received, or 0. span is the period during
	// which that confirmation allows entries to be served.
	number     uint64
	span       validity.Span
	aclVersion uint64
	// failure is the error that ended the last watch, and failedAt is when it occurred. failure is nil
	// if the watch ended because its range moved.
	failure  error
	failedAt time.Time
	// ended counts terminated watches. Confirmation numbers are not comparable across watches.
	ended uint64
	// changed is closed and replaced after each confirmation and failure.
	changed chan struct{}
}

func (p *proof) notify() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// Sync blocks until the cache reflects every write acknowledged before the call. It makes one request
// and keeps unchanged entries.
func (k *Cache) Sync(ctx context.Context) error {
	const op = "sync cache"
	api := clientapi.Of(k.client)
	if err := api.CheckBreaker(ctx, op, k.prefix); err != nil {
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

// awaitProofLocked reports whether the entries are fresh enough to serve. It renews the confirmation
// before it expires, and waits briefly if it already has.
func (k *Cache) awaitProofLocked(ctx context.Context) bool {
	p, api := &k.proof, clientapi.Of(k.client)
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

// askLocked requests a confirmation, starting the watch if necessary.
func (k *Cache) askLocked() {
	p := &k.proof
	if p.confirm == nil {
		k.watchLocked()
	}
	if p.asked <= p.number {
		p.askedAt = clientapi.Of(k.client).Clock().Now()
	}
	p.asked = p.confirm()
}

// watchLocked starts the watch. A single goroutine handles events and confirmations in order, so a
// confirmation never takes effect before the events that precede it.
func (k *Cache) watchLocked() {
	watch := clientapi.Of(k.client).Watch(k.client, k.prefix)
	k.proof.confirm = watch.RequestConfirm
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
				k.confirmedLocked(confirmed.Sequence, confirmed.SentAt, confirmed.ACLVersion)
			case event.Path != "":
				k.supersedeLocked(key{path: event.Path}, positions{event.Position})
			}
			k.mu.Unlock()
		}
	})
}

// confirmedLocked extends the entries' validity. It measures from when the request was sent, because
// the response could have been delayed.
func (k *Cache) confirmedLocked(number uint64, sent validity.Reading, aclVersion uint64) {
	p := &k.proof
	if aclVersion != p.aclVersion { // an ACL change can show or hide locks without events
		k.dropAllLocked()
	}
	p.number, p.aclVersion = number, aclVersion
	p.span = validity.Since(sent, validity.HoldLength(k.bound))
	p.notify()
}

func (k *Cache) watchEndedLocked(why error) {
	k.dropAllLocked()
	k.proof = proof{failure: why, failedAt: clientapi.Of(k.client).Clock().Now(), ended: k.proof.ended + 1, changed: k.proof.changed}
	if errors.Is(why, client.ReasonMoving) {
		k.proof.failure = nil // restart the watch immediately
	}
	k.proof.notify()
}
