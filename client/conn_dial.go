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
	// minNodeSearchBackoff and maxNodeSearchBackoff limit the delay between attempts to replace a working connection
	// with a better one.
	minNodeSearchBackoff = 250 * time.Millisecond
	maxNodeSearchBackoff = 10 * time.Second
)

type dialRoundFailure struct {
	err error
	// isPermanent is set if every node rejected the client with a permanent error.
	isPermanent bool
}

type dialRoundError struct{ errs []error }

// Error joins the errors into one line, grouping the unresponsive nodes together.
func (e *dialRoundError) Error() string {
	var unresponsive, texts []string
	for _, err := range e.errs {
		if noResponse := new(noResponseError); errors.As(err, &noResponse) {
			unresponsive = append(unresponsive, noResponse.address)
		} else {
			texts = append(texts, err.Error())
		}
	}
	if len(unresponsive) > 0 {
		texts = append(texts, "no response from "+strings.Join(unresponsive, ", "))
	}
	return strings.Join(texts, "; ")
}

type noResponseError struct {
	address string
	cause   error
}

// Error implements error.
func (e *noResponseError) Error() string { return "no response from " + e.address }

// Unwrap returns the underlying network error.
func (e *noResponseError) Unwrap() error { return e.cause }

// Unwrap returns the individual errors.
func (e *dialRoundError) Unwrap() []error { return e.errs }

func (e *dialRoundError) isPermanent() bool {
	for _, err := range e.errs {
		if !isPermanentError(err) {
			return false
		}
	}
	return true
}

func (l *clusterLink) recordDialFailure(err error) {
	if l.ctx.Err() != nil {
		return
	}
	l.cluster.log.Warn("failed to connect to any node", "link", l.index, "reason", err)
	l.cluster.reloadEndpoints()
	l.mu.Lock()
	l.lastConnErr = err
	l.recordDialRoundLocked(err)
	l.mu.Unlock()
	round := dialRoundFailure{err: err}
	var all *dialRoundError
	if errors.As(err, &all) && all.isPermanent() {
		round.isPermanent = true
	}
	select {
	case l.dialFailureCh <- round:
	default:
	}
}

type nodeSearch struct {
	// leaderAddr is the leader's address, if known.
	leaderAddr string
	// seeksNearerNode selects a node with significantly lower latency or load than the current node.
	seeksNearerNode bool
	// seeksOtherLeader selects any node that reports a leader other than the current node.
	seeksOtherLeader bool
	// isUnresponsive is set if the current node is unresponsive. Any other node is acceptable, but the
	// search is abandoned if the current node responds first. A ping response counts only if
	// pingTimedOut is set.
	isUnresponsive, pingTimedOut bool
	lastFrameAt                  time.Time
	// cause is the problem with the current connection, or nil.
	cause error
}

// nodeSearchPacer runs searches one at a time, with a backoff. It is guarded by clusterLink.mu.
type nodeSearchPacer struct {
	isRunning    bool
	searchCount  int
	nextSearchAt time.Time
}

func (l *clusterLink) pacerFor(g nodeSearch) *nodeSearchPacer {
	if g.leaderAddr != "" {
		return &l.leaderSearches
	}
	return &l.otherSearches
}

// hasRecoveredLocked reports whether the unresponsive node that triggered the search has since responded.
func (s nodeSearch) hasRecoveredLocked(n *conn) bool {
	return s.isUnresponsive && (n.lastFrameAt.After(s.lastFrameAt) || s.pingTimedOut && !n.failureDetector.isPinging())
}

// followLeader tries to switch to the leader, unless n is already connected to it or the client
// prefers its endpoints or the nearest node.
func (l *clusterLink) followLeader(n *conn, leader *lockstepv1.Member) {
	if !l.cluster.mayDial(leader.GetAddress()) || leader.GetNode() == n.nodeID() || l.cluster.cfg.PreferEndpoints || l.prefersNearest {
		return
	}
	l.startNodeSearch(n, nodeSearch{leaderAddr: leader.GetAddress()})
}

// handleNodeProblem handles a problem that the node on n has reported.
func (l *clusterLink) handleNodeProblem(n *conn, p *lockstepv1.Problem) {
	if leader := p.GetLeader(); l.cluster.mayDial(leader.GetAddress()) && leader.GetNode() != n.nodeID() {
		l.cluster.recordLeader(leader)
		l.mu.Lock()
		missed := l.leaderDialFailed || l.leaderSearches.isRunning && l.breaker.stalledFor >= l.cluster.cfg.ResponseTimeout
		l.mu.Unlock()
		if !missed && !l.prefersNearest { // otherwise look for any node that can reach the leader
			l.followLeader(n, leader)
			return
		}
	}
	code := p.GetCode()
	if code == lockstepv1.Code_CODE_NO_LEADER || code == lockstepv1.Code_CODE_NO_QUORUM || code == lockstepv1.Code_CODE_STOPPING {
		// This node may be partitioned from a leader that other nodes can reach.
		l.startNodeSearch(n, nodeSearch{seeksOtherLeader: true})
	}
}

