package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/internal/testprobe"
	"lockstep/transport"
)

// clusterLink is a logical connection that reconnects automatically. It owns each call from submission until
// the response arrives, and resends pending calls after a reconnect.
//
// Lock order: Session.mu before clusterLink.mu before Cluster.mu.
type clusterLink struct {
	cluster *Cluster
	index   int
	// prefersNearest is set if the link prefers the nearest node to the leader.
	prefersNearest bool
	ctx            context.Context
	// connectedCh is closed after the first successful handshake. dialFailureCh receives failed dial
	// rounds on a best-effort basis.
	connectedCh   chan struct{}
	dialFailureCh chan dialRoundFailure
	watchHub      *watchHub
	// fallbackReadSem serializes calls to readFromOtherNodes.
	fallbackReadSem chan struct{}

	mu       sync.Mutex
	conn     *conn
	sessions map[SessionID]*Session
	// openingSessionCount is the number of sessions that are being opened. It helps to spread sessions evenly.
	openingSessionCount int
	unsentCalls         []*rpcCall
	closed              bool
	// lastConnErr is the last connection error while the link is disconnected.
	lastConnErr error
	// authErr is the authentication error, set once a majority of nodes have been rejecting the client
	// for authRejectionTimeout. authErrSince is when the rejections started.
	authErr      error
	authErrSince time.Time
	nextFlushAt  time.Time
	flushTimer   clockwork.Timer
	hasConnected bool
	// hasUsedLeases is set once a lease has been queued, granted or extended. Handles can be dropped
	// without a release, so it is never cleared.
	hasUsedLeases bool
	throttle      requestThrottle

	// Searches for the leader are paced separately from the others. A dial to an unreachable leader takes
	// DialTimeout to fail, and must not keep the client on a node that is not serving it.
	leaderSearches, otherSearches nodeSearchPacer

	leaderDialFailed  bool
	nextLeaderCheckAt time.Time
	// nextRTTMeasureAt is when to next reevaluate the nearest node.
	nextRTTMeasureAt time.Time

	breaker circuitBreaker
}

func newClusterLink(c *Cluster, index int) *clusterLink {
	l := &clusterLink{
		cluster: c, index: index, ctx: c.linkCtx,
		connectedCh: make(chan struct{}), dialFailureCh: make(chan dialRoundFailure, 1),
		sessions: make(map[SessionID]*Session), breaker: circuitBreaker{requestTimeout: c.cfg.RequestTimeout},
		fallbackReadSem: make(chan struct{}, 1),
	}
	l.watchHub = newWatchHub(l)
	return l
}

func (l *clusterLink) start() {
	l.cluster.goroutines.Go(l.connectLoop)
	l.cluster.goroutines.Go(l.deadlineSweepLoop)
}

// connectLoop maintains a connection until the client is closed.
func (l *clusterLink) connectLoop() {
	defer l.stopRetryTimer()
	const shortConnLifetime, maxShortConns = time.Second, 3
	busyRounds, shortConns := 0, 0
	for tries := 0; l.ctx.Err() == nil; {
		if shortConns == maxShortConns { // followers may be closing each connection before the link can switch to the leader
			l.cluster.clearLeaderSuspicion()
			shortConns = 0
		}
		c, err := l.connectToAnyNode(l.ctx, nil /* current */)
		connectedAt := l.cluster.clock().Now()
		switch {
		case err != nil:
			l.recordDialFailure(err)
			if errors.Is(err, transport.ErrBusy) {
				l.cluster.sleep(l.ctx, l.cluster.busyBackoffDelay(busyRounds))
				busyRounds++
			}
		case l.useConn(c):
			tries, busyRounds = 0, 0 // only reset the backoff if the connection actually worked
		}
		if l.cluster.clock().Since(connectedAt) >= shortConnLifetime {
			shortConns = 0
		} else if err == nil {
			shortConns++
		}
		if !l.cluster.backOff(l.ctx, tries) {
			return
		}
		tries++
	}
}

func (l *clusterLink) stopRetryTimer() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.flushTimer != nil {
		l.flushTimer.Stop()
	}
}

// useConn uses c until it fails, switching to better connections as they are found. It reports whether
// the last connection received any response.
func (l *clusterLink) useConn(c *conn) (hasResponded bool) {
	for {
		l.attachConn(c)
		next := l.awaitBetterConn(c)
		hasResponded = l.detachConn(c, context.Cause(c.ctx))
		if next == nil {
			l.cluster.markLeaderSuspect(c)
			return hasResponded
		}
		testprobe.Reached(testprobe.ClientSwitchedToBetterNode)
		next.lastTriedAddr = c.address
		c = next
	}
}

