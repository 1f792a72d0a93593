package redis

import (
	"math"
	"time"
)

// Redis clients keep using an open connection even if it only returns errors. An unavailable node
// therefore closes its connections, so that clients reconnect to another node through the load
// balancer or Sentinel discovery.
//
// A process pause counts as an outage too. Clients time out and move on during a pause, but their
// commands stay in the node's sockets. An old unlock could then release a lock that its client has
// since acquired again through another node.

const (
	readyCheckInterval = time.Second
	// outageFailureThreshold is the number of consecutive failed checks that indicates an outage.
	// It is long enough to ride out an election.
	outageFailureThreshold = 4
	// pauseThreshold is the time between two checks that indicates a pause. It is Jedis's default timeout.
	// Depending on when it starts, a pause up to readyCheckInterval shorter counts as well.
	pauseThreshold = 2 * time.Second
	// backlogDrainTime is how long after a pause new connections are rejected, because they may have
	// been waiting in the listener's backlog. It is counted in steps, so another stall uses up only one.
	backlogDrainTime = time.Second
	backlogDrainStep = 100 * time.Millisecond
)

var errNodeUnavailable = classifiedErrorf(errClassUnavailable,
	"LOADING this node has no leader or is unhealthy, and the command was not executed: connect to another node")

// monitorNodeReadiness closes the connections during an outage, until the Server is closed.
func (s *Server) monitorNodeReadiness() {
	for failed := 0; ; {
		select {
		case <-s.commandsCtx.Done():
			return
		case <-s.clocks.Mono.After(readyCheckInterval):
		}
		now := s.clocks.Boot()
		if s.isCheckOverdue(now) {
			now = s.dropInputFromPause(now)
		}
		s.lastCheckAt.Store(int64(now))
		failed++
		if s.node.CheckReadiness() == nil {
			failed = 0
		}
		s.inOutage.Store(failed >= outageFailureThreshold)
		if failed >= outageFailureThreshold {
			s.interruptConnections()
		}
	}
}

// dropInputFromPause rejects all commands until the node has run for backlogDrainTime without another
// pause. It returns the time at which it finished.
func (s *Server) dropInputFromPause(now time.Duration) time.Duration {
	s.staleInputUntil.Store(math.MaxInt64)
	for s.isCheckOverdue(now) && s.commandsCtx.Err() == nil {
		s.lastCheckAt.Store(int64(now))
		for range backlogDrainTime / backlogDrainStep {
			s.interruptConnections()
			s.clocks.Mono.Sleep(backlogDrainStep)
		}
		now = s.clocks.Boot()
	}
	s.interruptConnections()
	s.staleInputUntil.Store(int64(now))
	return now
}

func (s *Server) isCheckOverdue(now time.Duration) bool {
	return now-time.Duration(s.lastCheckAt.Load()) > pauseThreshold
}

// mayHaveStaleInput reports whether the connection was open during a pause. It can run before
// monitorNodeReadiness notices the pause, so it reads the two times in the opposite order of their writes.
func (c *conn) mayHaveStaleInput() bool {
	s := c.server
	return s.isCheckOverdue(s.clocks.Boot()) || c.acceptedAt < time.Duration(s.staleInputUntil.Load())
}

// interruptConnections closes each connection once it has replied to the commands already read.
func (s *Server) interruptConnections() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.interruptRead()
	}
}

// inOutage reports whether the connection must reject all remaining commands. The result is sticky,
// because otherwise the connection could reject MULTI and then execute the rest of the transaction.
func (c *conn) inOutage() bool {
	c.sawOutage = c.sawOutage || c.mayHaveStaleInput() || c.server.inOutage.Load() && c.server.node.CheckReadiness() != nil
	return c.sawOutage
}
