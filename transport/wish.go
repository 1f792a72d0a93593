package transport

import (
	"context"
	"sync/atomic"
)

// LeaderWish asks a node that follows another one to refuse a Dial with ErrBusy, before either side pays for the handshake. It is
// only a wish: QUIC and older nodes ignore it. The refusal is not authenticated, so the dialer must try again without the wish if it
// finds no leader.
type LeaderWish struct {
	// Delivered is set when the node's machine has accepted a socket for the wish. If the Dial then takes long, that node is
	// probably a busy leader.
	Delivered atomic.Bool
}

type wishKey struct{}

// WithLeaderWish returns the context for a Dial with that wish. Nil means no wish.
func WithLeaderWish(ctx context.Context, w *LeaderWish) context.Context {
	return context.WithValue(ctx, wishKey{}, w)
}

// LeaderWishOf returns the wish of a Dial, or nil.
func LeaderWishOf(ctx context.Context) *LeaderWish {
	w, _ := ctx.Value(wishKey{}).(*LeaderWish)
	return w
}
