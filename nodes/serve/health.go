package serve

import (
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

const (
	// auditLossWindow is how long the status reports lost audit records.
	auditLossWindow = 24 * time.Hour
	// measureTimeout limits how long the status waits for the other nodes while there is no leader. Healthy nodes answer sooner.
	measureTimeout = 3 * time.Second
)

// measureInterval is the shortest time between two measurements.
const measureInterval = time.Second

// health holds a node's measurements for its status.
type health struct {
	mu sync.Mutex
	// measured is when the last measurement began, and done is closed when it has ended.
	measured time.Time
	done     chan struct{}
	// roundTrips holds the latest round-trip time to each voter that answers.
	roundTrips map[string]time.Duration
	// lost is the number of lost audit records at the last check, and lostAt is when that number last changed.
	lost   uint64
	lostAt time.Time
}

// measure measures the round-trip time to the other voters. The returned channel is closed when all have answered or failed.
func (s *Server) measure() <-chan struct{} {
	h, now := &s.health, s.clocks.Mono.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.done != nil && now.Sub(h.measured) < measureInterval {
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
		s.ask(v.Node, func(_ time.Duration, responded bool) { // this request may have to open a stream
			if !responded {
				h.note(v.Node, 0)
				open.Done()
				return
			}
			s.ask(v.Node, func(took time.Duration, responded bool) {
				if responded {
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

// await waits until done is closed, for at most timeout.
func (s *Server) await(done <-chan struct{}, timeout time.Duration) {
	timer := s.clocks.Mono.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.Chan():
	}
}

// ask calls answered once with the time that a node took to answer.
func (s *Server) ask(node string, responded func(took time.Duration, ok bool)) {
	begun := s.clocks.Mono.Now()
	s.asker.Ask(node, &lockstepv1.PeerRequest{
		Body: &lockstepv1.PeerRequest_Abilities{Abilities: &lockstepv1.AbilitiesRequest{}},
	}, func(r *lockstepv1.PeerReply) {
		responded(s.clocks.Mono.Since(begun), r != nil)
	})
}

func (h *health) note(node string, took time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.roundTrips == nil {
		h.roundTrips = map[string]time.Duration{}
	}
	h.roundTrips[node] = took
}

// describeHealth adds split brains, the free disk space, lost audit records and round-trip times to a status.
func (s *Server) describeHealth(st *lockstepv1.Status) {
	for _, f := range s.splitBrain.Findings() {
		st.SplitBrain = append(st.SplitBrain, &lockstepv1.SplitBrain{Kind: string(f.Kind), Node: f.Node, Detail: f.Detail})
	}
	if s.diskFree != nil {
		if free, err := s.diskFree(); err == nil {
			st.DiskFree = &free
		}
	}
	st.HeartbeatTimeoutNs = int64(s.heartbeatTimeout)
	lost, now := s.AuditLost(), s.clocks.Mono.Now()
	h := &s.health
	h.mu.Lock()
	defer h.mu.Unlock()
	if lost > h.lost {
		h.lost, h.lostAt = lost, now
	}
	if lost > 0 && now.Sub(h.lostAt) < auditLossWindow {
		st.AuditLost = lost
	}
	for _, m := range st.GetMembers() { // in their order
		if d := h.roundTrips[m.GetNode()]; d > 0 {
			st.Distances = append(st.Distances, &lockstepv1.Distance{Node: m.GetNode(), RoundTripNs: int64(d)})
		}
	}
}
