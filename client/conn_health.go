package client

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

const (
	// pingDelay is how long the client waits for a pending response before pinging the node.
	pingDelay = 100 * time.Millisecond
	// pingIntervalWhileQueued is the ping interval while a session is queued for a lock, which can
	// take arbitrarily long.
	pingIntervalWhileQueued = 500 * time.Millisecond
	// pingIntervalWhileHolding is the ping interval while a session holds locks. It leaves time to fail over
	// before they expire.
	pingIntervalWhileHolding = time.Second
	// pingTimeout is how long to wait for a ping response, in addition to the node's usual latency.
	pingTimeout    = 300 * time.Millisecond
	maxResponseLag = 300 * time.Millisecond
)

var errPingTimeout = errors.New("the node stopped responding")

// detectorState advances through the following states while a node is unresponsive. Any frame from the
// node resets it to detectorIdle.
type detectorState uint8

const (
	// detectorIdle means that no response is expected, or a frame has arrived since the last sweep.
	detectorIdle detectorState = iota
	// detectorWaiting means that the client is expecting a frame and timing the wait.
	detectorWaiting
	// detectorPingDue means that the heartbeat loop needs to send a ping.
	detectorPingDue
	// detectorPingSent means that a ping is in flight.
	detectorPingSent
)

// failureDetector determines whether a connection's node is dead. It pings with an empty heartbeat request,
// which nodes handle immediately even without a leader. It sums nominal sweep intervals instead of reading a
// clock, so that a local process pause is not mistaken for a node failure. It is guarded by clusterLink.mu.
type failureDetector struct {
	state detectorState
	// idleTime is the time spent in detectorWaiting. It is 0 in detectorIdle.
	idleTime time.Duration
	// pingAge is the time since the ping became due. It is 0 before that.
	pingAge time.Duration
	// pingID is the ID of the ping on the heartbeat stream. It is set in detectorPingSent only.
	pingID uint64
	// responseWaitTime is how long a response has been outstanding. It is used to update
	// responseLag when the next frame arrives.
	responseWaitTime time.Duration

	// roundTrip is how long the node took to send its Welcome. If the node is wrongly declared dead,
	// roundTrip is raised to at least pingTimeout, because the network may have become slower.
	roundTrip time.Duration
	// responseLag is a decaying maximum of the node's response time, capped at maxResponseLag. It delays pings and
	// reconnects, which would add load to a busy node.
	responseLag time.Duration
}

// tick advances the detector by one sweep and reports whether a ping is now due. last is the previous sweep's
// mode, and isAwaiting is true if a prompt response is outstanding. maxIdle is 0 for no limit.
func (d *failureDetector) tick(last deadlineSweepMode, isAwaiting bool, maxIdle time.Duration) (ping bool) {
	elapsed := last.interval()
	if d.isPinging() {
		d.pingAge += elapsed
		d.responseWaitTime += elapsed
		return false
	}
	if !isAwaiting {
		d.responseLag = max(d.responseLag-elapsed/4, 0) // decay over time, since an idle client gets few samples
	}
	if !isAwaiting && maxIdle == 0 {
		d.reset()
		return false
	}
	if d.state == detectorIdle { // start timing now, because the request may have just been sent
		d.state = detectorWaiting
		return false
	}
	d.idleTime += elapsed
	if isAwaiting && last == sweepModeBusy {
		d.responseWaitTime += elapsed
	}
	responseLate := isAwaiting && d.idleTime >= pingDelay+2*d.responseLag
	idleTooLong := maxIdle > 0 && d.idleTime >= maxIdle
	if !responseLate && !idleTooLong {
		return false
	}
	d.state = detectorPingDue
	return true
}

func (d *failureDetector) isPinging() bool {
	return d.state == detectorPingDue || d.state == detectorPingSent
}

// isDead reports whether the ping has timed out.
func (d *failureDetector) isDead() bool {
	return d.isPinging() && d.pingAge >= pingTimeout+2*max(d.roundTrip, d.responseLag)
}

// recordFrame resets the detector. responseLag decays to zero after twelve prompt responses.
func (d *failureDetector) recordFrame() {
	d.responseLag = min(max(d.responseWaitTime, d.responseLag-maxResponseLag/12), maxResponseLag)
	d.reset()
}

// reset returns to detectorIdle, keeping the latency estimates.
func (d *failureDetector) reset() {
	*d = failureDetector{state: detectorIdle, roundTrip: d.roundTrip, responseLag: d.responseLag}
}

