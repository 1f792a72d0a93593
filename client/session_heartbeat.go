package client

import (
	"fmt"
	"maps"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/transport"
)

const (
	// minHeartbeatBackoff is the initial backoff limit after a failed heartbeat. The limit grows up to
	// the heartbeat interval.
	minHeartbeatBackoff = 50 * time.Millisecond
	// heartbeatBatchDivisor controls batching. Heartbeats due within interval/heartbeatBatchDivisor are
	// sent in the same frame.
	heartbeatBatchDivisor = 8
)

// heartbeatStream is a connection's heartbeat stream. It is guarded by clusterLink.mu, but stream methods may be
// called without the lock.
type heartbeatStream struct {
	stream      *frameStream
	lastID      uint64
	batchesByID map[uint64]heartbeatBatch
}

type heartbeatBatch struct {
	// sentAt is the clock reading taken before sending. Validity is measured from it.
	sentAt         validity.ClockReading
	observerSentAt time.Duration
	sessions       []*Session
	longestTTL     time.Duration
}

func newHeartbeatStream() *heartbeatStream {
	return &heartbeatStream{batchesByID: make(map[uint64]heartbeatBatch)}
}

// oldestUnacked returns when the oldest unacknowledged batch was sent, if there is one.
func (s *heartbeatStream) oldestUnacked() (sent time.Time, isAwaiting bool) {
	for _, u := range s.batchesByID {
		if at := u.sentAt.Mono; !isAwaiting || at.Before(sent) {
			sent, isAwaiting = at, true
		}
	}
	return sent, isAwaiting
}

// forgetLostBatches drops old batches whose acknowledgment could no longer extend a session. A limit on the count alone
// would not do, because rebinding many sessions can send any number of batches within one round trip.
func (s *heartbeatStream) forgetLostBatches(now time.Time) {
	maps.DeleteFunc(s.batchesByID, func(id uint64, b heartbeatBatch) bool {
		return s.lastID-id >= minTrackedHeartbeatFrames && now.Sub(b.sentAt.Mono) > b.longestTTL
	})
}

// maxHeartbeatsPerTTL caps the heartbeat rate when the grace period is close to the TTL.
const maxHeartbeatsPerTTL = 20

// heartbeatInterval returns the time between heartbeats. A long grace period shortens the validity
// window, so it requires more frequent heartbeats.
func heartbeatInterval(ttl, grace time.Duration) time.Duration {
	return max(min(ttl/heartbeatsPerTTL, (ttl-grace)/2), ttl/maxHeartbeatsPerTTL)
}

func (c *conn) wakeHeartbeatsLocked() {
	select {
	case c.heartbeatWakeCh <- struct{}{}:
	default:
	}
}

func (c *conn) heartbeatLoop() {
	mono := c.link.cluster.clock()
	timer := mono.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		due, next := c.popDueHeartbeats(mono.Now())
		for len(due) > 0 {
			n := min(len(due), maxHeartbeatsPerBatch)
			if err := c.sendHeartbeatBatch(due[:n]); err != nil {
				c.close(fmt.Errorf("heartbeats to %s: %w", c.address, err))
				return
			}
			due = due[n:]
		}
		if err := c.sendPing(); err != nil {
			c.close(fmt.Errorf("heartbeats to %s: %w", c.address, err))
			return
		}
		if !next.IsZero() || c.link.usesLeases() {
			// A node resets this stream when the member list is outdated. That can precede the first
			// heartbeat, and also matters to a lease, which has no heartbeats.
			if err := c.ensureHeartbeatStream(); err != nil {
				c.close(fmt.Errorf("heartbeats to %s: %w", c.address, err))
				return
			}
		}
		if !next.IsZero() {
			timer.Reset(max(next.Sub(mono.Now()), 0))
		}
		select {
		case <-timer.Chan():
		case <-c.heartbeatWakeCh:
		case <-c.ctx.Done():
			return
		}
	}
}

