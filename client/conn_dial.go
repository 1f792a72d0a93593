package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
	"lockstep/transport"
)

const (
	// minSeekBackoff and maxSeekBackoff limit the delay between attempts to replace a working connection
	// with a better one.
	minSeekBackoff = 250 * time.Millisecond
	maxSeekBackoff = 10 * time.Second
)

// dialRound is the result of a dial round in which every node failed.
type dialRound struct {
	err error
	// fatal is set if every node rejected the client with a permanent error.
	fatal bool
}

// roundError collects the errors from a failed dial round.
type roundError struct{ errs []error }

// Error joins the errors into one line, grouping the unresponsive nodes together.
func (e *roundError) Error() string {
	var silent, texts []string
	for _, err := range e.errs {
		if mute := new(silentError); errors.As(err, &mute) {
			silent = append(silent, mute.address)
		} else {
			texts = append(texts, err.Error())
		}
	}
	if len(silent) > 0 {
		texts = append(texts, "no response from "+strings.Join(silent, ", "))
	}
	return strings.Join(texts, "; ")
}

// silentError is returned when an address does not respond.
type silentError struct {
	address string
	cause   error
}

// Error implements error.
func (e *silentError) Error() string { return "no response from " + e.address }

// Unwrap returns the underlying network error.
func (e *silentError) Unwrap() error { return e.cause }

// Unwrap returns the individual errors.
func (e *roundError) Unwrap() []error { return e.errs }

func (e *roundError) fatal() bool {
	for _, err := range e.errs {
		if !permanent(err) {
			return false
		}
	}
	return true
}

// unreachable records a failed dial round.
func (l *link) unreachable(err error) {
	if l.ctx.Err() != nil {
		return
	}
	l.cluster.log.Warn("failed to connect to any node", "link", l.index, "reason", err)
	l.cluster.reloadEndpoints()
	l.mu.Lock()
	l.why = err
	l.noteRoundLocked(err)
	l.mu.Unlock()
	round := dialRound{err: err}
	var all *roundError
	if errors.As(err, &all) && all.fatal() {
		round.fatal = true
	}
	select {
	case l.failures <- round:
	default:
	}
}

// searchGoal describes the better connection to look for.
type searchGoal struct {
	// leader is the leader's address, if known.
	leader string
	// nearer selects a node with significantly lower latency or load than the current node.
	nearer bool
	// informed selects any node that reports a leader other than the current node.
	informed bool
	// silent is set if the current node is unresponsive. Any other node is acceptable, but the search is
	// abandoned if the current node responds first. A ping response counts only if pinged is set. heard
	// is when the current node last responded.
	silent, pinged bool
	heard          time.Time
	// why is the problem with the current connection, or nil.
	why error
}

// answeredLocked reports whether the unresponsive node that triggered the search has since responded.
func (g searchGoal) answeredLocked(n *conn) bool {
	return g.silent && (n.heard.After(g.heard) || g.pinged && !n.detector.pinging())
}

// followLeader tries to switch to the leader, unless n is already connected to it or the client
// prefers its endpoints or the nearest node.
func (l *link) followLeader(n *conn, leader *lockstepv1.Member) {
	if !l.cluster.mayDial(leader.GetAddress()) || leader.GetNode() == n.node() || l.cluster.cfg.PreferEndpoints || l.nearest {
		return
	}
	l.seek(n, searchGoal{leader: leader.GetAddress()})
}

// handleProblem handles a problem that the node on n has reported.
func (l *link) handleProblem(n *conn, p *lockstepv1.Problem) {
	if leader := p.GetLeader(); l.cluster.mayDial(leader.GetAddress()) && leader.GetNode() != n.node() {
		l.cluster.noteLeader(leader)
		l.mu.Lock()
		missed := l.missed
		l.mu.Unlock()
		if !missed && !l.nearest { // otherwise look for any node that can reach the leader
			l.followLeader(n, leader)
			return
		}
	}
	code := p.GetCode()
	if code == lockstepv1.Code_CODE_NO_LEADER || code == lockstepv1.Code_CODE_NO_QUORUM || code == lockstepv1.Code_CODE_STOPPING {
		// This node may be partitioned from a leader that other nodes can reach.
		l.seek(n, searchGoal{informed: true})
	}
}

// seek looks for a better connection in the background while n remains in use.
func (l *link) seek(n *conn, g searchGoal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.cluster.mono().Now()
	if l.ctx.Err() != nil || l.seeking || l.conn != n || now.Before(l.seekAfter) {
		return
	}
	l.seeking, g.heard = true, n.heard
	l.cluster.running.Go(func() {
		if g.why != nil { // log outside mu, because the logger may block
			l.cluster.log.Warn("looking for another node", "link", l.index, "reason", g.why)
		}
		l.search(n, g)
	})
}

// isOnlyNode reports whether n's node is the only candidate, in which case redialing would just add load.
func (c *Cluster) isOnlyNode(n *conn) bool {
	members := c.Members()
	return len(members) == 1 && members[0].Address == n.address && slices.Equal(c.candidates(""), []string{n.address})
}

// reach opens a connection that meets the goal, or returns nil.
func (l *link) reach(n *conn, g searchGoal) *conn {
	l.mu.Lock()
	needless := l.conn != n || g.answeredLocked(n)
	l.mu.Unlock()
	if needless || g.silent && l.cluster.isOnlyNode(n) {
		return nil
	}
	var better *conn
	var err error
	switch {
	case g.leader != "":
		// Limit the search, because dials to a dead leader can queue for a long time and only one search
		// runs at a time.
		ctx, cancel := l.cluster.withTimeout(n.ctx, 2*l.cluster.cfg.DialTimeout)
		defer cancel()
		better, err = l.openConn(ctx, g.leader)
	case g.nearer:
		better, err = l.connectNearest(l.ctx, "" /* avoid */, n.node())
	default:
		better, err = l.connect(l.ctx, n.address)
	}
	if err != nil {
		return nil
	}
	leader := better.welcome.GetLeader().GetNode()
	switch {
	case better.node() == n.node(),
		g.leader != "" && leader != better.node(),
		g.informed && (leader == "" || leader == n.node()):
		better.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
		return nil
	}
	return better
}

