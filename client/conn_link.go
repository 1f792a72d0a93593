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

// link is a logical connection that reconnects automatically. It owns each call from submission until
// the response arrives, and resends pending calls after a reconnect.
//
// Lock order: Session.mu before link.mu before Cluster.mu.
type link struct {
	cluster *Cluster
	index   int
	// nearest is set if the link prefers the nearest node to the leader.
	nearest bool
	ctx     context.Context
	// ready is closed after the first successful handshake. failures receives failed dial rounds on a
	// best-effort basis.
	ready    chan struct{}
	failures chan dialRound
	// found delivers a connection that is better than the current one.
	found   chan *conn
	watches *watchHub
	// readingElsewhere serializes calls to readElsewhere.
	readingElsewhere chan struct{}

	mu       sync.Mutex
	conn     *conn
	sessions map[SessionID]*Session
	// opening is the number of sessions that are being opened. It helps to spread sessions evenly.
	opening int
	waiting []*call
	closed  bool
	// why is the last connection error while the link is disconnected.
	why error
	// rejected is the authentication error, set once a majority of nodes have been rejecting the client
	// for rejectionTimeout. rejectedSince is when the rejections started.
	rejected      error
	rejectedSince time.Time
	retryAt       time.Time
	retryTimer    clockwork.Timer
	readied       bool

	seeking bool
	// missed is set if the last attempt to connect to the reported leader failed.
	missed    bool
	seekTries int
	seekAfter time.Time
	checkAt   time.Time
	// measureAt is when to next reevaluate the nearest node.
	measureAt time.Time

	breaker breaker
}

func newLink(c *Cluster, index int) *link {
	l := &link{
		cluster: c, index: index, ctx: c.linkCtx,
		ready: make(chan struct{}), failures: make(chan dialRound, 1), found: make(chan *conn),
		sessions: make(map[SessionID]*Session), breaker: breaker{requestTimeout: c.cfg.RequestTimeout},
		readingElsewhere: make(chan struct{}, 1),
	}
	l.watches = newWatchHub(l)
	return l
}

func (l *link) start() {
	l.cluster.running.Go(l.run)
	l.cluster.running.Go(l.sweepLoop)
}

// run maintains a connection until the client is closed.
func (l *link) run() {
	defer l.stopRetries()
	busyRounds := 0
	for tries := 0; l.ctx.Err() == nil; {
		c, err := l.connect(l.ctx, "")
		switch {
		case err != nil:
			l.unreachable(err)
			if errors.Is(err, transport.ErrBusy) {
				l.cluster.sleep(l.ctx, l.cluster.busyBackoff(busyRounds))
				busyRounds++
			}
		case l.serve(c):
			tries, busyRounds = 0, 0 // only reset the backoff if the connection actually worked
		}
		if !l.cluster.pause(l.ctx, tries) {
			return
		}
		tries++
	}
}

func (l *link) stopRetries() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.retryTimer != nil {
		l.retryTimer.Stop()
	}
}

// serve uses c until it fails, switching to better connections as they are found. It reports whether
// the last connection received any response.
func (l *link) serve(c *conn) (useful bool) {
	for {
		l.adopt(c)
		next := l.guard(c)
		useful = l.drop(c, context.Cause(c.ctx))
		if next == nil {
			l.cluster.doubtLeader(c)
			return useful
		}
		testprobe.Reached(testprobe.ClientFoundABetterNode)
		c = next
	}
}

// guard blocks until a better connection is found and returns it. It returns nil if c closes first.
func (l *link) guard(c *conn) *conn {
	for {
		select {
		case <-c.ctx.Done():
			return nil
		case next := <-l.found:
			if c.ctx.Err() == nil && next.address == c.address && !l.silent(c) && !transport.Outlives(next.raw, c.raw) {
				next.close(fmt.Errorf("not needed: %w", transport.ErrClosed))
				continue
			}
			return next
		}
	}
}

