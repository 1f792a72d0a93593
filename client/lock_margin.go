package client

import (
	"errors"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"
)

// This file decides what happens to a grant that is still unreleased one stop margin after its loss.

// armStopMarginTimerLocked starts the stop margin of an invalid grant, unless it has already started.
func (h *grantRecord) armStopMarginTimerLocked(margin time.Duration) {
	s := h.session
	if len(h.handles) == 0 || h.stopMarginTimer != nil || errors.Is(s.endCause, ReasonClosed) {
		return
	}
	if !h.revoked {
		margin += h.handles[0].lock.options.lockDelay // the server applies no lock delay after a release
	}
	var timer clockwork.Timer
	timer = s.cluster.clock().AfterFunc(margin, func() {
		s.mu.Lock()
		isDue := h.stopMarginTimer == timer && h.endStopMarginLocked()
		s.mu.Unlock()
		if isDue {
			h.warnIfKept()
		}
	})
	h.stopMarginTimer = timer
}

// resetStopMarginLocked cancels the stop margin, so that it can start again.
func (h *grantRecord) resetStopMarginLocked() {
	if h.stopMarginTimer != nil {
		h.stopMarginTimer.Stop()
	}
	h.stopMarginTimer, h.hasStopMarginEnded = nil, false
}

// endStopMarginLocked gives up what the application no longer needs. It returns false if a garbage
// collection must first show whether the application still has the remaining grants.
func (h *grantRecord) endStopMarginLocked() (isSettled bool) {
	h.hasStopMarginEnded = true
	h.giveUpUnusedHandlesLocked()
	if slices.ContainsFunc(h.handles, (*Grant).isTrackedLocked) {
		h.session.scheduleCollectionLocked(h)
		return false
	}
	return true
}

// giveUpUnusedHandlesLocked gives up the acquisitions of a lost grant that no longer have to be kept.
// The application may be working under any other, so only Release ends those.
func (h *grantRecord) giveUpUnusedHandlesLocked() {
	if !h.hasStopMarginEnded {
		return
	}
	s := h.session
	for _, g := range slices.Clone(h.handles) {
		switch {
		case g.releasedByDo: // Do releases it
		case h.isOnServerLocked() && !s.hasCloseMarginEnded && !g.isDroppedLocked():
		case (h.endsOnJeopardy || s.isEnding) && h.needsReleaseLocked() && !g.lock.options.persistent:
			g.releaseLocked(nil)
		default: // the server is ending the grant, or it is persistent and must remain held
			g.detachLocked()
		}
	}
}

// isOnServerLocked reports whether the server may still have the grant.
func (h *grantRecord) isOnServerLocked() bool {
	return h.session.endCause == nil && h.session.grants.has(h)
}

// warnIfKept logs, once per grant, that a lost lock is blocking other clients.
func (h *grantRecord) warnIfKept() {
	s := h.session
	s.mu.Lock()
	shouldWarn := len(h.handles) > 0 && h.isOnServerLocked() && !h.hasWarnedOfKeptLock
	h.hasWarnedOfKeptLock = h.hasWarnedOfKeptLock || shouldWarn
	cause, isInDo := h.checkValidLocked(s.cluster.readClocks()), slices.ContainsFunc(h.handles, (*Grant).isReleasedByDo)
	s.mu.Unlock()
	switch {
	case shouldWarn && isInDo:
		s.cluster.warn("lockstep: a lost lock is still held because its Do function has not returned", "path", h.path, "cause", cause)
	case shouldWarn:
		s.cluster.warn("lockstep: a lost lock is still held because its grant has not been released", "path", h.path, "cause", cause)
	}
}