// tickFailureDetector advances n's failure detector. It reports whether the node is considered dead and returns
// the next sweep mode.
func (l *clusterLink) tickFailureDetector(n *conn, last deadlineSweepMode, maxIdle time.Duration) (dead bool, next deadlineSweepMode) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n.heartbeats == nil {
		return false, sweepModeIdle
	}
	_, awaitsHeartbeat := n.heartbeats.oldestUnacked()
	isAwaiting := awaitsHeartbeat || n.awaitsResponseLocked()
	if !isAwaiting && (len(n.pendingCalls) > 0 || n.awaitsWatchProgress.Load()) { // only lease polls or watch confirmations are pending
		maxIdle = pingIntervalWhileQueued
	}
	if n.failureDetector.tick(last, isAwaiting, maxIdle) {
		n.wakeHeartbeatsLocked()
	}
	if isAwaiting || n.failureDetector.isPinging() {
		return n.failureDetector.isDead(), sweepModeBusy
	}
	return false, sweepModeIdle
}

// awaitsResponseLocked reports whether a prompt response is outstanding. AwaitLease is excluded
// because it is a long poll.
func (c *conn) awaitsResponseLocked() bool {
	for _, pending := range c.pendingCalls {
		if pending.frame.GetAwaitLease() == nil {
			return true
		}
	}
	return false
}

// sendPing sends the ping that is due, if any.
func (c *conn) sendPing() error {
	l := c.link
	l.mu.Lock()
	if c.failureDetector.state != detectorPingDue {
		l.mu.Unlock()
		return nil
	}
	c.heartbeats.lastID++
	id := c.heartbeats.lastID
	c.failureDetector.state, c.failureDetector.pingID = detectorPingSent, id
	l.mu.Unlock()
	return c.sendHeartbeatFrame(id, nil)
}

// handlePong handles a ping response. It returns false if id does not match the outstanding ping.
func (c *conn) handlePong(id uint64) bool {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	if c.failureDetector.state != detectorPingSent || id != c.failureDetector.pingID {
		return false
	}
	testprobe.Reached(testprobe.ClientReceivedPong)
	c.failureDetector.recordFrame()
	return true
}

// deadlineSweepMode determines the interval until the next sweep.
type deadlineSweepMode uint8

const (
	// sweepModeIdle is used when no response is outstanding.
	sweepModeIdle deadlineSweepMode = iota + 1
	// sweepModeBusy is used while a response is outstanding.
	sweepModeBusy
)

func (m deadlineSweepMode) interval() time.Duration {
	if m == sweepModeBusy {
		return busySweepInterval
	}
	return deadlineSweepInterval
}

// deadlineSweepLoop checks all deadlines periodically, which avoids a timer per request. It runs more often
// while a response is outstanding, to detect a dead node quickly.
func (l *clusterLink) deadlineSweepLoop() {
	mode := sweepModeIdle
	timer := l.cluster.clock().NewTimer(mode.interval())
	defer timer.Stop()
	for {
		select {
		case <-timer.Chan():
			mode = l.checkDeadlines(mode)
			if mode == sweepModeIdle {
				timer.Reset(nextSweepDelay(l.cluster.deps.Clocks.Wall()))
			} else {
				timer.Reset(mode.interval())
			}
		case <-l.ctx.Done():
			return
		}
	}
}

