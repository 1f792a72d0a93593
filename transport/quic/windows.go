package quic

import (
	"context"
	"sync"

	"lockstep/internal/ratelimit"
	"lockstep/transport"
)

const (
	// initialWindowBudget determines the initial receive window of a new connection, which is this many bytes
	// divided by the number of incoming connections.
	initialWindowBudget = 16 << 20
	// minInitialWindow is the minimum initial receive window for a connection, in bytes.
	minInitialWindow = 16 << 10
	// connToStreamWindowRatio is the ratio of the initial connection window to the initial stream window. Small
	// windows use a lower ratio, so that a request still fits in one round trip.
	connToStreamWindowRatio = 16
	// maxWindowGrowth limits a single principal's total window growth, in bytes. The total across principals
	// is twice that.
	maxWindowGrowth = 128 << 20
)

// windowLimiter limits receive windows so that clients cannot exhaust memory with unread data.
// Nodes are exempt from the growth limit. They still start with a small window, because it is
// chosen before the peer is authenticated.
type windowLimiter struct {
	mu            sync.Mutex
	openConnCount int
	// UsageCounter tracks window growth per principal.
	ratelimit.UsageCounter[string]
}

// connWindowState tracks the growth of an incoming connection's receive window. Its fields are guarded
// by windowLimiter.mu.
type connWindowState struct {
	// principal is empty until the peer has authenticated.
	principal      string
	isNode, closed bool
	grownBytes     int64
}

// windowContextKey is the context key for an incoming connection's *connWindowState.
type windowContextKey struct{}

// initialWindow returns the initial window for the next connection, up to limit.
func (l *windowLimiter) initialWindow(limit int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(minInitialWindow, min(limit, initialWindowBudget/(l.openConnCount+1)))
}

// registerConn attaches a window to a new connection's context. It cannot grow until markAuthenticated.
func (l *windowLimiter) registerConn(ctx context.Context) context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.openConnCount++
	w := &connWindowState{}
	context.AfterFunc(ctx, func() { l.releaseWindow(w) })
	return context.WithValue(ctx, windowContextKey{}, w)
}

// markAuthenticated allows an authenticated connection's window to grow.
func (l *windowLimiter) markAuthenticated(ctx context.Context, peer transport.Peer) {
	if w, ok := ctx.Value(windowContextKey{}).(*connWindowState); ok {
		l.mu.Lock()
		defer l.mu.Unlock()
		w.principal, w.isNode = peer.Principal, peer.Node != ""
	}
}

// tryGrow reports whether a connection's receive window may grow by the given number of bytes. If so, it
// charges a client's increase to its principal.
func (l *windowLimiter) tryGrow(ctx context.Context, change int64) bool {
	w, ok := ctx.Value(windowContextKey{}).(*connWindowState)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !ok || w.principal == "" || w.closed:
		return false
	case w.isNode:
		return true
	case !l.HasCapacityFor(w.principal, change, maxWindowGrowth):
		return false
	}
	w.grownBytes += change
	l.Add(w.principal, change)
	return true
}

func (l *windowLimiter) releaseWindow(w *connWindowState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.openConnCount--
	w.closed = true
	l.Add(w.principal, -w.grownBytes)
}
