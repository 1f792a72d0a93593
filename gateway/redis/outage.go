package redis

import "time"

// Redis clients keep using an open connection even if it only returns errors. An unavailable node
// therefore closes its connections, so that clients reconnect to another node through the load
// balancer or Sentinel discovery.

const (
	// readyInterval is the interval between node readiness checks.
	readyInterval = time.Second
	// outageAfter is the number of consecutive failed checks that indicates an outage. It is long enough
	// to ride out an election.
	outageAfter = 4
)

var errOutage = errorf(classUnavailable,
	"LOADING this node has no leader or is unhealthy, and the command was not executed: connect to another node")

// watchNode closes the connections during an outage, until the Server is closed.
func (s *Server) watchNode() {
	for failed := 0; ; {
		select {
		case <-s.running.Done():
			return
		case <-s.clocks.Mono.After(readyInterval):
		}
		failed++
		if s.node.CheckReadiness() == nil {
			failed = 0
		}
		s.outage.Store(failed >= outageAfter)
		if failed >= outageAfter {
			s.endConnections()
		}
	}
}

// endConnections closes each connection once it has replied to the commands already read.
func (s *Server) endConnections() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.interrupt()
	}
}

// inOutage reports whether the connection must reject all remaining commands. The result is sticky,
// because otherwise the connection could reject MULTI and then execute the rest of the transaction.
func (c *conn) inOutage() bool {
	if !c.rejecting && c.server.outage.Load() && c.server.node.CheckReadiness() != nil {
		c.rejecting = true
	}
	return c.rejecting
}
