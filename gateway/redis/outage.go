package redis

import "time"

// Redis clients keep using an open connection even if it only returns errors. An unavailable node
// therefore closes its connections, so that clients reconnect to another node through the load
// balancer or Sentinel discovery.

const (
	readyCheckInterval = time.Second
	// outageFailureThreshold is the number of consecutive failed checks that indicates an outage.
	// It is long enough to ride out an election.
	outageFailureThreshold = 4
)

var errNodeUnavailable = classifiedErrorf(errClassUnavailable,
	"LOADING this node has no leader or is unhealthy, and the command was not executed: connect to another node")

// monitorNodeReadiness closes the connections during an outage, until the Server is closed.
func (s *Server) monitorNodeReadiness() {
	for failed := 0; s.sleepUnlessClosed(readyCheckInterval); {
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
