// Package accept implements the Accept loop shared by the transport listeners.
package accept

import (
	"context"
	"fmt"

	"lockstep/transport"
)

// NextConn returns the next live connection from ready. It returns transport.ErrClosed once open is canceled.
func NextConn[C transport.Conn](ctx, open context.Context, l transport.Listener, ready <-chan C) (transport.Conn, error) {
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
	return nil, fmt.Errorf("%w: listener on %s", transport.ErrClosed, l.Addr())
}