// awaitBetterConn blocks until a better connection is found and returns it. It returns nil if c closes first.
func (l *clusterLink) awaitBetterConn(c *conn) *conn {
	for {
		select {
		case <-c.ctx.Done():
			return nil
		case next := <-c.betterConnCh:
			if c.ctx.Err() == nil && next.address == c.address && !l.isUnresponsive(c) && !transport.CertExpiresLater(next.transport, c.transport) {
				next.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
				continue
			}
			return next
		}
	}
}

// attachConn makes c the link's connection and sends the waiting calls on it.
func (l *clusterLink) attachConn(c *conn) {
	l.cluster.log.Info("connected", "node", c.nodeID(), "address", c.address, "transport", c.transport.Peer().Transport, "link", l.index)
	l.mu.Lock()
	l.leaderDialFailed = false
	now := l.cluster.clock().Now()
	l.conn = c
	l.lastConnErr = nil
	c.lastFrameAt = now
	l.recordDialRoundLocked(nil)
	l.nextLeaderCheckAt, l.nextRTTMeasureAt = now.Add(leaderCheckInterval), now.Add(rttMeasureInterval)
	c.heartbeats, c.readLoopDoneCh = newHeartbeatStream(), make(chan struct{})
	if !l.hasConnected {
		l.hasConnected = true
		close(l.connectedCh)
	}
	for _, id := range slices.Sorted(maps.Keys(l.sessions)) {
		l.bindSessionLocked(l.sessions[id])
	}
	l.flushUnsentLocked(now)
	l.mu.Unlock()
	l.cluster.goroutines.Go(c.readLoop)
	l.cluster.goroutines.Go(c.heartbeatLoop)
	if !c.transport.Peer().ExpiresAt.IsZero() {
		l.cluster.goroutines.Go(func() { l.redialBeforeCertExpiry(c) })
	}
	l.watchHub.attachConn(c)
	l.followLeader(c, c.welcome.GetLeader())
}

// detachConn closes c and requeues its pending calls, which may or may not have taken effect.
func (l *clusterLink) detachConn(c *conn, cause error) (hasResponded bool) {
	if cause == nil {
		cause = fmt.Errorf("connection to %s replaced by a better one: %w", c.address, transport.ErrClosed)
	}
	c.close(cause)
	<-c.readLoopDoneCh // don't interleave frames from two connections
	l.watchHub.detachConn(c)
	l.mu.Lock()
	calls := slices.SortedFunc(maps.Values(c.pendingCalls), func(a, b *rpcCall) int { return cmp.Compare(a.wireID(), b.wireID()) })
	c.pendingCalls = nil
	clear(l.throttle.inFlightIDs) // the limit stays, or the next connection would get the whole backlog at once
	kept := calls[:0]
	for _, k := range calls {
		k.conn, k.mayHaveExecuted = nil, true
		k.lastErr = cause
		if k.isPinnedToConn {
			k.done = true
			continue
		}
		kept = append(kept, k)
	}
	if len(kept) > 0 {
		testprobe.Reached(testprobe.ClientConnLostWithPendingRequests)
	}
	l.unsentCalls = slices.DeleteFunc(l.unsentCalls, func(k *rpcCall) bool { return k.isPinnedToConn }) // these were waiting for a retry
	l.unsentCalls = append(kept, l.unsentCalls...)
	if l.conn == c {
		l.conn, l.lastConnErr = nil, cause
	}
	for _, s := range l.sessions {
		s.boundConn, s.bindingConn = nil, nil
	}
	closed := l.closed
	hasResponded = c.hasResponded
	l.mu.Unlock()
	if !closed {
		l.cluster.log.Info("disconnected", "node", c.nodeID(), "address", c.address, "link", l.index, "reason", cause)
	}
	return hasResponded
}

// submit sends the call as soon as possible. It may be called with Session.mu held, because it
// never calls the handler.
func (l *clusterLink) submit(c *rpcCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.link == nil { // session requests set it earlier, and it may be read concurrently
		c.link = l
	}
	if timeout := l.cluster.cfg.RequestTimeout; timeout > 0 && !c.isPinnedToConn {
		c.deadline = l.cluster.clock().Now().Add(timeout)
	}
	if l.rejectsAsClosedLocked(c) {
		c.done = true
		go c.handler.onResponse(c, nil, &Error{Err: ErrUnavailable, Reason: ReasonClosed})
		return
	}
	l.expireThrottleLocked()
	if !l.failIfSessionEndedLocked(c) && !l.trySendLocked(c) {
		l.unsentCalls = append(l.unsentCalls, c)
	}
}

// rejectsAsClosedLocked reports whether a call must fail because the client is closed. Calls that keep a
// draining session connected or release its locks are exempt.
func (l *clusterLink) rejectsAsClosedLocked(c *rpcCall) bool {
	return l.closed && c.session == nil && !c.isPinnedToConn
}