// drain waits for in-flight heartbeats on n before the link switches connections. On a slow network,
// dropping them could put healthy sessions in jeopardy.
func (l *link) drain(n *conn) {
	const pollInterval, drainTimeout = 10 * time.Millisecond, time.Second
	mono := l.cluster.mono()
	for began := mono.Now(); mono.Since(began) < drainTimeout; {
		l.mu.Lock()
		sent, owed := n.beats.oldest()
		owed = owed && !n.detector.dead()
		l.mu.Unlock()
		if !owed || sent.After(began) {
			return
		}
		select {
		case <-mono.After(pollInterval):
		case <-n.ctx.Done():
			return
		}
	}
}

func (l *link) search(n *conn, g searchGoal) {
	better := l.reach(n, g)
	if better != nil && g.leader != "" && g.why == nil {
		l.drain(n)
	}
	l.mu.Lock()
	if better != nil && g.answeredLocked(n) {
		testprobe.Reached(testprobe.ClientNodeWasOnlySlow)
		n.detector.roundTrip = max(n.detector.roundTrip, pingTimeout)
		defer better.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
		better = nil
	}
	l.seeking, l.missed = false, better == nil && g.leader != "" && l.conn == n
	if l.conn != n || g.nearer || g.answeredLocked(n) {
		l.seekTries = 0 // a false alarm must not delay the response to a real failure
	}
	l.seekAfter = l.cluster.mono().Now().Add(minSeekBackoff/2 + pause(l.seekTries, minSeekBackoff, maxSeekBackoff, l.cluster.rng.draw))
	l.seekTries++
	if n.ctx.Err() != nil {
		l.seekAfter = time.Time{} // the next connection may need to follow a new leader immediately
	}
	if better != nil {
		l.seekTries = 0
	}
	l.mu.Unlock()
	if better != nil {
		l.offer(n, better)
	}
}

// renew replaces n before it expires, once the certificates have been renewed.
func (l *link) renew(n *conn) {
	for transport.AwaitRenewal(n.ctx, n.raw, l.cluster.deps.Clocks) {
		next, err := l.openConn(n.ctx, n.address)
		switch {
		case err == nil && transport.Outlives(next.raw, n.raw):
			l.drain(n)
			l.offer(n, next)
		case err == nil:
			next.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
		case n.ctx.Err() == nil:
			l.cluster.log.Warn("failed to renew connection", "link", l.index, "expires", n.raw.Peer().Expires, "reason", err)
		}
	}
}

// offer asks the link to switch from n to a better connection.
func (l *link) offer(n, better *conn) {
	select {
	case l.found <- better:
	case <-n.ctx.Done():
		// The old connection has failed, so the link is already redialing.
		better.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
	}
}

type dialResult struct {
	address string
	conn    *conn
	err     error
}

// connect dials the candidates in order, starting the next dial when one fails or after hedgeDelay. It returns
// the first connection to complete the handshake. If that node is not the leader, the link switches later.
//
// A dial to a dead node can be queued for minutes, so connect keeps retrying the other candidates
// until every one has failed at least once.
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
	var failed []string
	undecided, retriedAt := slices.Clone(addresses), l.cluster.mono().Now()
	running := 0
	defer func() { go closeLate(results, running) }()
	for len(undecided) > 0 {
		if l.cluster.mono().Since(retriedAt) >= 2*l.cluster.cfg.DialTimeout {
			addresses, failed = slices.Concat(addresses, failed), nil
			retriedAt = l.cluster.mono().Now()
		}
		if len(addresses) > 0 {
			address := addresses[0]
			addresses = addresses[1:]
			running++
			go func() {
				c, err := l.openConn(ctx, address)
				results <- dialResult{address, c, err}
			}()
		}
		select {
		case <-hedge.Chan():
		case r := <-results:
			running--
			if r.err == nil {
				return r.conn, nil
			}
			failed = append(failed, r.address)
			if i := slices.Index(undecided, r.address); i >= 0 {
				undecided = slices.Delete(undecided, i, i+1)
				errs = append(errs, r.err)
			}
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

// pause returns the delay before retry n, counting from 0. It uses exponential backoff with full
// jitter (Brooker, "Exponential Backoff and Jitter") to avoid synchronized retries. draw(k) must
// return a uniform random number in [0, k).
func pause(n int, lowest, highest time.Duration, draw func(n int64) int64) time.Duration {
	ceiling := highest
	if n < 62 && lowest <= highest>>n {
		ceiling = lowest << n
	}
	return time.Duration(draw(int64(ceiling) + 1))
}

// rng is a random number generator that is safe for concurrent use.
type rng struct {
	mu  sync.Mutex
	rng *rand.Rand
}

// Uint64 implements rand.Source.
func (d *rng) Uint64() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rng.Uint64()
}

// draw returns a uniformly distributed number in [0, n).
func (d *rng) draw(n int64) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rng.Int64N(n)
}

// fill fills b with random bytes.
func (d *rng) fill(b []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := 0; i < len(b); i += 8 {
		word := d.rng.Uint64()
		for j := i; j < min(i+8, len(b)); j++ {
			b[j] = byte(word)
			word >>= 8
		}
	}
}

// shuffle permutes n elements randomly.
func (d *rng) shuffle(n int, swap func(i, j int)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rng.Shuffle(n, swap)
}
