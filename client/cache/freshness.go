package cache

import (
	"context"
	"errors"
	"time"

	"lockstep/client"
	"lockstep/client/validity"
	"lockstep/internal/clientapi"
)

// bypassTimeout is how long a reader waits for a confirmation or lease before bypassing the cache. It is
// also the retry delay after a failure.
const bypassTimeout = time.Second

// watchFreshness tracks how recently the watch was confirmed to be up to date. It is guarded by Cache.mu.
type watchFreshness struct {
	// requestConfirm asks the server to confirm that the watch is up to date, and returns the request's
	// sequence number. It is nil if no watch is running.
	requestConfirm func() uint64
	// requestedSeq is the sequence number of the last confirmation requested. requestedAt is when the
	// cache started waiting for a confirmation.
	requestedSeq uint64
	requestedAt  time.Time
	// confirmedSeq is the sequence number of the last confirmation received, or 0. validSpan is the
	// period during which that confirmation allows entries to be served.
	confirmedSeq uint64
	validSpan    validity.Span
	aclVersion   uint64
	// watchErr is the error that ended the last watch, and failedAt is when it occurred. watchErr is
	// nil if the watch ended because its range moved.
	watchErr error
	failedAt time.Time
	// endedWatchCount counts terminated watches. Confirmation numbers are not comparable across watches.
	endedWatchCount uint64
	// changedCh is closed and replaced after each confirmation and failure.
	changedCh chan struct{}
}

func (p *watchFreshness) notifyChanged() {
	close(p.changedCh)
	p.changedCh = make(chan struct{})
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
	for p := &k.freshness; k.ctx.Err() == nil; {
		k.requestConfirmLocked()
		for sequence, ended := p.requestedSeq, p.endedWatchCount; p.endedWatchCount == ended; {
			if p.confirmedSeq >= sequence {
				return nil
			}
			if !k.waitLocked(ctx, p.changedCh, timeout) {
				return newNoResponseError(ctx, op, k.prefix)
			}
		}
		if p.watchErr != nil {
			return p.watchErr
		}
	}
	return context.Cause(k.ctx)
}

// awaitFreshLocked reports whether the entries are fresh enough to serve. It renews the confirmation
// before it expires, and waits briefly if it already has.
func (k *Cache) awaitFreshLocked(ctx context.Context) bool {
	p, api := &k.freshness, clientapi.Of(k.client)
	now := api.ReadClocks()
	if k.ctx.Err() != nil || p.requestConfirm == nil && p.watchErr != nil && now.Mono.Sub(p.failedAt) < bypassTimeout {
		return false
	}
	remaining := p.validSpan.Remaining(now)
	if remaining < k.maxStaleness/2 && p.requestedSeq <= p.confirmedSeq {
		k.requestConfirmLocked()
	}
	if wait := bypassTimeout - now.Mono.Sub(p.requestedAt); remaining == 0 && wait > 0 {
		k.waitLocked(ctx, p.changedCh, api.Clock().After(wait))
		remaining = p.validSpan.Remaining(api.ReadClocks())
	}
	return remaining > 0
}

// requestConfirmLocked requests a confirmation, starting the watch if necessary.
func (k *Cache) requestConfirmLocked() {
	p := &k.freshness
	if p.requestConfirm == nil {
		k.startWatchLocked()
	}
	if p.requestedSeq <= p.confirmedSeq {
		p.requestedAt = clientapi.Of(k.client).Clock().Now()
	}
	p.requestedSeq = p.requestConfirm()
}

// startWatchLocked starts the watch. A single goroutine handles events and confirmations in order, so a
// confirmation never takes effect before the events that precede it.
func (k *Cache) startWatchLocked() {
	watch := clientapi.Of(k.client).Watch(k.client, k.prefix)
	k.freshness.requestConfirm = watch.RequestConfirm
	k.goroutines.Go(func() {
		defer watch.Stop()
		for running := true; running; {
			event, confirmed, err := watch.Next(k.ctx)
			k.mu.Lock()
			switch {
			case errors.Is(err, client.ReasonCompacted):
				k.invalidateAllLocked()
			case err != nil:
				k.handleWatchEndLocked(err)
				running = false
			case confirmed != nil:
				k.handleConfirmLocked(confirmed.Sequence, confirmed.SentAt, confirmed.ACLVersion)
			case event.Path != "":
				k.invalidateOverlapsLocked(entryKey{path: event.Path}, clusterPositions{event.Position})
			}
			k.mu.Unlock()
		}
	})
}

// handleConfirmLocked extends the entries' validity. It measures from when the request was sent, because
// the response could have been delayed.
func (k *Cache) handleConfirmLocked(sequence uint64, sent validity.ClockReading, aclVersion uint64) {
	p := &k.freshness
	if aclVersion != p.aclVersion { // an ACL change can show or hide locks without events
		k.invalidateAllLocked()
	}
	p.confirmedSeq, p.aclVersion = sequence, aclVersion
	p.validSpan = validity.NewSpan(sent, validity.HoldLength(k.maxStaleness))
	p.notifyChanged()
}

func (k *Cache) handleWatchEndLocked(cause error) {
	k.invalidateAllLocked()
	k.freshness = watchFreshness{watchErr: cause, failedAt: clientapi.Of(k.client).Clock().Now(), endedWatchCount: k.freshness.endedWatchCount + 1, changedCh: k.freshness.changedCh}
	if errors.Is(cause, client.ReasonMoving) {
		k.freshness.watchErr = nil // restart the watch immediately
	}
	k.freshness.notifyChanged()
}