func (l *clusterLink) failIfSessionEndedLocked(c *rpcCall) bool {
	s := c.session
	if s == nil || l.sessions[s.id] == s {
		return false
	}
	c.done = true
	go func() {
		s.mu.Lock()
		cause := s.endCause
		s.mu.Unlock()
		c.handler.onResponse(c, nil, cause)
	}()
	return true
}

func (l *clusterLink) trySendLocked(c *rpcCall) bool {
	n := l.conn
	if n == nil || n.pendingCalls == nil || c.session != nil && c.session.boundConn != n || !l.throttle.allows(c) {
		return false
	}
	if c.tracksSendTime && !c.wasSent {
		c.observerSentAt, c.firstSentAt = l.cluster.observerClockNow(), l.cluster.readClocks()
	}
	n.lastWireID++
	c.frame.Id = n.lastWireID
	l.observeRequestLocked(c, n)
	send := (*transport.FrameWriter).TryEnqueueMessage
	if len(l.sessions) == 1 && len(n.pendingCalls) == 0 {
		send = (*transport.FrameWriter).TrySendMessage
	}
	if err := send(n.requestStream.writer, &c.frame); err != nil {
		// The queue is full or the connection is failing. Retry on the next flush.
		c.lastErr = err
		c.retryAt = l.cluster.clock().Now().Add(l.cluster.cfg.BackoffMin)
		l.scheduleFlushLocked(c.retryAt)
		return false
	}
	n.pendingCalls[c.frame.Id] = c
	l.throttle.recordSent(c)
	c.conn, c.wasSent = n, true
	c.sendCount++
	return true
}

func (l *clusterLink) flushUnsentLocked(now time.Time) {
	calls := l.unsentCalls
	l.unsentCalls = l.unsentCalls[:0]
	for _, c := range calls {
		if c.done {
			continue
		}
		if now.Before(c.retryAt) {
			l.scheduleFlushLocked(c.retryAt)
		} else if l.trySendLocked(c) {
			continue
		}
		l.unsentCalls = append(l.unsentCalls, c)
	}
	clear(calls[len(l.unsentCalls):])
}

func (l *clusterLink) scheduleFlushLocked(t time.Time) {
	if !l.nextFlushAt.IsZero() && !t.Before(l.nextFlushAt) || l.ctx.Err() != nil {
		return
	}
	l.nextFlushAt = t
	if l.flushTimer != nil {
		l.flushTimer.Stop()
	}
	l.flushTimer = l.cluster.clock().AfterFunc(max(t.Sub(l.cluster.clock().Now()), 0), func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.nextFlushAt = time.Time{}
		l.flushUnsentLocked(l.cluster.clock().Now())
	})
}

func (l *clusterLink) sessionCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.sessions) + l.openingSessionCount
}

func (l *clusterLink) sessionsBeforeEpoch(epoch uint64) []*Session {
	l.mu.Lock()
	defer l.mu.Unlock()
	var old []*Session
	for _, s := range l.sessions {
		if s.epoch < epoch {
			old = append(old, s)
		}
	}
	return old
}

func (l *clusterLink) listSessions() []*Session {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.sessions))
}

// close ends the link's watches and sessionless calls, and rejects new ones. The caller must end its sessions.
func (l *clusterLink) close() {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return
	}
	l.closed = true
	l.breaker.closeLocked() // close the breaker so that callers see ReasonClosed
	orphans := l.removeCallsLocked(nil)
	l.mu.Unlock()
	for _, c := range orphans {
		c.handler.onResponse(c, nil, &Error{Err: ErrUnavailable, Reason: ReasonClosed})
	}
	l.watchHub.close()
}

// removeSession removes the session and returns its calls, marked as done.
func (l *clusterLink) removeSession(s *Session) []*rpcCall {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sessions[s.id] == s {
		delete(l.sessions, s.id)
	}
	s.boundConn, s.bindingConn = nil, nil
	return l.removeCallsLocked(s)
}

// removeCallsLocked removes all of a session's calls, or all sessionless calls if s is nil. It returns
// the calls that were still pending. Pinned calls stay until their connection closes, because a draining session needs its bind.
func (l *clusterLink) removeCallsLocked(s *Session) (calls []*rpcCall) {
	remove := func(c *rpcCall) bool {
		matches := c.session == s && !c.isPinnedToConn
		if matches && !c.done {
			c.done = true
			c.mayHaveExecuted = c.mayHaveExecuted || c.conn != nil
			c.conn = nil
			calls = append(calls, c)
		}
		return matches
	}
	l.unsentCalls = slices.DeleteFunc(l.unsentCalls, remove)
	if l.conn != nil {
		maps.DeleteFunc(l.conn.pendingCalls, func(_ uint64, c *rpcCall) bool { return remove(c) })
	}
	return calls
}