// recordLeaseUse keeps a heartbeat stream open from now on, so that the link discovers new members.
func (l *clusterLink) recordLeaseUse() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.hasUsedLeases && l.conn != nil {
		l.conn.wakeHeartbeatsLocked()
	}
	l.hasUsedLeases = true
}

func (l *clusterLink) usesLeases() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hasUsedLeases
}

// popDueHeartbeats returns the sessions that need a heartbeat now and the time of the next heartbeat, if any.
func (c *conn) popDueHeartbeats(now time.Time) (due []*Session, next time.Time) {
	l := c.link
	wall := l.cluster.deps.Clocks.Wall()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.sessions {
		if s.boundConn != c || s.heartbeatsStopped {
			continue
		}
		if !now.Before(s.nextHeartbeatAt.Add(-s.heartbeatInterval / heartbeatBatchDivisor)) {
			due = append(due, s)
			s.nextHeartbeatAt = now.Add(nextHeartbeatDelay(wall, s.heartbeatInterval))
		}
		if next.IsZero() || s.nextHeartbeatAt.Before(next) {
			next = s.nextHeartbeatAt
		}
	}
	return due, next
}

func (c *conn) sendHeartbeatBatch(sessions []*Session) error {
	l := c.link
	heartbeats := make([]*lockstepv1.Heartbeat, len(sessions))
	var longestTTL time.Duration
	for i, s := range sessions {
		heartbeats[i] = &lockstepv1.Heartbeat{Session: uint64(s.id)}
		longestTTL = max(longestTTL, s.TTL())
	}
	l.mu.Lock()
	b := c.heartbeats
	b.lastID++
	id := b.lastID
	batch := heartbeatBatch{
		observerSentAt: l.cluster.observerClockNow(), sentAt: l.cluster.readClocks(), sessions: sessions, longestTTL: longestTTL,
	}
	b.forgetLostBatches(batch.sentAt.Mono)
	b.batchesByID[id] = batch
	l.mu.Unlock()
	return c.sendHeartbeatFrame(id, heartbeats)
}

func (c *conn) ensureHeartbeatStream() error {
	if c.heartbeats.stream != nil {
		return nil
	}
	channel, err := c.openStream(transport.PurposeHeartbeat)
	if err != nil {
		return err
	}
	c.heartbeats.stream = channel
	c.link.cluster.goroutines.Go(func() { c.close(fmt.Errorf("heartbeats to %s: %w", c.address, c.readHeartbeatReplies(channel))) })
	return nil
}

// sendHeartbeatFrame sends a request on the heartbeat stream, and first opens the stream if necessary.
func (c *conn) sendHeartbeatFrame(id uint64, heartbeats []*lockstepv1.Heartbeat) error {
	if err := c.ensureHeartbeatStream(); err != nil {
		return err
	}
	body := &lockstepv1.ClientFrame_SendHeartbeats{SendHeartbeats: &lockstepv1.SendHeartbeats{Heartbeats: heartbeats}}
	return c.heartbeats.stream.writer.TryEnqueueMessage(&lockstepv1.ClientFrame{Id: id, Body: body})
}

func (c *conn) readHeartbeatReplies(ch *frameStream) error {
	w, err := ch.readWelcome()
	if err != nil {
		return err
	}
	if err := c.link.cluster.applyWelcome(w); err != nil {
		c.link.mu.Lock()
		defer c.link.mu.Unlock()
		c.hasResponded = false // back off before reconnecting
		return err
	}
	for {
		reply := new(lockstepv1.NodeFrame)
		if err := transport.ReadMessage(ch.reader, reply); err != nil {
			return err
		}
		c.handleHeartbeatReply(reply)
	}
}

