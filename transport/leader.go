package transport

import (
	"context"
	"sync/atomic"
)

// LeaderRequest asks a node that follows another one to refuse a Dial with ErrBusy, before either side pays for the handshake. It is
// optional: QUIC and older nodes ignore it. The refusal is not authenticated, so the dialer must try again without the request if it
// finds no leader.
type LeaderRequest struct {
	// Delivered is set when the node's machine has accepted a socket for the request. If the Dial then takes long, that node is
	// probably a busy leader.
	Delivered atomic.Bool
}

type requestKey struct{}

// WithLeaderRequest returns the context for a Dial with that request. Nil means no request.
func WithLeaderRequest(ctx context.Context, w *LeaderRequest) context.Context {
	return context.WithValue(ctx, requestKey{}, w)
}

// LeaderRequestOf returns the request of a Dial, or nil.
func LeaderRequestOf(ctx context.Context) *LeaderRequest {
	w, _ := ctx.Value(requestKey{}).(*LeaderRequest)
	return w
}
