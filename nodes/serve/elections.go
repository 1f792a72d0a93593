package serve

import (
	"context"
	"time"

	"lockstep/internal/testprobe"
	"lockstep/nodes/group/leadership"
)

// maxElectionWait is how long requests wait for a leader before they fail. An election usually
// takes less, and waiting here is faster than letting each client retry.
const maxElectionWait = 750 * time.Millisecond

// awaitElection returns this node's current leadership, or nil if it is not the leader. During an election
// it waits up to maxElectionWait, measured from the first request that found no leader.
func (s *Server) awaitElection(ctx context.Context) *leadership.Leadership {
	for {
		s.mu.Lock()
		changed := s.leaderChangedCh
		s.mu.Unlock()
		if current := s.leaderTracker.Current(); current != nil {
			return current
		}
		node, _ := s.raft.Leader()
		switch {
		case node == s.identity.Node:
			testprobe.Reached(testprobe.ServeRequestWhileBecomingLeader)
		case node != "", s.clusterInfo.NotReadyReason() != nil:
			return nil // the caller relays the request or reports why the node is not ready
		}
		if !s.awaitLeaderChange(ctx, changed) {
			return nil
		}
	}
}

// awaitLeaderChange waits for a possible leader change. It returns false on timeout.
func (s *Server) awaitLeaderChange(ctx context.Context, changed <-chan struct{}) bool {
	now := s.clocks.Mono.Now()
	s.mu.Lock()
	if s.leaderChangedCh != changed { // a leader may already exist, so do not start the outage timer
		s.mu.Unlock()
		return true
	}
	if s.leaderlessSince.IsZero() {
		s.leaderlessSince = now
	}
	left := maxElectionWait - now.Sub(s.leaderlessSince)
	s.mu.Unlock()
	if left <= 0 {
		return false
	}
	timer := s.clocks.Mono.NewTimer(left)
	defer timer.Stop()
	select {
	case <-changed:
		return true
	case <-timer.Chan():
		return false
	case <-ctx.Done():
		return false
	}
}

// stepDownDrainTimeout is how long streams stay open after leadership is lost, so that in-flight commands can
// report an unknown outcome.
const stepDownDrainTimeout = 50 * time.Millisecond

// disconnectOnStepDown closes the caller when this node loses leadership, because its bindings and events
// are only valid for that term. The client then reconnects to the new leader.
func (c *Caller) disconnectOnStepDown(current *leadership.Leadership) {
	if c.stopLeadershipWatch == nil {
		c.stopLeadershipWatch = current.OnLeadershipLost(func() {
			testprobe.Reached(testprobe.ServeStreamClosedOnLeadershipLoss)
			c.server.clocks.Mono.AfterFunc(stepDownDrainTimeout, func() { c.frameSink.disconnect(errLeadershipLost) })
		})
	}
}

// OnLeaderChange must be called whenever the leader may have changed. It wakes requests that are waiting for
// a leader and closes relays to the old one. The affected clients reconnect and retry their pending requests.
func (s *Server) OnLeaderChange() {
	leader, _ := s.raft.Leader()
	s.mu.Lock()
	if leader != "" {
		s.leaderlessSince = time.Time{}
	}
	close(s.leaderChangedCh)
	s.leaderChangedCh = make(chan struct{})
	var old []*leaderRelay
	for r := range s.leaderRelays {
		if leader != "" && r.targetNode != leader {
			old = append(old, r)
		}
	}
	s.mu.Unlock()
	for _, r := range old {
		r.close()
	}
}

func (s *Server) registerRelay(r *leaderRelay) {
	s.mu.Lock()
	s.leaderRelays[r] = struct{}{}
	s.mu.Unlock()
	if s.isRelayStale(r) { // OnLeaderChange may already have run
		r.close()
	}
}

func (s *Server) unregisterRelay(r *leaderRelay) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.leaderRelays, r)
}
