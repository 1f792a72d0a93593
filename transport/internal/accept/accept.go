// Package accept hands the connections of a listener to its callers.
package accept

import (
	"context"
	"fmt"

	"lockstep/transport"
)

// Next implements Accept for the listener l, which is closed when open ends. It skips connections that have ended meanwhile.
func Next[C transport.Conn](ctx, open context.Context, l transport.Listener, ready <-chan C) (transport.Conn, error) {
	for open.Err() == nil {
		select {
		case c := <-ready:
			if c.Context().Err() == nil {
				return c, nil
			}
		case <-open.Done():
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return nil, fmt.Errorf("%w: listener of %s", transport.ErrClosed, l.Addr())
}
