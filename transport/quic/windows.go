package quic

import (
	"context"
	"sync"

	"lockstep/internal/ratelimit"
	"lockstep/transport"
)

const (
	// firstWindows is the budget for the initial windows of accepted connections. The more connections there are,
	// the smaller the next window is.
	firstWindows = 16 << 20
	// minWindow is the smallest of these windows.
	minWindow = 16 << 10
	// streamsInWindow is how many new streams that nobody reads use up the window of an accepted connection. A small window
	// holds fewer, because a request should not need several round trips.
	streamsInWindow = 16
	// maxGrowth is how many bytes the windows of one principal's connections may grow while no other principal's
	// have grown. Those of all principals together may grow by twice as much.
	maxGrowth = 128 << 20
)

// windows bounds the data that clients send and the process does not read. Without a bound, a client could fill
// the memory with streams that are not read yet. The windows of nodes may grow without a bound, because a node
// reads what other nodes send. But who has dialed is known only after a connection has its first window.
type windows struct {
	mu   sync.Mutex
	open int
	// Tally counts by how much the windows of each principal have grown.
	ratelimit.Tally[string]
}

// window is the window of an accepted connection. Its fields are guarded by windows.mu.
type window struct {
	// principal is empty until the peer is accepted.
	principal   string
	node, ended bool
	grown       int64
}

// windowKey is the key of the window in the context of an accepted connection.
type windowKey struct{}

// first returns the window of the next connection, which is at most limit.
func (s *windows) first(limit int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(minWindow, min(limit, firstWindows/(s.open+1)))
}

// begin returns the context of a new connection with a window that does not grow yet.
func (s *windows) begin(ctx context.Context) context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open++
	w := &window{}
	context.AfterFunc(ctx, func() { s.end(w) })
	return context.WithValue(ctx, windowKey{}, w)
}

// accept lets the window of a connection grow.
func (s *windows) accept(ctx context.Context, peer transport.Peer) {
	if w, ok := ctx.Value(windowKey{}).(*window); ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		w.principal, w.node = peer.Principal, peer.Node != ""
	}
}

// grow reports whether the window of a connection may grow by change bytes.
func (s *windows) grow(ctx context.Context, change int64) bool {
	w, ok := ctx.Value(windowKey{}).(*window)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !ok || w.principal == "" || w.ended:
		return false
	case w.node:
		return true
	case !s.Fits(w.principal, change, maxGrowth):
		return false
	}
	w.grown += change
	s.Add(w.principal, change)
	return true
}

func (s *windows) end(w *window) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open--
	w.ended = true
	s.Add(w.principal, -w.grown)
}
