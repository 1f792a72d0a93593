package serve

import (
	"context"
	"time"

	"lockstep/internal/testprobe"
	"lockstep/nodes/group/leadership"
)

// electionWait is how long requests wait for a leader before they fail. An election usually takes less, and waiting here is
// faster than letting each client retry.
const electionWait = 750 * time.Millisecond

// leading returns this node's current leadership, or nil if it is not the leader. During an election
// it waits up to electionWait, measured from the first request that found no leader.
func (s *Server) leading(ctx context.Context) *leadership.Leadership {
	for {
		s.mu.Lock()
		changed := s.changed
		s.mu.Unlock()
		if t := s.tracker.Current(); t != nil {
			return t
		}
		node, _ := s.raft.Leader()
		switch {
		case node == s.id.Node:
			testprobe.Reached(testprobe.ServeBecomingLeader)
		case node != "", s.cluster.NotReadyReason() != nil:
			return nil // the caller relays the request or reports why the node is not ready
		}
		if !s.awaitChange(ctx, changed) {
			return nil
		}
	}
}

// awaitChange waits for a possible leader change. It returns false on timeout.
func (s *Server) awaitChange(ctx context.Context, changed <-chan struct{}) bool {
	now := s.clocks.Mono.Now()
	s.mu.Lock()
	if s.changed != changed { // a leader may already exist, so do not start the outage timer
		s.mu.Unlock()
		return true
	}
	if s.leaderless.IsZero() {
		s.leaderless = now
	}
	left := electionWait - now.Sub(s.leaderless)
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

// drainTimeout is how long streams stay open after leadership is lost, so that in-flight commands can
// report an unknown outcome.
const drainTimeout = 50 * time.Millisecond

// endWithLeadership closes the caller when this node loses leadership, because its bindings and events
// are only valid for that term. The client then reconnects to the new leader.
func (c *Caller) endWithLeadership(t *leadership.Leadership) {
	if c.stopLeadershipWatch == nil {
		c.stopLeadershipWatch = t.AfterEnd(func() {
			testprobe.Reached(testprobe.ServeStreamsOfALeadershipEnded)
			c.server.clocks.Mono.AfterFunc(drainTimeout, func() { c.out.end(errLeadershipOver) })
		})
	}
}

// LeadershipChanged must be called whenever the leader may have changed. It wakes requests that are waiting for
// a leader and closes relays to the old one. The affected clients reconnect and retry their pending requests.
func (s *Server) LeadershipChanged() {
	leader, _ := s.raft.Leader()
	s.mu.Lock()
	if leader != "" {
		s.leaderless = time.Time{}
	}
	close(s.changed)
	s.changed = make(chan struct{})
	var old []*relay
	for r := range s.relays {
		if leader != "" && r.node != leader {
			old = append(old, r)
		}
	}
	s.mu.Unlock()
	for _, r := range old {
		r.close()
	}
}

// track registers a relay to be closed when the leader changes.
func (s *Server) track(r *relay) {
	s.mu.Lock()
	s.relays[r] = struct{}{}
	s.mu.Unlock()
	if s.leaderMoved(r) { // LeadershipChanged may already have run
		r.close()
	}
}

func (s *Server) untrack(r *relay) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.relays, r)
}