// startNodeSearch looks for a better connection in the background while n remains in use.
func (l *clusterLink) startNodeSearch(n *conn, g nodeSearch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, pacer := l.cluster.clock().Now(), l.pacerFor(g)
	if l.ctx.Err() != nil || pacer.isRunning || l.conn != n || now.Before(pacer.nextSearchAt) {
		return
	}
	pacer.isRunning, g.lastFrameAt = true, n.lastFrameAt
	l.cluster.goroutines.Go(func() {
		if g.cause != nil { // log outside mu, because the logger may block
			l.cluster.log.Warn("looking for another node", "link", l.index, "reason", g.cause)
		}
		l.runNodeSearch(n, g)
	})
}

// isOnlyNode reports whether n's node is the only candidate, in which case redialing would just add load.
func (c *Cluster) isOnlyNode(n *conn) bool {
	members := c.Members()
	return len(members) == 1 && members[0].Address == n.address && slices.Equal(c.dialCandidates(""), []string{n.address})
}

// findBetterConn opens a connection that satisfies the search, or returns nil.
func (l *clusterLink) findBetterConn(n *conn, g nodeSearch) *conn {
	l.mu.Lock()
	needless := l.conn != n || g.hasRecoveredLocked(n)
	l.mu.Unlock()
	if needless || g.isUnresponsive && l.cluster.isOnlyNode(n) {
		return nil
	}
	var better *conn
	var err error
	switch {
	case g.leaderAddr != "":
		// Limit the search, because dials to a dead leader can queue for a long time and only one search
		// for the leader runs at a time.
		ctx, cancel := l.cluster.withTimeout(n.ctx, 2*l.cluster.cfg.DialTimeout)
		defer cancel()
		better, err = l.openConn(ctx, g.leaderAddr)
	case g.seeksNearerNode:
		better, err = l.connectNearest(l.ctx, "" /* avoid */, n.nodeID())
	default:
		better, err = l.connectToAnyNode(l.ctx, n)
		if err == nil {
			n.lastTriedAddr = better.address
		}
	}
	if err != nil {
		return nil
	}
	leader := better.welcome.GetLeader().GetNode()
	switch {
	case better.nodeID() == n.nodeID(),
		g.leaderAddr != "" && leader != better.nodeID(),
		g.seeksOtherLeader && (leader == "" || leader == n.nodeID()):
		better.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
		return nil
	}
	return better
}

// drainHeartbeats waits for in-flight heartbeats on n before the link switches connections. On a slow network,
// dropping them could put healthy sessions in jeopardy.
func (l *clusterLink) drainHeartbeats(n *conn) {
	const pollInterval, drainTimeout = 10 * time.Millisecond, time.Second
	mono := l.cluster.clock()
	for began := mono.Now(); mono.Since(began) < drainTimeout; {
		l.mu.Lock()
		sent, isAwaiting := n.heartbeats.oldestUnacked()
		isAwaiting = isAwaiting && !n.failureDetector.isDead()
		l.mu.Unlock()
		if !isAwaiting || sent.After(began) {
			return
		}
		select {
		case <-mono.After(pollInterval):
		case <-n.ctx.Done():
			return
		}
	}
}

func (l *clusterLink) runNodeSearch(n *conn, g nodeSearch) {
	better := l.findBetterConn(n, g)
	if better != nil && g.leaderAddr != "" && g.cause == nil {
		l.drainHeartbeats(n)
	}
	l.mu.Lock()
	if better != nil && g.hasRecoveredLocked(n) {
		testprobe.Reached(testprobe.ClientPresumedDeadNodeResponded)
		n.failureDetector.roundTrip = max(n.failureDetector.roundTrip, pingTimeout)
		defer better.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
		better = nil
	}
	pacer := l.pacerFor(g)
	pacer.isRunning = false
	l.leaderDialFailed = better == nil && g.leaderAddr != "" && l.conn == n
	if l.conn != n || g.seeksNearerNode || g.hasRecoveredLocked(n) {
		pacer.searchCount = 0 // a false alarm must not delay the response to a real failure
	}
	pacer.nextSearchAt = l.cluster.clock().Now().Add(minNodeSearchBackoff/2 +
		jitteredBackoff(pacer.searchCount, minNodeSearchBackoff, maxNodeSearchBackoff, l.cluster.rng.int64N))
	pacer.searchCount++
	if n.ctx.Err() != nil {
		pacer.nextSearchAt = time.Time{} // the next connection may need to follow a new leader immediately
	}
	if better != nil {
		pacer.searchCount = 0
	}
	l.mu.Unlock()
	if better != nil {
		n.offerBetterConn(better)
	}
}

