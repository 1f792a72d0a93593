package cache

import (
	"context"
	"errors"
	"time"

	"lockstep/client"
	"lockstep/client/validity"
	"lockstep/internal/clientapi"
)

// cacheBypassTimeout is how long a reader waits for a confirmation or lease before bypassing the cache. It is
// also the retry delay after a failure.
const cacheBypassTimeout = time.Second

// watchFreshness tracks how recently the watch was confirmed to be up to date. It is guarded by Cache.mu.
type watchFreshness struct {
	// requestProgress asks the server to confirm that the watch is up to date, and returns the request's
	// sequence number. It is nil if no watch is running.
	requestProgress func() uint64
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

func (f *watchFreshness) notifyChanged() {
	close(f.changedCh)
	f.changedCh = make(chan struct{})
}

// Sync blocks until the cache reflects every write acknowledged before the call. It makes one request
// and keeps unchanged entries.
func (c *Cache) Sync(ctx context.Context) error {
	const op = "sync cache"
	api := clientapi.Of(c.client)
	if err := api.CheckBreaker(ctx, op, c.prefix); err != nil {
		return err
	}
	var timeout <-chan time.Time
	if d := api.RequestTimeout(); d > 0 {
		timeout = api.Clock().After(d)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for p := &c.freshness; c.ctx.Err() == nil; {
		c.requestWatchProgressLocked()
		for sequence, ended := p.requestedSeq, p.endedWatchCount; p.endedWatchCount == ended; {
			if p.confirmedSeq >= sequence {
				return nil
			}
			if !c.waitLocked(ctx, p.changedCh, timeout) {
				return newNoResponseError(ctx, op, c.prefix)
			}
		}
		if p.watchErr != nil {
			return p.watchErr
		}
	}
	return context.Cause(c.ctx)
}

// awaitFreshLocked reports whether the entries are fresh enough to serve. It renews the confirmation
// before it expires, and waits briefly if it already has.
func (c *Cache) awaitFreshLocked(ctx context.Context) bool {
	p, api := &c.freshness, clientapi.Of(c.client)
	now := api.ReadClocks()
	if c.ctx.Err() != nil || p.requestProgress == nil && p.watchErr != nil && now.Mono.Sub(p.failedAt) < cacheBypassTimeout {
		return false
	}
	remaining := p.validSpan.Remaining(now)
	if remaining < c.maxStaleness/2 && p.requestedSeq <= p.confirmedSeq {
		c.requestWatchProgressLocked()
	}
	if wait := cacheBypassTimeout - now.Mono.Sub(p.requestedAt); remaining == 0 && wait > 0 {
		c.waitLocked(ctx, p.changedCh, api.Clock().After(wait))
		remaining = p.validSpan.Remaining(api.ReadClocks())
	}
	return remaining > 0
}

// requestWatchProgressLocked requests a confirmation, starting the watch if necessary.
func (c *Cache) requestWatchProgressLocked() {
	p := &c.freshness
	if p.requestProgress == nil {
		c.startWatchLocked()
	}
	if p.requestedSeq <= p.confirmedSeq {
		p.requestedAt = clientapi.Of(c.client).Clock().Now()
	}
	p.requestedSeq = p.requestProgress()
}

// startWatchLocked starts the watch. A single goroutine handles events and confirmations in order, so a
// confirmation never takes effect before the events that precede it.
func (c *Cache) startWatchLocked() {
	watch := clientapi.Of(c.client).Watch(c.client, c.prefix)
	c.freshness.requestProgress = watch.RequestProgress
	c.goroutines.Go(func() {
		defer watch.Stop()
		for running := true; running; {
			event, confirmed, err := watch.Next(c.ctx)
			c.mu.Lock()
			switch {
			case errors.Is(err, client.ReasonCompacted):
				c.invalidateAllLocked()
			case err != nil:
				c.handleWatchEndLocked(err)
				running = false
			case confirmed != nil:
				c.handleWatchProgressLocked(confirmed.Sequence, confirmed.SentAt, confirmed.ACLVersion)
			case event.Path != "":
				c.invalidateOverlapsLocked(entryKey{path: event.Path}, clusterPositions{event.Position})
			}
			c.mu.Unlock()
		}
	})
}

// handleWatchProgressLocked extends the entries' validity. It measures from when the request was sent, because
// the response could have been delayed.
func (c *Cache) handleWatchProgressLocked(sequence uint64, sent validity.ClockReading, aclVersion uint64) {
	p := &c.freshness
	if aclVersion != p.aclVersion { // an ACL change can show or hide locks without events
		c.invalidateAllLocked()
	}
	p.confirmedSeq, p.aclVersion = sequence, aclVersion
	p.validSpan = validity.NewSpan(sent, validity.HoldLength(c.maxStaleness))
	p.notifyChanged()
}

func (c *Cache) handleWatchEndLocked(cause error) {
	c.invalidateAllLocked()
	c.freshness = watchFreshness{
		watchErr: cause, failedAt: clientapi.Of(c.client).Clock().Now(), endedWatchCount: c.freshness.endedWatchCount + 1,
		changedCh: c.freshness.changedCh,
	}
	if errors.Is(cause, client.ReasonMoving) {
		c.freshness.watchErr = nil // restart the watch immediately
	}
	c.freshness.notifyChanged()
}
