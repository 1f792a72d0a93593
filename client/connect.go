package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/transport"
)

// leaderPatience is how long a new client waits for a node that seems to be a busy leader, before it makes do with a follower. When
// many clients start at once, handshakes with followers would only add to the work. But the node may also be frozen.
const leaderPatience = 5 * hedgeDelay

// attempt is one dial of a round.
type attempt struct {
	address string
	// request is nil if any node will do.
	request *transport.LeaderRequest
	conn    *conn
	err     error
}

// connect tries all candidates, each one a little after the previous one. It returns the first
// connection that receives a Welcome.
func (l *link) connect(ctx context.Context, avoid string) (*conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	mono, next := l.client.mono(), l.client.attempts(avoid)
	results, began := make(chan *attempt, len(next)), mono.Now()
	hedge := mono.NewTicker(hedgeDelay)
	defer hedge.Stop()
	var running []*attempt
	var errs []error
	for len(next)+len(running) > 0 {
		if len(next) > 0 && (next[0].request != nil || !awaitsLeader(running, mono.Since(began))) {
			a := next[0]
			next, running = next[1:], append(running, a)
			go func() {
				a.conn, a.err = l.openConn(transport.WithLeaderRequest(ctx, a.request), a.address)
				results <- a
			}()
		}
		select {
		case <-hedge.Chan():
		case a := <-results:
			running = slices.DeleteFunc(running, func(other *attempt) bool { return other == a })
			switch {
			case a.err == nil:
				go closeLate(results, len(running))
				return a.conn, nil
			case a.delivered() && errors.Is(a.err, transport.ErrBusy): // it may relay to a leader that this client cannot reach
				next = append(next, &attempt{address: a.address})
			default:
				errs = append(errs, a.err)
			}
		}
	}
	l.client.failed.Store(true)
	return nil, &roundError{errs: errs}
}

// attempts returns an attempt for each candidate. A client that has not met any node asks for the leader, which saves it the
// handshake with a follower. Later it is told who leads, and during an election any node serves it best.
// It asks only in its first round: a dead address of a name can hide that a follower at another one has refused.
func (c *Client) attempts(avoid string) []*attempt {
	candidates := c.candidates(avoid)
	asks := c.Epoch() == 0 && !c.failed.Load() && len(candidates) > 1 && !c.cfg.PreferEndpoints
	all := make([]*attempt, len(candidates))
	for i, address := range candidates {
		all[i] = &attempt{address: address}
		if asks {
			all[i].request = new(transport.LeaderRequest)
		}
	}
	return all
}

func (a *attempt) delivered() bool { return a.request != nil && a.request.Delivered.Load() }

func awaitsLeader(running []*attempt, waited time.Duration) bool {
	return waited < leaderPatience && slices.ContainsFunc(running, (*attempt).delivered)
}

// closeLate closes the connections that lost the race.
func closeLate(results <-chan *attempt, running int) {
	for range running {
		if late := <-results; late.conn != nil {
			late.conn.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
		}
	}
}