// redialBeforeCertExpiry replaces n before it expires, once the certificates have been renewed.
func (l *clusterLink) redialBeforeCertExpiry(n *conn) {
	for transport.AwaitConnRenewal(n.ctx, n.transport, l.cluster.deps.Clocks) {
		next, err := l.openConn(n.ctx, n.address)
		switch {
		case err == nil && transport.CertExpiresLater(next.transport, n.transport):
			l.drainHeartbeats(n)
			n.offerBetterConn(next)
		case err == nil:
			next.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
		case n.ctx.Err() == nil:
			l.cluster.log.Warn("failed to renew connection", "link", l.index, "expires", n.transport.Peer().ExpiresAt, "reason", err)
		}
	}
}

func (c *conn) offerBetterConn(better *conn) {
	select {
	case c.betterConnCh <- better:
	case <-c.ctx.Done():
		// The old connection has failed, or another search has replaced it.
		better.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
	}
}

type dialResult struct {
	address string
	conn    *conn
	err     error
}

// connectToAnyNode dials the candidates in order, starting the next dial when one fails or after
// dialHedgeDelay. It returns the first connection to complete the handshake. If that node is not
// the leader, the link switches later. current is the connection to replace, or nil.
//
// A dial to a dead node can be queued for minutes, so it keeps retrying the other candidates
// until every one has failed at least once.
func (l *clusterLink) connectToAnyNode(ctx context.Context, current *conn) (*conn, error) {
	var avoid, lastTried string
	if current != nil {
		avoid, lastTried = current.address, current.lastTriedAddr
	}
	if l.prefersNearest {
		return l.connectNearest(ctx, avoid, "" /* current */)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	addresses := l.cluster.dialCandidates(avoid)
	if i := slices.Index(addresses, lastTried); i >= 0 {
		addresses = append(slices.Delete(addresses, i, i+1), lastTried)
	}
	results := make(chan dialResult, len(addresses))
	hedge := l.cluster.clock().NewTicker(dialHedgeDelay)
	defer hedge.Stop()
	var errs []error
	var failed []string
	pending, retriedAt := slices.Clone(addresses), l.cluster.clock().Now()
	running := 0
	defer func() { go closeLateConns(results, running) }()
	for len(pending) > 0 {
		if l.cluster.clock().Since(retriedAt) >= 2*l.cluster.cfg.DialTimeout {
			addresses, failed = slices.Concat(addresses, failed), nil
			retriedAt = l.cluster.clock().Now()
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
			if i := slices.Index(pending, r.address); i >= 0 {
				pending = slices.Delete(pending, i, i+1)
				errs = append(errs, r.err)
			}
		}
	}
	return nil, &dialRoundError{errs: errs}
}

func closeLateConns(results <-chan dialResult, running int) {
	for range running {
		if late := <-results; late.conn != nil {
			late.conn.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
		}
	}
}

// jitteredBackoff returns the delay before retry n, counting from 0. It uses exponential backoff with full
// jitter (Brooker, "Exponential Backoff and Jitter") to avoid synchronized retries. randN(k) must
// return a uniform random number in [0, k).
func jitteredBackoff(n int, lowest, highest time.Duration, randN func(n int64) int64) time.Duration {
	ceiling := highest
	if n < 62 && lowest <= highest>>n {
		ceiling = lowest << n
	}
	return time.Duration(randN(int64(ceiling) + 1))
}

type lockedRand struct {
	mu     sync.Mutex
	source *rand.Rand
}

// Uint64 implements rand.Source.
func (r *lockedRand) Uint64() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.source.Uint64()
}

func (r *lockedRand) int64N(n int64) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.source.Int64N(n)
}

func (r *lockedRand) fillBytes(b []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := 0; i < len(b); i += 8 {
		word := r.source.Uint64()
		for j := i; j < min(i+8, len(b)); j++ {
			b[j] = byte(word)
			word >>= 8
		}
	}
}

func (r *lockedRand) shuffle(n int, swap func(i, j int)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.source.Shuffle(n, swap)
}