// adopt makes c the link's connection and sends the waiting calls on it.
func (l *link) adopt(c *conn) {
	l.cluster.log.Info("connected", "node", c.node(), "address", c.address, "transport", c.raw.Peer().Transport, "link", l.index)
	l.mu.Lock()
	l.missed = false
	now := l.cluster.mono().Now()
	l.conn = c
	l.why = nil
	c.heard = now
	l.noteRoundLocked(nil)
	l.checkAt, l.measureAt = now.Add(leaderCheckInterval), now.Add(measureInterval)
	c.beats, c.read = newBeats(), make(chan struct{})
	if !l.readied {
		l.readied = true
		close(l.ready)
	}
	for _, id := range slices.Sorted(maps.Keys(l.sessions)) {
		l.bindLocked(l.sessions[id])
	}
	l.flushLocked(now)
	l.mu.Unlock()
	l.cluster.running.Go(c.readOps)
	l.cluster.running.Go(c.beatLoop)
	if !c.raw.Peer().Expires.IsZero() {
		l.cluster.running.Go(func() { l.renew(c) })
	}
	l.watches.attach(c)
	l.followLeader(c, c.welcome.GetLeader())
}

// drop closes c and requeues its pending calls, which may or may not have taken effect.
func (l *link) drop(c *conn, why error) (useful bool) {
	if why == nil {
		why = fmt.Errorf("connection to %s replaced by a better one: %w", c.address, transport.ErrClosed)
	}
	c.close(why)
	<-c.read // don't interleave frames from two connections
	l.watches.detach(c)
	l.mu.Lock()
	calls := slices.SortedFunc(maps.Values(c.pending), func(a, b *call) int { return cmp.Compare(a.wireID(), b.wireID()) })
	c.pending = nil
	kept := calls[:0]
	for _, k := range calls {
		k.conn, k.uncertain = nil, true
		k.problem = why
		if k.oneConn {
			k.settled = true
			continue
		}
		kept = append(kept, k)
	}
	if len(kept) > 0 {
		testprobe.Reached(testprobe.ClientLostAConnectionWithRequests)
	}
	l.waiting = slices.DeleteFunc(l.waiting, func(k *call) bool { return k.oneConn }) // these were waiting for a retry
	l.waiting = append(kept, l.waiting...)
	if l.conn == c {
		l.conn, l.why = nil, why
	}
	for _, s := range l.sessions {
		s.bound, s.binding = nil, nil
	}
	closed := l.closed
	useful = c.useful
	l.mu.Unlock()
	if !closed {
		l.cluster.log.Info("disconnected", "node", c.node(), "address", c.address, "link", l.index, "reason", why)
	}
	return useful
}

// submit sends the call as soon as possible. It may be called with Session.mu held, because it
// never calls the handler.
func (l *link) submit(c *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.link == nil { // session requests set it earlier, and it may be read concurrently
		c.link = l
	}
	if timeout := l.cluster.cfg.RequestTimeout; timeout > 0 && !c.oneConn {
		c.deadline = l.cluster.mono().Now().Add(timeout)
	}
	if l.closedForLocked(c) {
		c.settled = true
		go c.handler.responded(c, nil, &Error{Err: ErrUnavailable, Reason: ReasonClosed})
		return
	}
	if !l.failOrphanLocked(c) && !l.sendLocked(c) {
		l.waiting = append(l.waiting, c)
	}
}

// closedForLocked reports whether a call must fail because the client is closed. Calls that keep a
// draining session connected or release its locks are exempt.
func (l *link) closedForLocked(c *call) bool { return l.closed && c.session == nil && !c.oneConn }

// failOrphanLocked fails the call if its session has already ended, and reports whether it did.
func (l *link) failOrphanLocked(c *call) bool {
	s := c.session
	if s == nil || l.sessions[s.id] == s {
		return false
	}
	c.settled = true
	go func() {
		s.mu.Lock()
		why := s.cause
		s.mu.Unlock()
		c.handler.responded(c, nil, why)
	}()
	return true
}

