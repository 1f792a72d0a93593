package client

import (
	"fmt"
	"runtime"
	"strings"
	"time"
	"weak"
)

// This file detects grants that the application has dropped without releasing them. The application gets
// its own *Grant, which the session references only weakly.

// collectionDelay lets all grants of a loss share one forced garbage collection, and limits a session
// to two of them per second.
const collectionDelay = 500 * time.Millisecond

// newApplicationHandle returns the handle for the caller of Acquire, and records where that caller is.
func (g *Grant) newApplicationHandle() *Grant {
	if !g.canTrack() {
		return g
	}
	const maxFrames = 12
	callers := make([]uintptr, maxFrames)
	callers = callers[:runtime.Callers(1, callers)]
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	g.acquireCallers = callers
	return g.applicationHandleLocked()
}

// canTrack reports whether the client looks for the application's references to the grant.
func (g *Grant) canTrack() bool {
	return !g.releasedByDo && g.session.cluster.deps.WarningLogger != nil
}

// applicationHandleLocked returns the application's handle, or a new one if it has none. Every
// *Grant that leaves the package must come from here, or its lock could be released while it is in use.
func (g *Grant) applicationHandleLocked() *Grant {
	if !g.canTrack() {
		return g
	}
	if handle := g.applicationHandle.Value(); handle != nil {
		return handle
	}
	handle := &Grant{grantHandleState: g.grantHandleState}
	handle.original = handle
	g.applicationHandle = weak.Make(handle)
	runtime.AddCleanup(handle, (*Grant).onHandleCollected, g)
	return handle
}

func (g *Grant) isTrackedLocked() bool { return g.applicationHandle != weak.Pointer[Grant]{} }

// isDroppedLocked reports whether the application can no longer call Release.
func (g *Grant) isDroppedLocked() bool {
	return g.isTrackedLocked() && g.applicationHandle.Value() == nil
}

// onHandleCollected queues a lost grant for release if its stop margin has ended. A valid grant stays held,
// because the work that it protects may still be running. Cleanups run outside any synctest bubble, so
// this must not touch the session's timers or channels.
func (g *Grant) onHandleCollected() {
	s, h := g.session, g.grantRecord
	s.mu.Lock()
	isDropped := !g.isDetached && g.isDroppedLocked()
	if isDropped && h.hasStopMarginEnded {
		s.grants.collected = append(s.grants.collected, h)
	}
	isLeaked := isDropped && h.endCause == nil && g.yieldConfig.callback == nil // a yield function still receives the grant
	callers := g.acquireCallers
	g.acquireCallers = nil // Session.Grants may create another handle
	s.mu.Unlock()
	if isLeaked && callers != nil {
		s.cluster.warn("lockstep: a grant was dropped without Release; the lock stays held until its session ends",
			"path", g.Path(), "acquired_at", callSite(callers))
	}
}

// giveUpCollectedGrantsLocked releases the grants that onHandleCollected has queued.
func (s *Session) giveUpCollectedGrantsLocked() {
	for _, h := range s.grants.collected {
		h.giveUpUnusedHandlesLocked()
	}
	s.grants.collected = nil
}

// scheduleCollectionLocked forces a garbage collection to find out whether a lost grant was dropped. An
// idle process would otherwise keep the lock for minutes.
func (s *Session) scheduleCollectionLocked(h *grantRecord) {
	s.grants.awaitingCollection = append(s.grants.awaitingCollection, h)
	if len(s.grants.awaitingCollection) == 1 {
		s.cluster.clock().AfterFunc(collectionDelay, s.collectLostGrants)
	}
}

func (s *Session) collectLostGrants() {
	s.mu.Lock()
	lost := s.grants.awaitingCollection
	s.grants.awaitingCollection = nil
	s.mu.Unlock()
	runtime.GC()
	for _, h := range lost {
		s.mu.Lock()
		h.giveUpUnusedHandlesLocked() // cleanups may not have run yet
		s.mu.Unlock()
		h.warnIfKept()
	}
}

// callSite returns the file and line of the first caller outside this package and its subpackages.
func callSite(callers []uintptr) string {
	for frames := runtime.CallersFrames(callers); ; {
		f, more := frames.Next()
		if !more || !strings.HasPrefix(f.Function, "lockstep/client.") && !strings.HasPrefix(f.Function, "lockstep/client/") {
			return fmt.Sprintf("%s:%d", f.File, f.Line)
		}
	}
}
