package redis

import (
	"math"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Clients time out and move on while a node is paused, but their commands still arrive. An old unlock could
// then release a lock that its client has since acquired again through another node. A stopped process
// finds such commands in its sockets. A frozen VM receives them later, when TCP retransmits them.
//
// After a pause, the node would like to close every connection. But Jedis only notices that when a command
// fails, and does not retry the command, so it would lose its next unlock. Idle connections of such clients
// stay open under these rules, which repeated packet loss can still defeat, as it can without a pause:
//
//   - One that delivers input during a quarantine, which outlasts the first retransmission, is closed.
//   - A retransmission can be lost too, so the first input after that waits for a moment. If more input or the
//     end of the stream follows, the client was not waiting for the reply, and the connection is closed.
//   - That input may only change keys that are as the node knew them when the connection became idle. It
//     therefore cannot release a lock that was acquired or extended since. Jedis disconnects when a command
//     times out, and its pools unlock on any connection, so its keys only need to predate the pause.

const (
	pauseCheckInterval = time.Second
	// pauseThreshold is the time between two checks that indicates a pause. It is Jedis's default timeout.
	// Depending on when it starts, a pause up to pauseCheckInterval shorter counts as well.
	pauseThreshold = 2 * time.Second
	// backlogDrainTime is how long after a pause new connections are rejected, because they may have
	// been waiting in the listener's backlog.
	backlogDrainTime = time.Second
	// quarantineStep is the unit in which the quarantine is counted, so that another stall uses up only one step.
	quarantineStep = 100 * time.Millisecond
	// followUpWait is how long the rest of a retransmitted stream may take to follow its first segment.
	followUpWait = 500 * time.Millisecond
	// These are TCP's initial retransmission timeout (RFC 6298), and its maximum on Linux.
	initialRetransmitTimeout, maxRetransmitTimeout = time.Second, 2 * time.Minute
)

// reconnectingLibraryPattern matches the names of libraries that replace a closed connection before they use it.
// They are better off without a quarantine, in which each pooled connection would fail one command.
var reconnectingLibraryPattern = regexp.MustCompile(`^(go-redis|redis-py|ioredis|node-redis|Lettuce|SE\.Redis)`)

// quarantineAfter returns how long after a pause a command from that pause can arrive. TCP doubles its timeout
// with every attempt, so it waits as long as all earlier attempts took, plus the first timeout. Linux
// timers can fire up to an eighth late.
func quarantineAfter(pause time.Duration) time.Duration {
	return min(pause, maxRetransmitTimeout)*9/8 + initialRetransmitTimeout
}

// monitorPauses starts a quarantine after each pause, until the Server is closed.
func (s *Server) monitorPauses() {
	for s.sleepUnlessClosed(pauseCheckInterval) {
		if now := s.clocks.Boot(); s.sinceLastCheck(now) > pauseThreshold {
			s.runQuarantine()
		} else {
			s.lastCheckAt.Store(int64(now))
		}
	}
}

// runQuarantine returns when no more input from the pause is expected. Further pauses count as part of
// the same one, because the senders' timeouts keep growing.
func (s *Server) runQuarantine() {
	s.logger.Warn("the process was paused; closing Redis connections whose commands may have timed out")
	pausedAt := time.Duration(s.lastCheckAt.Load())
	var backlogLeft, quarantineLeft time.Duration
	for {
		now := s.clocks.Boot()
		if s.sinceLastCheck(now) > pauseThreshold {
			s.backlogDrainedAt.Store(math.MaxInt64)
			s.quarantineEndedAt.Store(math.MaxInt64)
			backlogLeft, quarantineLeft = backlogDrainTime, quarantineAfter(now-pausedAt)
			s.notifyConnectionsOfPause(pausedAt)
		}
		s.lastCheckAt.Store(int64(now))
		if backlogLeft == 0 {
			s.backlogDrainedAt.Store(int64(now))
		}
		if quarantineLeft <= 0 {
			s.quarantineEndedAt.Store(int64(now))
			s.logger.Info("no more Redis commands from the pause are expected")
			return
		}
		if !s.sleepUnlessClosed(quarantineStep) {
			return
		}
		backlogLeft, quarantineLeft = backlogLeft-quarantineStep, quarantineLeft-quarantineStep
	}
}

func (s *Server) notifyConnectionsOfPause(pausedAt time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.firstPauseAt.CompareAndSwap(0, int64(pausedAt))
		if c.reconnectsWhenClosed.Load() {
			c.interruptRead()
		}
	}
}

func (s *Server) sinceLastCheck(now time.Duration) time.Duration {
	return now - time.Duration(s.lastCheckAt.Load())
}

// mayHaveStaleInput reports whether the connection was open during a pause, and its current work began
// before the quarantine ended. It can run before monitorPauses notices the pause, so it reads the times in
// the opposite order of their writes.
func (c *conn) mayHaveStaleInput() bool {
	s := c.server
	return s.sinceLastCheck(s.clocks.Boot()) > pauseThreshold ||
		c.acceptedAt < time.Duration(s.backlogDrainedAt.Load()) && c.busySince < time.Duration(s.quarantineEndedAt.Load())
}

// readFreshInput is like readInput, but closes the connection if the input may be stale. It sends no error,
// so that a client that is still waiting resends the command on a new connection, or at least discards this one.
func (c *conn) readFreshInput() bool {
	wasIdle := len(c.readBuf) == 0 && !c.multiState.inMulti && len(c.subscriptions) == 0
	if wasIdle {
		c.firstPauseAt.Store(0)
		c.idleSince = c.server.clocks.Boot()
	}
	// A connection that was busy during the quarantine cannot tell when the input in its socket arrived.
	if c.mayHaveStaleInput() {
		c.closing = true
		return false
	}
	if !c.readInput() {
		return false
	}
	if wasIdle {
		c.busySince = c.server.clocks.Boot()
	}
	if wasIdle && c.isFirstInputSincePause() && !c.mayHaveStaleInput() {
		c.closing = c.reader.awaitInput(c.server.clocks.Mono.After(followUpWait))
	}
	c.closing = c.closing || c.mayHaveStaleInput()
	return !c.closing
}

func (c *conn) isFirstInputSincePause() bool {
	s := c.server
	return c.acceptedAt < time.Duration(s.backlogDrainedAt.Load()) && c.idleSince < time.Duration(s.quarantineEndedAt.Load())
}

// mayUndoLaterCommand reports whether the transaction is the connection's first input since a pause, and
// changes a key that may have been acquired or extended after the client sent it.
func (t *txn) mayUndoLaterCommand() bool {
	c := t.conn
	if !c.isFirstInputSincePause() {
		return false
	}
	cutoff := c.idleSince
	if strings.HasPrefix(c.libName, "jedis") {
		cutoff = max(cutoff, time.Duration(c.firstPauseAt.Load()))
	}
	return slices.ContainsFunc(t.keys, func(k txnKey) bool {
		return k.netChange != 0 && k.initialState.token != 0 && !c.server.keyCache.wasCachedBy(cutoff, c.principal(), k.path, k.initialState)
	})
}