// checkDeadlines runs one sweep. last is the mode that the previous sweep returned.
func (l *clusterLink) checkDeadlines(last deadlineSweepMode) deadlineSweepMode {
	now := l.cluster.clock().Now()
	l.mu.Lock()
	var late []*rpcCall
	rejected := l.authErr
	awaitsLeader := false
	check := func(c *rpcCall) {
		awaitsLeader = awaitsLeader || !c.done && c.needsLeader()
		if !c.done && c.markIfTimedOut(now, rejected) {
			if c.lastErr == nil {
				c.lastErr = l.lastConnErr
			}
			late = append(late, c)
		}
	}
	for _, c := range l.unsentCalls {
		check(c)
	}
	n := l.conn
	if n != nil {
		for _, c := range n.pendingCalls {
			check(c)
		}
	}
	queriesLeader := n != nil && !n.isLeader && now.After(l.nextLeaderCheckAt)
	if queriesLeader {
		l.nextLeaderCheckAt = now.Add(leaderCheckInterval)
	}
	sessions := slices.Collect(maps.Values(l.sessions))
	isStalled := n == nil || n.failureDetector.isDead() || awaitsLeader && l.breaker.stalledFor > 0
	l.mu.Unlock()

	if awaitsLeader && rejected == nil {
		l.recordStall(last.interval())
	}
	if rejected != nil {
		l.closeBreaker() // close the breaker so that callers see the certificate error
		l.watchHub.failAll(rejected)
	}
	for _, c := range late {
		if c.handler.onTimeout(c) {
			l.discardCall(c)
		}
	}
	maxIdle := time.Duration(0)
	for _, s := range sessions {
		if q := s.checkDeadlines(now, rejected); maxIdle == 0 || q > 0 && q < maxIdle {
			maxIdle = q
		}
	}
	unresponsive := n != nil && l.isUnresponsive(n)
	if !l.cluster.isStandalone && l.index == 0 {
		l.cluster.reportHealth(isStalled || unresponsive)
	}
	if n == nil {
		return sweepModeIdle
	}
	if unresponsive {
		testprobe.Reached(testprobe.ClientNodeUnresponsive)
		l.startNodeSearch(n, nodeSearch{isUnresponsive: true, cause: fmt.Errorf("node %s is not responding to requests", n.nodeID())})
	}
	dead, next := l.tickFailureDetector(n, last, maxIdle)
	if dead {
		testprobe.Reached(testprobe.ClientPingTimedOut)
		l.startNodeSearch(n, nodeSearch{isUnresponsive: true, pingTimedOut: true, cause: fmt.Errorf("node %s: %w", n.nodeID(), errPingTimeout)})
	}
	if awaitsLeader {
		l.bypassStalledRelay(n)
	}
	if queriesLeader {
		l.queryLeader(n)
	}
	if l.prefersNearest {
		l.searchNearestIfDue(n, now)
	}
	return next
}

// bypassStalledRelay switches to the leader if a follower has not served any request within ResponseTimeout.
// Pings cannot detect this, because a follower with a bad link to the leader still responds to them.
func (l *clusterLink) bypassStalledRelay(n *conn) {
	l.mu.Lock()
	stalled := l.breaker.stalledFor >= l.cluster.cfg.ResponseTimeout && !n.isLeader && !l.leaderDialFailed
	l.mu.Unlock()
	l.cluster.mu.Lock()
	leader := l.cluster.leader
	l.cluster.mu.Unlock()
	if stalled && leader.GetNode() != n.nodeID() && l.cluster.mayDial(leader.GetAddress()) {
		l.startNodeSearch(n, nodeSearch{leaderAddr: leader.GetAddress(), cause: fmt.Errorf("node %s is not relaying requests", n.nodeID())})
	}
}

// isUnresponsive reports whether a response is outstanding and the node has sent nothing for ResponseTimeout.
func (l *clusterLink) isUnresponsive(n *conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	since := l.cluster.clock().Now().Add(-l.cluster.cfg.ResponseTimeout)
	if n.lastFrameAt.After(since) || n.heartbeats == nil {
		return false
	}
	if n.awaitsResponseLocked() {
		// Start timing now, because the request may have just been sent.
		if n.unresponsiveSince.IsZero() {
			n.unresponsiveSince = l.cluster.clock().Now()
		}
		return n.unresponsiveSince.Before(since)
	}
	n.unresponsiveSince = time.Time{}
	oldest, isAwaiting := n.heartbeats.oldestUnacked()
	return isAwaiting && oldest.Before(since)
}

type leaderQuery struct {
	rpcCall
	conn *conn
}

func (l *clusterLink) queryLeader(n *conn) {
	q := &leaderQuery{conn: n}
	q.handler, q.isPinnedToConn = q, true
	q.frame.Body = &lockstepv1.ClientFrame_GetStatus{GetStatus: &lockstepv1.GetStatus{}}
	l.submit(&q.rpcCall)
}

func (q *leaderQuery) onResponse(_ *rpcCall, f *lockstepv1.NodeFrame, err error) {
	if err != nil {
		return
	}
	leader := f.GetStatus().GetLeader()
	if leader.GetNode() == "" {
		// The node may have been removed from the cluster. It still relays requests, but has no
		// events for watches.
		testprobe.Reached(testprobe.ClientNodeReportedNoLeader)
		q.link.startNodeSearch(q.conn, nodeSearch{seeksOtherLeader: true})
		return
	}
	q.link.cluster.recordLeader(leader)
	q.link.followLeader(q.conn, leader)
}

func (q *leaderQuery) onTimeout(*rpcCall) bool { return true }
