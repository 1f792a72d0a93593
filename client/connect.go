package client

import (
	"context"
	"fmt"

	"lockstep/transport"
)

// dialResult is the result of one dial of a round.
type dialResult struct {
	conn *conn
	err  error
}

// connect dials the candidates one after the other: the next dial starts when one has failed, or after hedgeDelay. It
// returns the first connection that receives a Welcome. If that names another node as the leader, the link moves there later.
func (l *link) connect(ctx context.Context, avoid string) (*conn, error) {
	if l.nearest {
		return l.connectNearest(ctx, avoid, "" /* current */)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	addresses := l.cluster.candidates(avoid)
	results := make(chan dialResult, len(addresses))
	hedge := l.cluster.mono().NewTicker(hedgeDelay)
	defer hedge.Stop()
	var errs []error
	for running := 0; len(addresses)+running > 0; {
		if len(addresses) > 0 {
			address := addresses[0]
			addresses = addresses[1:]
			running++
			go func() {
				c, err := l.openConn(ctx, address)
				results <- dialResult{c, err}
			}()
		}
		select {
		case <-hedge.Chan():
		case r := <-results:
			running--
			if r.err == nil {
				go closeLate(results, running)
				return r.conn, nil
			}
			errs = append(errs, r.err)
		}
	}
	return nil, &roundError{errs: errs}
}

// closeLate closes the connections that lost the race.
func closeLate(results <-chan dialResult, running int) {
	for range running {
		if late := <-results; late.conn != nil {
			late.conn.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
		}
	}
}
