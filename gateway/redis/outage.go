package redis

import (
	"errors"
	"time"
)

// Redis clients stay with a connection as long as it is open, whatever it answers. So a node that cannot serve closes its connections,
// and the load balancer or Sentinel discovery sends their successors to another node.

const (
	// readyInterval is how often a Server asks its node whether it can serve.
	readyInterval = time.Second
	// outageAfter is how many of these checks in a row must fail. An election takes less time.
	outageAfter = 4
)

var errOutage = errors.New("LOADING this node has no leader or is unhealthy, and the command was not executed: connect to another node")

// watchNode closes the connections during an outage, until the Server is closed.
func (s *Server) watchNode() {
	for failed := 0; ; {
		select {
		case <-s.running.Done():
			return
		case <-s.clocks.Mono.After(readyInterval):
		}
		failed++
		if s.node.Ready() == nil {
			failed = 0
		}
		s.outage.Store(failed >= outageAfter)
		if failed >= outageAfter {
			s.endConnections()
		}
	}
}

// endConnections lets each connection answer the commands that it has read, and then end.
func (s *Server) endConnections() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.interrupt()
	}
}

// inOutage reports whether the connection must reject all further commands. That never changes back, or the connection would
// execute the rest of a transaction whose MULTI it has rejected.
func (c *conn) inOutage() bool {
	if !c.rejecting && c.server.outage.Load() && c.server.node.Ready() != nil {
		c.rejecting = true
	}
	return c.rejecting
}
