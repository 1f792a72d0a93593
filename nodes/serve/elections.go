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

// leading returns the current leadership of this node, or nil if another node leads. While there is no leader, it
// waits for one, but no longer than electionWait after the first request that found no leader.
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
		case node != "", s.cluster.NotReadyReason() != "":
			return nil // relay the request, or tell the client what this node waits for
		}
		if !s.awaitChange(ctx, changed) {
			return nil
		}
	}
}

// awaitChange waits until there may be a leader. It returns false if that takes too long.
func (s *Server) awaitChange(ctx context.Context, changed <-chan struct{}) bool {
	now := s.clocks.Mono.Now()
	s.mu.Lock()
	if s.changed != changed { // there may be a leader already, so this may not be the beginning of an outage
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

// drainTimeout is how long streams stay open after their leadership has ended. In this time they carry
// the last replies, which report unknown outcomes for commands that were in flight.
const drainTimeout = 50 * time.Millisecond

// endWithLeadership ties the caller to the first leadership that serves it, because its bindings and events belong to that leadership. When
// it ends, so does the caller, and the client looks for the new leader.
func (c *Caller) endWithLeadership(t *leadership.Leadership) {
	if c.stopLeadershipWatch == nil {
		c.stopLeadershipWatch = t.AfterEnd(func() {
			testprobe.Reached(testprobe.ServeStreamsOfALeadershipEnded)
			c.server.clocks.Mono.AfterFunc(drainTimeout, func() { c.out.end(errLeadershipOver) })
		})
	}
}

// LeadershipChanged is called when a leadership has begun or ended, and when there may be another leader. It wakes the requests that
// wait for a leader, and ends relays to a node that no longer leads. Their clients reconnect and repeat what the old leader has
// not answered.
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

// track makes LeadershipChanged end the relay once another node leads.
func (s *Server) track(r *relay) {
	s.mu.Lock()
	s.relays[r] = struct{}{}
	s.mu.Unlock()
	if s.leaderMoved(r) { // LeadershipChanged may have run before
		r.close()
	}
}

func (s *Server) untrack(r *relay) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.relays, r)
}
