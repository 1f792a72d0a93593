package serve

import (
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

const (
	// lossMatters is how long a status mentions records that the audit log lacks.
	lossMatters = 24 * time.Hour
	// measureTimeout bounds how long a status waits for the answers of the other nodes if there is no leader. Healthy
	// nodes answer before.
	measureTimeout = 3 * time.Second
)

// measureEvery is the shortest time between two measurements.
const measureEvery = time.Second

// health is what a node has found out about its surroundings.
type health struct {
	mu sync.Mutex
	// measured is when the last measurement began, and done is closed when it has ended.
	measured time.Time
	done     chan struct{}
	// distances has the latest round trip to each voter that answers.
	distances map[string]time.Duration
	// lost is how many records the audit log lacked at the last look, and lostAt when the number had changed.
	lost   uint64
	lostAt time.Time
}

// measure asks the other voters, and notes how long their answers take. The returned channel is closed when all have
// answered, or cannot.
func (s *Server) measure() <-chan struct{} {
	h, now := &s.health, s.clocks.Mono.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.done != nil && now.Sub(h.measured) < measureEvery {
		return h.done
	}
	done := make(chan struct{})
	h.measured, h.done = now, done
	var open sync.WaitGroup
	for _, v := range s.raft.Voters() {
		if v.Node == s.id.Node {
			continue
		}
		open.Add(1)
		s.ask(v.Node, func(_ time.Duration, answered bool) { // this request may have to open a stream
			if !answered {
				h.note(v.Node, 0)
				open.Done()
				return
			}
			s.ask(v.Node, func(took time.Duration, answered bool) {
				if answered {
					h.note(v.Node, took)
				}
				open.Done()
			})
		})
	}
	go func() {
		open.Wait()
		close(done)
	}()
	return done
}

// await waits for the channel, but not for long.
func (s *Server) await(done <-chan struct{}) {
	timer := s.clocks.Mono.NewTimer(measureTimeout)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.Chan():
	}
}

// ask calls answered once with the time that a node took to answer.
func (s *Server) ask(node string, answered func(took time.Duration, ok bool)) {
	begun := s.clocks.Mono.Now()
	s.asker.Ask(node, &lockstepv1.PeerRequest{
		Body: &lockstepv1.PeerRequest_Abilities{Abilities: &lockstepv1.AbilitiesRequest{}},
	}, func(r *lockstepv1.PeerReply) {
		answered(s.clocks.Mono.Since(begun), r != nil)
	})
}

func (h *health) note(node string, took time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.distances == nil {
		h.distances = map[string]time.Duration{}
	}
	h.distances[node] = took
}

// describeHealth adds to a status what the node knows about its disk, its audit log, and the distances to other nodes.
func (s *Server) describeHealth(st *lockstepv1.Status) {
	if s.diskFree != nil {
		st.DiskFree = s.diskFree()
	}
	st.HeartbeatTimeoutNs = int64(s.heartbeatTimeout)
	lost, now := s.AuditLost(), s.clocks.Mono.Now()
	h := &s.health
	h.mu.Lock()
	defer h.mu.Unlock()
	if lost > h.lost {
		h.lost, h.lostAt = lost, now
	}
	if lost > 0 && now.Sub(h.lostAt) < lossMatters {
		st.AuditLost = lost
	}
	for _, m := range st.GetMembers() { // in their order
		if d := h.distances[m.GetNode()]; d > 0 {
			st.Distances = append(st.Distances, &lockstepv1.Distance{Node: m.GetNode(), RoundTripNs: int64(d)})
		}
	}
}