func (c *conn) handleHeartbeatReply(reply *lockstepv1.NodeFrame) {
	if c.handlePong(reply.GetId()) {
		return
	}
	l := c.link
	l.mu.Lock()
	b, known := c.heartbeats.batchesByID[reply.GetId()]
	delete(c.heartbeats.batchesByID, reply.GetId())
	c.markAliveLocked()
	c.isLeader = c.isLeader || reply.GetHeartbeatReply().GetDirect()
	l.mu.Unlock()
	if !known {
		return
	}
	if p := reply.GetProblem(); p != nil {
		if p.GetCode() == lockstepv1.Code_CODE_NOT_BOUND {
			for _, s := range b.sessions { // the response does not name the sessions
				l.rebindSession(s, c)
			}
		}
		l.retryHeartbeats(c, p, b.sessions...)
		return
	}
	byID := make(map[SessionID]*Session, len(b.sessions))
	for _, s := range b.sessions {
		byID[s.id] = s
	}
	for _, r := range reply.GetHeartbeatReply().GetResults() {
		if s := byID[SessionID(r.GetSession())]; s != nil {
			c.handleHeartbeatResult(s, b, r)
		}
	}
}

func (c *conn) handleHeartbeatResult(s *Session, b heartbeatBatch, r *lockstepv1.HeartbeatResult) {
	l := c.link
	switch r.GetState() {
	case lockstepv1.HeartbeatResult_STATE_ALIVE:
		s.onHeartbeatAck(b.sentAt, b.observerSentAt, r)
		l.mu.Lock()
		s.heartbeatRetries = 0
		l.mu.Unlock()
	case lockstepv1.HeartbeatResult_STATE_GONE:
		s.mu.Lock()
		cause := s.endedErrorLocked()
		s.mu.Unlock()
		s.markEnded(cause)
	case lockstepv1.HeartbeatResult_STATE_NOT_BOUND:
		l.rebindSession(s, c)
		l.retryHeartbeats(c, nil, s)
	case lockstepv1.HeartbeatResult_STATE_UNDECIDED, lockstepv1.HeartbeatResult_STATE_UNSPECIFIED:
		l.retryHeartbeats(c, nil, s)
	default:
		// Treat an unknown state from a newer server as unacknowledged.
		l.retryHeartbeats(c, nil, s)
	}
}

// retryHeartbeats schedules an early retry for sessions with unacknowledged heartbeats.
func (l *clusterLink) retryHeartbeats(c *conn, p *lockstepv1.Problem, sessions ...*Session) {
	l.mu.Lock()
	now := l.cluster.clock().Now()
	for _, s := range sessions {
		soon := max(jitteredBackoff(s.heartbeatRetries, min(minHeartbeatBackoff, s.heartbeatInterval),
			s.heartbeatInterval, l.cluster.rng.int64N), time.Duration(p.GetRetryAfterNs()))
		s.heartbeatRetries++
		if at := now.Add(soon); at.Before(s.nextHeartbeatAt) {
			s.nextHeartbeatAt = at
		}
	}
	c.wakeHeartbeatsLocked()
	l.mu.Unlock()
	l.handleNodeProblem(c, p)
}

// maxHeartbeatAlignment is the coarsest wall-clock boundary that heartbeats are aligned to. Waking up and
// checking quorum cost the leader more than the heartbeat itself, and alignment lets clients share
// those costs. Clock skew only reduces the benefit.
const maxHeartbeatAlignment = 250 * time.Millisecond

// nextHeartbeatDelay returns the time until the next heartbeat. It shortens interval by up to
// interval/heartbeatBatchDivisor so that the heartbeat falls on a wall-clock multiple of maxHeartbeatAlignment. For
// short intervals, it halves that unit as often as needed, which keeps different clients aligned.
func nextHeartbeatDelay(wall time.Time, interval time.Duration) time.Duration {
	grid := maxHeartbeatAlignment
	for grid > interval/heartbeatBatchDivisor {
		grid /= 2
	}
	return wall.Add(interval).Truncate(grid).Sub(wall)
}

// nextSweepDelay returns the time until the next idle sweep, at most deadlineSweepInterval. Sweeps send pings, so they are
// aligned as well. They are offset from the heartbeats to give heartbeat responses time to arrive.
func nextSweepDelay(wall time.Time) time.Duration {
	const offset = deadlineSweepInterval / 2
	return wall.Add(offset).Truncate(deadlineSweepInterval).Add(offset).Sub(wall)
}