// sendLocked tries to send the call on the current connection and reports whether it succeeded.
func (l *link) sendLocked(c *call) bool {
	n := l.conn
	if n == nil || n.pending == nil || c.session != nil && c.session.bound != n {
		return false
	}
	if c.timed && !c.sent {
		c.stamp, c.first = l.cluster.stamp(), l.cluster.now()
	}
	n.lastID++
	c.frame.Id = n.lastID
	l.observeRequestLocked(c, n)
	send := (*transport.FrameWriter).TryEnqueueMessage
	if len(l.sessions) == 1 && len(n.pending) == 0 {
		send = (*transport.FrameWriter).TrySendMessage
	}
	if err := send(n.ops.out, &c.frame); err != nil {
		// The queue is full or the connection is failing. Retry on the next flush.
		c.problem = err
		c.notBefore = l.cluster.mono().Now().Add(l.cluster.cfg.BackoffMin)
		l.wakeAtLocked(c.notBefore)
		return false
	}
	n.pending[c.frame.Id] = c
	c.conn, c.sent = n, true
	c.attempts++
	return true
}

// flushLocked sends every waiting call that can be sent.
func (l *link) flushLocked(now time.Time) {
	calls := l.waiting
	l.waiting = l.waiting[:0]
	for _, c := range calls {
		if c.settled {
			continue
		}
		if now.Before(c.notBefore) {
			l.wakeAtLocked(c.notBefore)
		} else if l.sendLocked(c) {
			continue
		}
		l.waiting = append(l.waiting, c)
	}
	clear(calls[len(l.waiting):])
}

// wakeAtLocked schedules a flush at t.
func (l *link) wakeAtLocked(t time.Time) {
	if !l.retryAt.IsZero() && !t.Before(l.retryAt) || l.ctx.Err() != nil {
		return
	}
	l.retryAt = t
	if l.retryTimer != nil {
		l.retryTimer.Stop()
	}
	l.retryTimer = l.cluster.mono().AfterFunc(max(t.Sub(l.cluster.mono().Now()), 0), func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.retryAt = time.Time{}
		l.flushLocked(l.cluster.mono().Now())
	})
}

// load returns the number of sessions that use this link.
func (l *link) load() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.sessions) + l.opening
}

// olderThan returns the sessions opened before the given epoch.
func (l *link) olderThan(epoch uint64) []*Session {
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

func (l *link) listSessions() []*Session {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.sessions))
}

// close ends the link's watches and sessionless calls, and rejects new ones. The caller must end its sessions.
func (l *link) close() {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return
	}
	l.closed = true
	l.breaker.servedLocked() // close the breaker so that callers see ReasonClosed
	orphans := l.settleAllLocked(nil)
	l.mu.Unlock()
	for _, c := range orphans {
		c.handler.responded(c, nil, &Error{Err: ErrUnavailable, Reason: ReasonClosed})
	}
	l.watches.close()
}

// forget removes the session and returns its calls, marked as settled.
func (l *link) forget(s *Session) []*call {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sessions[s.id] == s {
		delete(l.sessions, s.id)
	}
	s.bound, s.binding = nil, nil
	return l.settleAllLocked(s)
}

// settleAllLocked removes all of a session's calls, or all sessionless calls if s is nil. It returns
// the calls that were still pending.
func (l *link) settleAllLocked(s *Session) (calls []*call) {
	settles := func(c *call) bool {
		if c.session == s && !c.settled {
			c.settled = true
			c.uncertain = c.uncertain || c.conn != nil
			c.conn = nil
			calls = append(calls, c)
		}
		return c.session == s
	}
	l.waiting = slices.DeleteFunc(l.waiting, settles)
	if l.conn != nil {
		maps.DeleteFunc(l.conn.pending, func(_ uint64, c *call) bool { return settles(c) })
	}
	return calls
}
